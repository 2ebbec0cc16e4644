//! Tests fields that several answers of the native interface share.

use serde_json::json;

use crate::support::Agent;

#[test]
fn a_write_after_a_restart_names_its_member_and_its_writer() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Agent::start("a", &["--data-dir", dir.path().to_str().unwrap()]);
    let mut first = start();
    first.wait_until_ready();
    first.kill();
    let agent = start();
    agent.wait_until_ready();
    let mut watch = agent.watch("?types=key");
    assert_eq!(watch.event()["type"], "snapshot");
    let written = agent.put("/v1/tidings/kv/kv/k?receipt=all&timeout=30s", b"v").json();
    assert_eq!(agent.put("/v1/tidings/flags/f", br#"{"value":1}"#).status, 200);
    let member = agent.get("/v1/tidings/status").json()["id"].clone();
    let writer = json!(written["tokens"][0].as_str().unwrap().split_once(':').unwrap().0);
    assert_ne!(writer, member);
    for named in [
        &written["dots"][0],
        &written["receipt"]["writes"],
        &agent.get("/v1/tidings/trace/k?timeout=30s").json()["writes"],
        &agent.get("/v1/tidings/kv/kv/k").json()[0]["Dot"],
        &agent.get("/v1/tidings/flags/f").json(),
        &watch.event(),
    ] {
        assert_eq!((&named["node"], &named["writer"]), (&member, &writer), "{named}");
    }
}
