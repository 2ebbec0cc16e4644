//! Tests the verdict of all members together.

use std::time::Duration;

use serde_json::json;
use tidings_server::verdict::facts::Settings;
use tidings_sweep::sized;

use super::{expect_calm_cluster, expect_in_cluster, verdict};
use crate::can_stop::{storing, wait_for_yes};
use crate::support::{Agent, Instant, MANAGEMENT, block_on, private_file, sleep};

const SECOND: Duration = Duration::from_secs(1);

fn stop(agent: &mut Agent) {
    block_on(agent.app().node.leave()).unwrap();
    agent.kill();
}

#[test]
fn a_problem_of_one_member_shows_at_another_and_leaves_its_own_level_alone() {
    let a = Agent::start("a", &["--profile", "lan"]);
    let b = Agent::start("b", &["--profile", "lan", "--join", &a.gossip]);
    let well = Settings::default;

    for (name, facts) in [
        ("reload_refused", Settings { refusal: Some("a comma".into()), ..well() }),
        ("restart_pending", Settings { pending: vec!["bind".into()], ..well() }),
        ("dns_port_taken", Settings { taken_dns: "127.0.0.1:8600".parse().ok(), ..well() }),
        ("gateway_off", Settings { lacks_gateway: true, ..well() }),
    ] {
        b.app().restart.facts.send_replace(facts);
        let problem = expect_in_cluster(&a, name, "At b: ");
        assert_eq!(problem["next"], verdict(&b)["problems"][0]["next"]);
        assert_eq!(verdict(&a)["level"], "ok");

        b.app().restart.facts.send_replace(well());
        expect_calm_cluster(&a, 10);
    }
}

#[test]
fn a_member_of_another_datacenter_is_named() {
    let a = Agent::start("a", &[]);
    let mut b = Agent::start("b", &["--datacenter", "east", "--join", &a.gossip]);
    expect_in_cluster(&a, "settings_differ", "dc1 at a, but east at b");

    stop(&mut b);
    let _corrected = Agent::start("b", &["--join", &a.gossip]);
    expect_calm_cluster(&a, 10);
}

#[test]
fn a_line_with_an_unknown_token_is_named() {
    let a = Agent::start_with_acl("a", "deny", &[]);
    let secret = "8c1d5a52-6c0e-4f6b-9d55-0b8e5f7a1c34";
    let file = private_file(&format!("management {MANAGEMENT}\ndefault {secret}\nagent {secret}"));
    let tokens = format!("--http-tokens={}", file.path().display());
    let _b = Agent::start("b", &["--acl-default-policy=deny", &tokens, "--join", &a.gossip]);

    expect_in_cluster(&a, "default_token_lost", "At b: ");
    expect_in_cluster(&a, "agent_token_lost", "At b: ");
    a.put("/v1/acl/token", json!({"SecretID": secret}).to_string().as_bytes());
    expect_calm_cluster(&a, 10);
}

#[test]
fn a_dead_host_with_all_roles_is_one_problem() {
    let (mut voters, x) = storing(3);
    wait_for_yes(&x, "c");
    voters.agents[2].put("/v1/agent/service/register", br#"{"Name":"web"}"#);
    sleep(SECOND);
    voters.agents[2].kill();
    sleep(30 * SECOND);

    for agent in [&x, &voters.agents[0]] {
        let remedy =
            "voters set a b NEW && tidings ring commit --remove c && tidings force-leave c";
        let problem = expect_in_cluster(agent, "members_failed", remedy);
        assert_eq!(verdict(agent)["cluster"]["problems"], json!([problem]));
    }

    voters.restart(2);
    expect_calm_cluster(&x, 15);
}

#[test]
fn rolling_restarts_raise_nothing_that_outlasts_a_restart() {
    let minutes = sized(1, 6, 60);
    let (mut voters, x) = storing(3);
    let mut diskless = voters.join("diskless", &[]);
    let began = Instant::now();

    for (place, name) in ["a", "b", "c"].into_iter().enumerate().cycle() {
        wait_for_yes(&x, name);
        stop(&mut voters.agents[place]);
        sleep(2 * SECOND);
        voters.restart(place);
        wait_for_yes(&x, ["b", "c", "a"][place]);

        stop(&mut diskless);
        diskless = voters.join("diskless", &[]);
        expect_calm_cluster(&x, 10);

        for path in ["kv/s/strong", "kv/gossip", "tidings/store/key"].repeat(4) {
            assert_eq!(x.put(&format!("/v1/{path}"), b"value").status, 200);
            sleep(5 * SECOND);
            assert_eq!(verdict(&x)["cluster"]["problems"], json!([]));
        }
        if began.elapsed() > minutes * 60 * SECOND {
            break;
        }
    }
}
