//! External services in commands, on the disk and in snapshots.

use serde_json::{Value, json};

use crate::support::shared::catalog::{each, put};
use crate::support::{Agent, eventually, tidings};

fn database() -> Value {
    json!({
        "Node": "Db-Host", "ID": "11111111-2222-3333-4444-555555555555", "Address": "db.test",
        "NodeMeta": { "rack": "7" }, "TaggedAddresses": { "wan": "192.0.2.1" },
        "Service": { "ID": "db-1", "Service": "db", "Port": 5432, "Tags": ["main"] },
        "Check": { "Name": "up", "Status": "passing", "ServiceID": "db-1", "Output": "fine",
                   "Definition": { "TCP": "db.test:5432", "Interval": "10s" } },
        "Checks": [{ "Name": "power", "Status": "warning" }],
    })
}

fn command(agent: &Agent, args: &[&str]) -> String {
    let output = tidings().env("TIDINGS_HTTP_ADDR", &agent.http).args(args).output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_command_lists_an_external_service() {
    let agent = Agent::start("a", &[]);
    put(&agent, "catalog/register", &database());
    assert!(command(&agent, &["services", "db"]).contains("db.test:5432"));
}

#[test]
fn why_says_how_to_have_a_check_run() {
    let agent = Agent::start("a", &[]);
    put(&agent, "catalog/register", &database());
    let why = command(&agent, &["why", "db"]);
    assert!(why.contains("up is passing: fine\n    nobody runs it"), "{why}");
    assert!(why.contains("external-node = \"true\""), "{why}");
}

#[test]
fn why_explains_an_external_node() {
    let agent = Agent::start("a", &[]);
    put(&agent, "catalog/register", &database());
    assert_eq!(
        command(&agent, &["why", "db-host"]),
        "Db-Host is an external node at db.test, without an agent\n\
         check power is warning\nservice db (db-1) is warning\n"
    );
}

#[test]
fn validate_warns_that_nobody_can_override_tags() {
    let dir = tempfile::tempdir().unwrap();
    for (value, warns) in [(true, true), (false, false)] {
        let service = json!({ "service": { "name": "db", "enable_tag_override": value } });
        std::fs::write(dir.path().join("db.json"), service.to_string()).unwrap();
        let output = tidings().arg("validate").arg(dir.path()).output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(printed.contains("only this agent can change the tags"), warns, "{printed}");
    }
}

#[test]
fn an_external_service_survives_its_agent_a_restart_and_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let (data, file) = (dir.path().join("data"), dir.path().join("snapshot"));
    let (flags, file) = (["--data-dir", data.to_str().unwrap()], file.to_str().unwrap());
    let ports = |agent: &Agent| each(agent, "catalog/service/db", "/ServicePort");
    let mut keeper = Agent::start("a", &flags);
    let mut registrar = Agent::start("b", &["--join", &keeper.gossip]);
    put(&registrar, "catalog/register", &database());
    eventually("the service arrives", || (ports(&keeper) == json!([5432])).then_some(()));
    assert_eq!(registrar.put("/v1/agent/leave", b"").status, 200);
    registrar.wait();
    keeper.signal("TERM");
    keeper.wait();

    let keeper = Agent::start("a", &flags);
    keeper.wait_until_ready();
    assert_eq!(ports(&keeper), json!([5432]));
    command(&keeper, &["kv", "backup", file]);
    let fresh = Agent::start("c", &[]);
    command(&fresh, &["kv", "restore", file]);
    let checks = || each(&fresh, "health/node/db-host", "/CheckID");
    eventually("all is restored", || (checks() == json!(["power", "up"])).then_some(()));
    assert_eq!(ports(&fresh), json!([5432]));
}
