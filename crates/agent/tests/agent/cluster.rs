//! Tests that an agent keeps its data through a crash.

use crate::support::{Agent, eventually};

#[test]
fn an_agent_keeps_its_keys_through_kill_9() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let flags = ["--data-dir", data.to_str().unwrap()];
    let mut agent = Agent::start("a", &flags);
    assert_eq!(agent.put("/v1/kv/k", b"v").status, 200);
    agent.kill();
    let agent = Agent::start("a", &flags);
    eventually("the key is back", || (agent.get("/v1/kv/k?raw").body == b"v").then_some(()));
}
