//! Tests streams and blocking queries, also while the rights of their token change.

use super::{Estate, NARROW, accessor, grant, put, rules};
use crate::support::{Agent, Pending, eventually};

fn park(agent: &Agent, token: &str, path: &str) -> Pending {
    let index = agent.request_as(token, "GET", path, b"").index();
    let parked = agent.begin_as(token, "GET", &format!("{path}&index={index}"), b"");
    parked.assert_waits();
    parked
}

#[test]
fn a_stream_and_the_reports_of_a_failure_name_nothing_forbidden() {
    let mut estate = Estate::new("deny");
    let token = estate.agent.token_with(&rules(NARROW));
    let (mut narrow, mut whole) = (estate.agent.watch_as(&token, ""), estate.agent.watch(""));
    assert_eq!(narrow.event()["members"].as_array().unwrap().len(), 1);
    whole.event();
    for path in [
        "event/fire/secret?node=a",
        "event/fire/deploy",
        "tidings/kv/secret-space/k",
        "tidings/flags/secret",
    ] {
        put(&estate.hidden, path, r#"{"value":2}"#);
    }
    estate.cause_conflicts();
    estate.hidden.kill();
    let agent = &estate.agent;
    eventually("the failure is known", || agent.sees("secret-node", "failed").then_some(()));
    let ((narrow, goes_on), (whole, _)) = (narrow.rest(), whole.rest());
    assert!(goes_on && !narrow.contains("secret"), "{narrow}");
    assert!(["deploy", "app/k", "conflict"].iter().all(|it| narrow.contains(it)), "{narrow}");
    for kind in ["event", "key", "flag", "conflict", "member"] {
        let start = format!(r#"data: {{"type":"{kind}""#);
        assert!(whole.lines().any(|it| it.starts_with(&start) && it.contains("secret")), "{kind}");
    }
    for path in ["status", "verdict", "overview", "trace/app/k"] {
        let path = format!("/v1/tidings/{path}");
        assert!(agent.get(&path).text().contains("secret-node"), "{path}");
        let (status, text) = agent.sample_as(&token, "GET", &path, "");
        assert!(status == 200 && !text.contains("secret"), "{text}");
    }
}

#[test]
fn what_waits_follows_the_rights_of_its_token() {
    let Estate { agent, .. } = &Estate::new("deny");
    let token = agent.token_with(&rules(NARROW));
    let own = accessor(agent, &token);
    let woken = park(agent, &token, "/v1/kv/app/?keys");
    put(agent, "kv/app/secret/new", "v");
    assert_eq!(woken.answer().text(), r#"["app/k","app/z/k"]"#);

    let paths = ["/v1/kv/app/k?", "/v1/kv/s/?keys", "/v1/health/service/web?", "/v1/session/list?"];
    let (parked, mut stream) =
        (paths.map(|it| park(agent, &token, it)), agent.watch_as(&token, ""));
    agent.token_with(&rules("key other read"));
    parked.iter().for_each(Pending::assert_waits);
    assert!(stream.rest().1, "other tokens do not concern it");
    grant(agent, &own, "key s/app/k read");
    let [key, keys, instances, sessions] = parked.map(Pending::answer);
    assert_eq!((key.status, &*keys.text()), (403, r#"["s/app/k"]"#));
    assert_eq!([instances.text(), sessions.text()], ["[]", "[]"]);
    put(agent, "kv/app/k", "later");
    assert_eq!(stream.rest(), (String::new(), false));

    let (parked, mut stream) = (park(agent, &token, paths[1]), agent.watch_as(&token, ""));
    assert_eq!(agent.request("DELETE", &format!("/v1/acl/token/{own}"), b"").status, 200);
    assert_eq!(parked.answer().text(), "ACL not found");
    assert!(!stream.rest().1);
}
