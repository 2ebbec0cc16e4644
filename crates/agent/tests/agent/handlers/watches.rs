//! Handlers with a `watch`. `tests/consul/watches.py` compares their input with that from Consul.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;

use super::{Host, fire, has, wait_for_log};
use crate::support::eventually;

fn watch(fields: &str, script: &str) -> String {
    format!("[[handlers]]\nwatch = {{ {fields} }}\nrun = [\"sh\", \"-c\", {script:?}]\n")
}

const KEY: &str = "type = 'key', key = 'a//k'";

#[test]
fn changes_during_a_run_share_the_next_and_a_reload_repeats_none() {
    let slow = watch(KEY, "cut -d , -f 6 >> slow; until [ -e go ]; do sleep 0.05; done");
    let host = Host::new(&(slow.clone() + &watch(KEY, "cut -d , -f 6 >> removed")));
    host.write("tokens", &format!("write {}\n", "t".repeat(32)));
    set_permissions(host.0.path().join("tokens"), Permissions::from_mode(0o600)).unwrap();
    let agent = host.start("a", &["--http-tokens", "tokens"]);
    let put = |path: &str, body: &str| {
        let answer = agent.put(&format!("/v1/{path}?token={}", "t".repeat(32)), body.as_bytes());
        assert_eq!(answer.status, 200, "{}", answer.text());
    };
    let [third, fourth] = ["Mw==", "NA=="].map(|value| format!("\"Value\":\"{value}\"\n"));
    host.wait_for("slow", "null\n");
    ["1", "2", "3"].into_iter().for_each(|value| put("kv/a/k", value));
    host.write("go", "");
    host.wait_for("slow", &third);
    let before = host.wait_for("removed", &third);
    host.write("agent.toml", &(slow + "timeout = '1m'\n" + &watch(KEY, "cut -d , -f 6 >> added")));
    put("agent/reload", "");
    host.wait_for("added", &third);
    put("kv/a/k", "4");
    assert_eq!(host.wait_for("slow", &fourth), format!("null\n{third}{fourth}"));
    assert_eq!(host.read("removed"), before);
}

#[test]
fn a_new_agent_begins_with_the_keys_of_its_cluster_and_without_its_old_events() {
    let first = Host::new("");
    let a = first.start("a", &[]);
    assert_eq!(a.put("/v1/kv/a/k", b"1").status, 200);
    fire(&a, "old", "");
    let host = Host::new(&watch(KEY, "cat >> key"));
    let _b = host.start("b", &["--join", &a.gossip]);
    assert!(host.wait_for("key", "\n").starts_with("{\"Key\":\"a/k\""));
    // This one joins later, because an agent does not list the events that arrive as it starts.
    let host = Host::new(&watch("type = 'event'", "cat >> events"));
    let c = host.start("c", &[]);
    assert_eq!(c.put(&format!("/v1/agent/join/{}", a.gossip), b"").status, 200);
    fire(&a, "new", "");
    eventually("the event arrives", || host.read("events").contains("\"new\"").then_some(()));
    has(&c.get("/v1/event/list").text(), "\"old\"");
    assert!(!host.read("events").contains("\"old\""));
}

#[test]
fn a_script_gets_a_rising_index_although_clients_get_a_hash() {
    let handler = watch(KEY, "echo $CONSUL_INDEX >> indexes");
    let host = Host::new(&format!("hashed_indexes = true\n{handler}"));
    let agent = host.start("a", &[]);
    assert_eq!(agent.put("/v1/kv/a/k", b"1").status, 200);

    let answer = agent.get("/v1/kv/a/k");
    let rising = answer.json()[0]["ModifyIndex"].as_u64().unwrap();
    assert_ne!(answer.index(), rising);
    host.wait_for("indexes", &format!("{rising}\n"));
}

#[test]
fn a_program_that_fails_runs_again_and_is_named_until_it_succeeds() {
    let failing = watch(KEY, "test -e repaired && cat > rendered");
    let host = Host::new(&(failing + &watch("type = 'event'", "echo >> events; false")));
    let agent = host.start("a", &[]);
    assert_eq!(agent.put("/v1/kv/a/k", b"1").status, 200);
    let is_named = || agent.get("/v1/tidings/verdict").text().contains("watch_failed");
    eventually("the status names it", || is_named().then_some(()));

    host.write("repaired", "");
    eventually("the present value arrives", || {
        host.read("rendered").contains("MQ==").then_some(())
    });
    eventually("the status is clean", || (!is_named()).then_some(()));
    assert_eq!(host.read("events"), "\n");
}

#[test]
fn a_read_that_fails_raises_an_alarm_and_runs_nothing() {
    let host = Host::new(&watch("type = 'nodes', filter = 'Nope == 1'", "echo >> ran"));
    let agent = host.start("a", &[]);
    wait_for_log(&agent, "400 Bad Request");
    let status = || agent.get("/v1/tidings/status").text();
    eventually("the alarm shows", || status().contains("watch_failed").then_some(()));
    assert_eq!(host.read("ran"), "");
}

#[test]
fn every_mistake_in_a_watch_is_reported_with_its_line() {
    let mistakes = [
        ("type = 'keys'", "type \"keys\": expected one of key, keyprefix"),
        ("type = 'key'", "no key: expected key ="),
        ("type = 'key', key = 1", "key: expected a string"),
        ("type = 'service', passing_only = true", "unknown field \"passing_only\" for the type"),
        ("type = 'checks', state = 'down'", "state \"down\": expected any"),
        ("type = 'checks', state = 'any', service = 'a'", "both service and state"),
    ];
    let host = Host::new(&(mistakes.map(|(fields, _)| watch(fields, "")).concat() + "on = '*'"));
    let problems = String::from_utf8(host.run(&["validate", "agent.toml"]).stderr).unwrap();
    for (at, (_, expected)) in mistakes.iter().enumerate() {
        has(&problems, &format!("agent.toml:{}: watch: {expected}", 3 * at + 2));
    }
    has(&problems, "agent.toml:19: on beside watch");
}
