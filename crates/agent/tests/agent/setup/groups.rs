//! Rotations with a real voter, and with hosts from the images of groups.

use std::fs;

use serde_json::Value;

use super::applying::FILE;
use super::{Desk, files};
use crate::network::in_a_network;
use crate::support::{Agent, eventually, one_line_failure, tidings, try_request_with};

pub(super) const CLUSTER: &str = "version = 1
[[hosts]]
name = 'a'
address = '127.0.0.1'
voter = true
store = true
[[groups]]
name = 'web'
services = ['web', 'api-*']
";

impl Desk {
    pub(super) fn found(secrets: &str) -> (Desk, Agent) {
        let desk = Desk::with_file(&format!("{CLUSTER}secrets = '{secrets}'\n"));
        desk.run("setup apply x");
        let voter = desk.start("a", "x/hosts/a", "127.0.0.1:7946");
        desk.twice("finish x");
        (desk, voter)
    }

    /// Starts a host from a copy of the image as it is now.
    pub(super) fn boot(&self, name: &str) -> Agent {
        self.copy("x/groups/web", name);
        let agent = self.start(name, name, "127.0.0.1:0");
        eventually("it has joined", || {
            self.at_voter("members --status alive").contains(name).then_some(())
        });
        agent
    }

    pub(super) fn copy(&self, from: &str, to: &str) {
        fs::create_dir(self.path(to)).unwrap();
        for file in self.path(from).read_dir().unwrap().map(Result::unwrap) {
            if file.path().is_file() {
                fs::copy(file.path(), self.path(to).join(file.file_name())).unwrap();
            }
        }
    }

    pub(super) fn start(&self, name: &str, etc: &str, bind: &str) -> Agent {
        let settings = self.read(&format!("{etc}/agent.toml")).replace("/etc/tidings", etc);
        let settings = settings.replace("/var/lib/tidings", name).replace("/var/log/tidings", name);
        let settings = settings.replace("0.0.0.0", bind.split(':').next().unwrap());
        let file = format!("{name}.toml");
        fs::write(self.path(&file), settings).unwrap();
        fs::create_dir_all(self.path(name)).unwrap();

        let mut command = tidings();
        command.current_dir(&self.0);
        Agent::start_by(command, name, &["--config", &file, "--bind", bind, "--profile", "lan"])
    }

    pub(super) fn at_voter(&self, line: &str) -> String {
        let mut command = tidings();
        command.args(["--http-addr", "https://127.0.0.1:8501"]).args(line.split(' '));
        command.env("TIDINGS_CACERT", self.path("x/tls-ca.pem"));
        command.env("TIDINGS_TOKEN", self.read("x/operator.token").trim());

        let output = command.output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Takes a step as soon as nothing is in its way, and reloads the voter.
    pub(super) fn step(&self, words: &str) -> String {
        let mut attempts =
            (1..=4).map(|number| (number, self.attempt(&format!("setup rotate x {words}"))));
        let (_, output) =
            attempts.find(|(number, output)| output.status.success() || *number == 4).unwrap();
        assert!(output.status.success(), "{words}: {output:?}");

        self.at_voter("reload");
        String::from_utf8(output.stdout).unwrap()
    }

    fn obstacles(&self, words: &str) -> Vec<String> {
        let before = files(&self.path("x"));
        let output = self.attempt(&format!("setup rotate x {words} --json"));
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(files(&self.path("x")) == before);

        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let all = report["obstacles"].as_array().unwrap().iter();
        all.map(|obstacle| obstacle["host"].as_str().unwrap().to_owned()).collect()
    }
}

#[test]
fn an_untouched_host_follows_a_rotation_of_everything() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("issuer");
        let _host = desk.boot("web-1");
        let held = || {
            String::from_iter(files(&desk.path("web-1/cluster-production/enrolled")).into_values())
        };
        let secrets = || ["dns", "metrics"].map(|name| desk.read(&format!("x/{name}.token")));
        let old = secrets();

        drop(desk.boot("web-2"));
        eventually("it has failed", || {
            desk.at_voter("members --status failed").contains("web-2").then_some(())
        });

        let printed = [1, 2, 3, 4].map(|number| desk.step(&format!("all --step {number}")));
        assert!(printed[3].contains("is complete"), "{printed:?}");
        assert!(old.iter().all(|secret| !held().contains(secret.trim())));
        assert!(secrets().iter().all(|secret| held().contains(secret.trim())));

        // The loss stays ordinary, although the issuer of that host has ended with its authority.
        let status = desk.at_voter("status --json");
        assert!(status.contains("\"expected_losses\":1"), "{status}");

        let printed = [1, 2, 3].map(|number| desk.step(&format!("issuer --step {number}")));
        assert!(printed[2].contains("is complete"), "{printed:?}");
        assert!(desk.read("x/hosts/a/authorities.txt").contains("\nrevo"));
        assert!(desk.at_voter("members --status alive").contains("web-1"));
    });
}

#[test]
fn a_step_lists_all_its_obstacles_and_skips_only_the_named_ones() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("image");
        let _host = desk.boot("web-1");
        desk.run("setup add x dead=127.0.0.2");

        assert!(desk.step("dns-token --skip dead").contains("build the image of web"));
        assert_eq!(desk.obstacles("--step 2"), ["dead", "web-1"]);
        assert_eq!(desk.obstacles("--skip dead"), ["web-1"]);
        desk.step("--skip dead,web-1");

        assert_eq!(desk.obstacles("--skip dead"), ["web-1"]);
        let printed = desk.step("--skip dead,web");
        assert!(
            printed.contains("secrets: dead, web-1") && !printed.contains("complete"),
            "{printed}"
        );
    });
}

#[test]
fn no_flag_drops_the_old_authority_before_a_voter_has_signed_the_acls_again() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("issuer");
        desk.step("authority");
        desk.run("setup rotate x --force");

        for flag in ["--force", "--skip a"] {
            let before = files(&desk.path("x"));
            let error = one_line_failure(&desk.attempt(&format!("setup rotate x {flag}")), 1);
            assert!(error.contains("all ACLs: run `deploy a` first"), "{error}");
            assert!(files(&desk.path("x")) == before);
        }

        desk.at_voter("reload");
        assert!(desk.step("--force").contains("Step 3 of 3"));
        assert!(desk.at_voter("acl token list").contains("operator"));
    });
}

#[test]
fn the_token_and_the_policy_of_a_group_follow_the_folder() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("issuer");
        let tokens = || desk.at_voter("acl token list").matches("group web").count();
        desk.edit(FILE, |text| text.replace("api-*", "mail"));
        let printed = desk.run("setup apply x");
        assert!(printed.find("setup finish").unwrap() < printed.find("next: copy").unwrap());
        let report = desk.json("finish x");
        assert_eq!(report["changed"], false, "the policy stays empty, whatever the services are");
        desk.at_voter("reload");

        let _old = desk.boot("web-1");
        assert!(desk.run("setup finish x").contains("copies 1"));
        assert!(desk.run("authority show web-1/cluster-production/node.cert").contains("mail"));
        desk.step("enrol-token");
        let _new = desk.boot("web-2");
        assert_eq!(tokens(), 2);
        assert_eq!(desk.obstacles("--step 2"), ["web-1"]);
        desk.step("--skip web-1");
        assert_eq!(tokens(), 1);

        assert!(!desk.attempt("setup remove x web").status.success());
        desk.twice("remove x web --force");
        assert_eq!(tokens(), 0);
    });
}

#[test]
fn an_issuer_that_was_made_by_hand_does_not_end_unnoticed_with_its_authority() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("image");
        desk.run(
            "authority delegate pods --names pod-* --key x/authority/authority.key \
             --authorities x/authority/authorities.txt",
        );
        desk.run("setup apply x");
        desk.at_voter("reload");

        desk.step("authority");
        desk.step("--step 2");
        assert_eq!(desk.obstacles("--step 3"), ["pods"]);

        desk.edit(FILE, |text| text + "[[groups]]\nname = 'pod'\n");
        desk.run("setup apply x");
        desk.at_voter("reload");
        assert!(desk.step("--step 3").contains("Step 3 of 3"));
    });
}

#[test]
fn the_token_of_a_group_enrols_and_changes_nothing_else() {
    in_a_network(|| {
        let (desk, voter) = Desk::found("image");
        let _host = desk.boot("web-1");
        assert!(desk.run("authority show web-1/cluster-production/node.cert").contains("api-*"));

        let token = desk.read("x/enrol-web.token");
        let headers = format!("Host: localhost\r\nX-Consul-Token: {}", token.trim());
        for (route, body) in [
            (
                "catalog/register",
                r#"{"Node":"web-9","Address":"a.test","Service":{"Service":"web"}}"#,
            ),
            ("catalog/register", r#"{"Node":"web-db","Address":"a.test"}"#),
            ("agent/service/register", r#"{"Name":"web"}"#),
        ] {
            let path = format!("/v1/{route}");
            let answer = try_request_with(&voter.http, "PUT", &path, &headers, body.as_bytes());
            assert_eq!(answer.unwrap().status, 403, "{route} {body}");
        }
    });
}

#[test]
fn a_group_is_refused_beside_voters_that_ask_for_client_certificates() {
    let desk = Desk::with_file(CLUSTER);
    desk.run("setup apply x");
    let verifying = "store = true\nsettings = { tls_verify_clients = true }";
    desk.edit(FILE, |text| text.replace("store = true", verifying));

    desk.refuses("setup apply x", 1, "cannot enrol at a, which has tls_verify_clients");

    let pair = r#"settings = { tls_cert_file = "/srv/web.pem", tls_key_file = "/srv/web.key" }"#;
    desk.edit(FILE, |text| format!("{text}{pair}\n"));
    desk.run("setup apply x");
    desk.run("setup rotate x tls-authority --force");
    let said = desk.run("setup rotate x --force");
    assert!(said.contains("the group web a tls_cert_file from the new"), "{said}");
}

#[test]
fn a_new_host_needs_one_ready_seed_and_gives_no_empty_answers_without_one() {
    in_a_network(|| {
        let (desk, _voter) = Desk::found("image");
        desk.at_voter("kv put greeting hello");
        let image = desk.read("x/groups/web/agent.toml");
        assert!(image.contains("\ndata_dir = ") && !image.contains("seed_majority"), "{image}");
        let boot = |name: &str, seed: &str| {
            desk.copy("x/groups/web", name);
            let seeds = format!("\"127.0.0.8:7946\", \"127.0.0.9:7946\", \"{seed}:7946\"");
            let settings = image.replace("\"127.0.0.1:7946\"", &seeds);
            assert_ne!(settings, image);
            fs::write(desk.path(&format!("{name}/agent.toml")), settings).unwrap();
            let tokens = format!("{name}/tokens");
            fs::write(desk.path(&tokens), desk.read(&tokens) + "write the-token-of-this-host\n")
                .unwrap();
            desk.start(name, name, "127.0.0.1:0")
        };
        let ask = |host: &Agent, method: &str, path: &str| {
            host.request(method, &format!("/v1/{path}?token=the-token-of-this-host"), b"").status
        };

        let lost = ["web-1", "web-2"].map(|name| boot(name, "127.0.0.7"));
        let admitted = boot("web-3", "127.0.0.1");
        admitted.wait_until_ready();
        assert_eq!(ask(&admitted, "GET", "kv/greeting"), 200);

        for host in &lost {
            assert_eq!(ask(host, "GET", "health/service/web"), 503);
            assert_eq!(
                [ask(host, "GET", "kv/greeting"), ask(host, "PUT", "kv/greeting")],
                [503; 2]
            );
            assert_eq!(host.get("/readyz").status, 503);
        }
    });
}
