//! Tests that a reader of the stream never misses a change silently.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{Agent, MANAGEMENT, sleep};

const APP: &str = "?types=event,flag,key&prefix=app/";

/// What a reader gets within a second.
struct Visit {
    lines: Vec<Value>,
    ids: Vec<String>,
}

fn visit(agent: &Agent, token: &str, last_id: &str, query: &str) -> Visit {
    let headers = format!("X-Consul-Token: {token}\nLast-Event-ID: {last_id}");
    let (text, _) = agent.watch_with(&headers, query).rest();
    let field = |name| text.lines().filter_map(move |line| line.strip_prefix(name));
    let lines = Vec::from_iter(field("data: ").map(|data| serde_json::from_str(data).unwrap()));
    Visit { lines, ids: field("id: ").map(str::to_owned).collect() }
}

impl Visit {
    fn summary(&self) -> String {
        let words = self.lines.iter().flat_map(|it| [&it["type"], &it["name"], &it["key"]]);
        Vec::from_iter(words.filter_map(Value::as_str)).join(" ")
    }

    fn id(&self) -> &str {
        assert_eq!(self.ids.len(), self.lines.len());
        self.ids.last().unwrap()
    }
}

fn put(agent: &Agent, path: &str, body: &str) {
    assert_eq!(agent.put(&format!("/v1/{path}"), body.as_bytes()).status, 200, "{path}");
}

fn change_all(agent: &Agent, name: &str) {
    put(agent, &format!("event/fire/{name}"), "");
    put(agent, &format!("tidings/flags/{name}"), r#"{"value":false}"#);
    put(agent, &format!("kv/app/{name}"), "v");
    put(agent, &format!("kv/other/{name}"), "v");
}

#[test]
fn the_state_follows_the_snapshot_and_the_only_reader_resumes_exactly_for_a_minute() {
    let agent = Agent::start("a", &[]);
    change_all(&agent, "old");
    let first = visit(&agent, "", "", APP);
    assert_eq!(first.summary(), "snapshot flag old key app/old");
    assert_eq!(
        [&first.lines[1]["value"], &first.lines[1]["typed"]],
        [&json!("false"), &json!(false)]
    );
    let all = visit(&agent, "", "", "?synced");
    assert_eq!(all.summary(), "snapshot owning take_over flag old synced");

    sleep(Duration::from_secs(55));
    change_all(&agent, "new");
    let second = visit(&agent, "", first.id(), APP);
    assert_eq!(second.summary(), "event new flag new key app/new");
    assert_eq!(visit(&agent, "", second.id(), APP).summary(), "");

    sleep(Duration::from_secs(61));
    put(&agent, "kv/app/late", "v");
    assert!(visit(&agent, "", second.id(), APP).summary().starts_with("lagged snapshot flag new"));
}

#[test]
fn an_id_of_another_agent_or_selection_or_of_the_opening_starts_again_with_old_events() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    change_all(&a, "old");
    sleep(Duration::from_secs(10));

    let own = visit(&b, "", "", APP);
    let others = [visit(&a, "", "", APP), visit(&b, "", "", "?types=flag")];
    for id in [others[0].id(), others[1].id(), &own.ids[0], &format!("{}99", own.id())] {
        let again = visit(&b, "", id, APP);
        assert_eq!(again.summary(), "lagged snapshot flag old key app/old event old");
        let event = &again.lines[4];
        assert_eq!((&event["replayed"], &event["event_seq"]), (&json!(true), &json!(1)));
        assert!((10_000..20_000).contains(&event["age_ms"].as_u64().unwrap()), "{event}");
    }
}

#[test]
fn a_reader_gets_only_what_its_present_rights_show_and_starts_again_with_others() {
    let agent = Agent::start_with_acl("a", "deny", &[]);
    ["open", "secret"].into_iter().for_each(|name| change_all(&agent, name));
    let rules = r#"key "app/open" { policy = "read" } event "open" { policy = "read" }"#;
    let narrow = agent.token_with(rules);

    let seen = visit(&agent, &narrow, "0", APP);
    assert_eq!(seen.summary(), "lagged snapshot key app/open event open");
    assert_eq!(visit(&agent, &narrow, seen.id(), APP).summary(), "");
    assert!(visit(&agent, MANAGEMENT, seen.id(), APP).summary().contains("key app/secret"));
}

#[test]
fn a_filtered_event_looks_as_it_was_fired_and_only_where_it_is_meant() {
    let agent = Agent::start("a", &[]);
    let first = visit(&agent, "", "", "?types=event");
    put(&agent, "event/fire/here?node=a", "x");
    put(&agent, "event/fire/elsewhere?node=b", "x");

    for (id, summary) in [(first.id(), "event here"), ("0", "lagged snapshot event here")] {
        let again = visit(&agent, "", id, "?types=event");
        assert_eq!(again.summary(), summary);
        assert_eq!(again.lines.last().unwrap()["payload"], "eA==");
    }
    let listed = agent.get("/v1/tidings/events").json();
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["name"]), (1, &json!("here")));
}
