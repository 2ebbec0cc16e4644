//! Tests keys and checks that expire.

use std::time::Duration;

use crate::support::{Agent, eventually, sleep};

#[test]
fn a_key_expires_and_a_wrong_ttl_is_refused() {
    let agent = Agent::start("a", &[]);
    assert_eq!(agent.put("/v1/kv/other?ttl=1s", b"v").status, 200);
    eventually("it ends", || (agent.get("/v1/kv/other").status == 404).then_some(()));
    let refused = agent.put("/v1/kv/k?ttl=soon", b"v");
    assert_eq!((refused.status, refused.text().contains("\"soon\"")), (400, true));
    assert_eq!(agent.put("/v1/kv/k?ttl=9000h", b"v").status, 400);
}

#[test]
fn each_check_expires_one_ttl_after_its_last_report_or_registration() {
    let agent = Agent::start("a", &[]);
    let put = |path: &str, body: &str| {
        assert_eq!(agent.put(&format!("/v1/agent/check/{path}"), body.as_bytes()).status, 200);
    };
    let register = |name: &str, ttl: &str| {
        put("register", &format!(r#"{{"Name": "{name}", "TTL": "{ttl}", "Status": "passing"}}"#));
    };
    let critical_after = |seconds| {
        sleep(Duration::from_secs(seconds));
        let checks = agent.get("/v1/agent/checks").json();
        let all = checks.as_object().unwrap().iter();
        let critical = all.filter(|(_, check)| check["Status"] == "critical");
        critical.map(|(id, _)| id.as_str()).collect::<Vec<_>>().join(" ")
    };
    register("long", "1h");
    ["removed", "replaced", "reported", "silent"].iter().for_each(|name| register(name, "10s"));
    assert_eq!(critical_after(6), "");
    put("deregister/removed", "");
    put("pass/reported", "");
    register("replaced", "20s");
    assert_eq!(critical_after(6), "silent");
    assert_eq!(critical_after(6), "reported silent");
    put("pass/silent", "");
    assert_eq!(critical_after(9), "replaced reported");
    assert_eq!(critical_after(2), "replaced reported silent");
}
