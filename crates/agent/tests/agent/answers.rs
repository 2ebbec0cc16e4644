//! The JSON of the native interface keeps its fields, and commands read that of other releases.
//! `answers.json` has one answer for each route, with fields that the previous release has too.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::Output;

use serde_json::{Value, json};

use crate::support::{Agent, eventually, run};

fn recorded() -> BTreeMap<String, Value> {
    serde_json::from_str(include_str!("answers.json")).unwrap()
}

/// Runs a command against a server that gives these answers.
fn served(answers: &BTreeMap<String, Value>, command: &str) -> Output {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut has_streamed = false;
            for stream in listener.incoming() {
                let mut stream = BufReader::new(stream.unwrap());
                let lines = (&mut stream).lines().map(Result::unwrap);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let Some(first) = head.first() else { return };
                let route = first.split(['?', ' ']).take(2).collect::<Vec<_>>().join(" ");
                let (status, body) = match answers.get(&route) {
                    // A watching command would reconnect for good.
                    _ if route.ends_with("/watch")
                        && std::mem::replace(&mut has_streamed, true) =>
                    {
                        (400, String::new())
                    }
                    Some(Value::Array(lines)) if route.ends_with("/watch") => {
                        (200, lines.iter().map(|line| format!("data: {line}\n\n")).collect())
                    }
                    Some(answer) => (200, answer.to_string()),
                    None => (404, String::new()),
                };
                let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n", body.len());
                stream.get_mut().write_all((head + &body).as_bytes()).unwrap();
                // Closing a connection with unread data would reset it.
                let _ = stream.read_to_end(&mut Vec::new());
            }
        });
        let output =
            run(&[&["--http-addr", &addr], &command.split(' ').collect::<Vec<_>>()[..]].concat());
        drop(std::net::TcpStream::connect(&addr).unwrap());
        output
    })
}

/// Each command, its route, and a part of what it prints.
const COMMANDS: [(&str, &str, &str); 17] = [
    ("status", "GET /v1/tidings/status", "2 alive  0 failed  0 left"),
    ("status --wait", "GET /v1/tidings/agreement", "2 members in sync"),
    ("members --status alive", "GET /v1/tidings/members", "role=db"),
    ("why b", "GET /v1/tidings/why/b", "b is alive"),
    ("why web", "GET /v1/tidings/services/web", "web on a is critical"),
    ("rtt b", "GET /v1/tidings/rtt/b", "b to a: estimated"),
    ("event list", "GET /v1/tidings/events", "deploy  v2"),
    ("keyring list", "GET /v1/tidings/keys", "2 of 2"),
    ("anomalies", "GET /v1/tidings/anomalies", "no misbehaviour"),
    ("keyspace list", "GET /v1/tidings/keyspace", "eventual"),
    ("flag list", "GET /v1/tidings/flags", "new at 100 %"),
    ("aggregate max load", "GET /v1/tidings/aggregate/load", "2\n"),
    ("services", "GET /v1/tidings/services", "0 of 1"),
    ("services web", "GET /v1/health/service/web", "127.0.0.1:80"),
    ("kv list", "GET /v1/tidings/kv/kv/", "k\nother\n"),
    ("kv put k v --receipt all", "PUT /v1/tidings/kv/kv/k", "applied by 2 members"),
    ("trace k", "GET /v1/tidings/trace/k", "gossip"),
];

#[test]
fn commands_read_the_answers_of_the_last_release() {
    let others = [
        ("reload", "", "changed: nothing"),
        ("plan --agent --json", "", r#""nodes":2"#),
        ("monitor", "", "key      kv/other = 1"),
        ("monitor", "", "update   b 127.0.0.1"),
        ("kv watch", "", "other = 1"),
        ("flag watch", "", "f = old"),
    ];
    for (command, _, expected) in COMMANDS.into_iter().chain(others) {
        let output = served(&recorded(), command);
        assert!(
            String::from_utf8_lossy(&output.stdout).contains(expected),
            "{command}: {output:?}"
        );
    }
}

#[test]
fn commands_keep_the_fields_and_events_of_a_later_release() {
    let mut answers = recorded();
    for answer in answers.values_mut() {
        let first = if answer.is_array() { &mut answer[0] } else { answer };
        first["later"] = json!([1]);
    }
    for (command, route, _) in COMMANDS {
        let output = served(&answers, &format!("{command} --json"));
        let printed: Option<Value> = serde_json::from_slice(&output.stdout).ok();
        assert_eq!(printed.as_ref(), Some(&answers[route]), "{command}: {output:?}");
    }
    let event = json!({ "type": "later", "at_ms": 0, "seq": 1 });
    answers.insert("GET /v1/tidings/watch".to_owned(), json!([event]));
    let printed = String::from_utf8(served(&answers, "monitor").stdout).unwrap();
    assert_eq!(printed, format!("1970-01-01T00:00:00.000Z {event}\n"));
}

/// The paths of all fields, with `*` for the items of a list.
fn fields(value: &Value) -> BTreeSet<String> {
    let below = |name: &str, value| {
        let inner = fields(value).into_iter().map(|path| format!("{name}/{path}"));
        inner.chain([name.to_owned()]).collect::<Vec<_>>()
    };
    match value {
        Value::Object(object) => object.iter().flat_map(|(name, it)| below(name, it)).collect(),
        Value::Array(items) => items.iter().flat_map(|it| below("*", it)).collect(),
        _ => BTreeSet::new(),
    }
}

#[test]
fn answers_keep_the_fields_of_the_last_release() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip, "--tag", "role=web"]);
    b.wait_until_ready();
    for (path, body) in [
        ("/v1/tidings/kv/kv/k", "v"),
        ("/v1/tidings/flags/f", r#"{"value":"old"}"#),
        ("/v1/tidings/flags/f/stage", r#"{"value":"new","percent":100}"#),
        ("/v1/event/fire/deploy", "v2"),
        ("/v1/tidings/aggregate/load", r#"{"value":2,"quantiles":true}"#),
        ("/v1/agent/service/register", r#"{"Name":"web","Check":{"TTL":"1m"}}"#),
    ] {
        assert_eq!(a.put(path, body.as_bytes()).status, 200, "{path}");
    }
    let mut round = 0;
    for (route, old) in recorded() {
        let (method, path) = route.split_once(' ').unwrap();
        let query = match path.strip_prefix("/v1/tidings/") {
            None | Some("watch") => continue,
            Some("kv/kv/") => "recurse",
            Some("kv/kv/k") => "receipt=certified",
            Some(_) => "",
        };
        eventually(&format!("{route} has {:?}", fields(&old)), || {
            // Only updates that arrive by gossip give the status its delays.
            if path.ends_with("status") {
                round += 1;
                b.put("/v1/tidings/tags", format!(r#"{{"role":"{round}"}}"#).as_bytes());
                b.put("/v1/tidings/kv/kv/other", format!("{round}").as_bytes());
            }
            let new =
                serde_json::from_slice(&a.request(method, &format!("{path}?{query}"), b"").body);
            fields(&new.ok()?).is_superset(&fields(&old)).then_some(())
        });
    }
}
