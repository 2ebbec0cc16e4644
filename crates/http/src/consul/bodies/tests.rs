//! Tests the readers with examples, with random requests, and with mutations of the corpus.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tidings_consensus::model::{Behavior, Bytes, Command, Operation, SessionId, SessionSpec};
use tidings_consensus::state;
use tidings_proto::base::rng::Rng;

use super::{Refusal, session, txn};
use crate::server::mutations;

fn spec(body: &str) -> Result<SessionSpec, Refusal> {
    session::parse(body.as_bytes(), "own")
}

/// An object with the names in random case.
fn object(rng: &mut Rng, fields: &[(&str, Value)]) -> Value {
    let mut flip = |c: char| if rng.below(2) == 0 { c } else { c.to_ascii_uppercase() };
    Value::Object(
        fields
            .iter()
            .map(|(name, it)| (name.chars().map(&mut flip).collect(), it.clone()))
            .collect(),
    )
}

fn text(rng: &mut Rng) -> String {
    (0..=rng.below(8)).map(|_| ['a', 'Z', '/', '"', '\\', '\0', 'é', '🦀'][rng.index(8)]).collect()
}

#[test]
fn a_session_has_the_defaults_of_consul() {
    for body in
        ["", " \n", "null", "{}", "\u{feff}{}", r#"{"ID":"x","Name":null,"LockDelay":null}"#]
    {
        let spec = spec(body).unwrap();
        assert_eq!((&*spec.node, spec.follows_node, spec.ttl), ("own", true, None), "{body}");
        assert_eq!((spec.lock_delay.as_secs(), spec.behavior), (15, Behavior::Release), "{body}");
    }
}

#[test]
fn small_lock_delays_are_seconds_and_large_ones_nanoseconds() {
    let delay =
        |given| spec(&format!("{{\"LockDelay\":{given}}}")).map(|it| it.lock_delay.as_nanos());
    let second = 1_000_000_000;
    for (given, nanos) in [
        ("0", 0),
        ("1.5", second),
        ("999", 999 * second),
        ("1000", 1000),
        ("\"0.001s\"", 1_000_000),
    ] {
        assert_eq!(delay(given), Ok(nanos), "{given}");
    }
    for wrong in ["-1", "\"5\"", "\"\"", "[]", "1e30", "\"999999d\""] {
        assert!(matches!(delay(wrong), Err(Refusal::Malformed(_))), "{wrong}");
    }
}

#[test]
fn a_ttl_is_absent_or_between_ten_seconds_and_a_day() {
    let ttl = |given| {
        spec(&json!({ "TTL": given }).to_string()).map(|it| it.ttl.map(|ttl| ttl.as_secs()))
    };
    for (given, seconds) in [("", None), ("0s", None), ("10.0s", Some(10)), ("24h", Some(86_400))] {
        assert_eq!(ttl(given), Ok(seconds), "{given}");
    }
    for wrong in ["9.9s", "24h1s", "15", "-15s"] {
        assert!(
            matches!(ttl(wrong), Err(Refusal::Ttl(text)) if text.starts_with("Invalid Session TTL"))
        );
    }
}

#[test]
fn checks_replace_the_default_as_in_consul() {
    for (body, follows_node, own) in [
        (r#"{"Checks":[]}"#, false, &[][..]),
        (r#"{"Checks":null}"#, false, &[]),
        (r#"{"NodeChecks":[]}"#, false, &[]),
        (r#"{"Checks":["c"]}"#, true, &["c"]),
        (r#"{"NodeChecks":["c"]}"#, false, &["c"]),
        (r#"{"NodeChecks":["c"],"Checks":["serfHealth","c"]}"#, true, &["c"]),
        (r#"{"ServiceChecks":[{"id":"s"}]}"#, true, &[]),
    ] {
        let spec = spec(body).unwrap();
        assert!(spec.follows_node == follows_node && spec.node_checks == own, "{body}: {spec:?}");
    }
}

#[test]
fn a_value_may_have_line_breaks_or_be_a_list_of_bytes() {
    for value in [json!("YWJj"), json!("YW\r\nJj\n"), json!([97, 98, 99])] {
        let body = json!([{ "KV": { "Verb": "set", "Key": "k", "Value": value }, "Node": null }]);
        let set = Operation::Set { key: b"k"[..].into(), value: b"abc"[..].into(), flags: 0 };
        assert_eq!(txn::parse(body.to_string().as_bytes()), Ok(vec![set]));
    }
}

#[test]
fn a_wrong_transaction_is_refused_with_the_field() {
    for (step, words) in [
        (r#"{"Verb":"cas","Key":"k","Indx":5}"#, "Indx: unknown field"),
        (r#"{"Verb":"set","Key":"k","Value":"YQ"}"#, "Value: expected Base64"),
        (r#"{"Verb":"set","Key":"k","Flags":-1}"#, "Flags: invalid value"),
        (r#"{"Verb":"lock","Key":"k"}"#, "operation 0: Session"),
        (r#"{"Verb":"delete"}"#, "key of 0 bytes"),
        ("null", "expected the field KV"),
    ] {
        let refused = txn::parse(format!("[{{\"KV\":{step}}}]").as_bytes());
        assert!(
            matches!(&refused, Err(Refusal::Malformed(text)) if text.contains(words)),
            "{refused:?}"
        );
    }
}

#[test]
fn reading_stops_at_the_first_operation_beyond_the_limit() {
    let body = format!("[{} this is never read", r#"{"KV":{"Verb":"get","Key":"k"}},"#.repeat(129));
    assert!(matches!(txn::parse(body.as_bytes()), Err(Refusal::TooLarge(_))));
}

#[test]
fn random_sessions_are_read_as_they_were_written() {
    for seed in 0..300 {
        let rng = &mut Rng::from_u64(seed);
        let seconds = 10 + rng.below(86_391);
        let expected = SessionSpec {
            name: text(rng),
            node: text(rng),
            follows_node: false,
            node_checks: vec![text(rng)],
            service_checks: vec![text(rng)],
            ttl: Some(Duration::from_secs(seconds)),
            ttl_text: format!("{seconds}.0s"),
            lock_delay: Duration::from_nanos(1000 + rng.below(1 << 60)),
            behavior: Behavior::Delete,
        };
        let fields = [
            ("name", json!(expected.name)),
            ("node", json!(expected.node)),
            ("nodechecks", json!(expected.node_checks)),
            ("servicechecks", json!([object(rng, &[("id", json!(expected.service_checks[0]))])])),
            ("ttl", json!(expected.ttl_text)),
            ("lockdelay", json!(expected.lock_delay.as_nanos() as u64)),
            ("behavior", json!("delete")),
        ];
        assert_eq!(spec(&object(rng, &fields).to_string()), Ok(expected), "seed {seed}");
    }
}

fn random_step(rng: &mut Rng) -> (Value, Operation) {
    let (name, value): (_, Bytes) = (text(rng), text(rng).as_bytes().into());
    let (flags, index) = (u64::MAX - rng.below(1 << 60), rng.below(1 << 53));
    let session = SessionId(std::array::from_fn(|_| rng.below(256) as u8));
    let (key, encoded) = (name.as_bytes().into(), BASE64_STANDARD.encode(&value));
    let (verb, operation) = match rng.below(13) {
        0 => ("set", Operation::Set { key, value, flags }),
        1 => ("cas", Operation::Cas { key, value, flags, index }),
        2 => ("lock", Operation::Lock { key, value, flags, session }),
        3 => ("unlock", Operation::Unlock { key, value, flags, session }),
        4 => ("get", Operation::Get { key }),
        5 => ("get-or-empty", Operation::GetOrEmpty { key }),
        6 => ("get-tree", Operation::GetTree { prefix: key }),
        7 => ("delete", Operation::Delete { key }),
        8 => ("delete-cas", Operation::DeleteCas { key, index }),
        9 => ("delete-tree", Operation::DeleteTree { prefix: key }),
        10 => ("check-index", Operation::CheckIndex { key, index }),
        11 => ("check-session", Operation::CheckSession { key, session }),
        _ => ("check-not-exists", Operation::CheckNotExists { key }),
    };
    let fields = [
        ("verb", json!(verb)),
        ("key", json!(name)),
        ("value", json!(encoded)),
        ("flags", json!(flags)),
        ("index", json!(index)),
        ("session", json!(session.to_string())),
    ];
    let step = object(rng, &fields);
    (object(rng, &[("kv", step)]), operation)
}

#[test]
fn random_transactions_are_read_as_they_were_written() {
    for seed in 0..300 {
        let rng = &mut Rng::from_u64(seed);
        let (steps, expected): (Vec<_>, Vec<_>) =
            (0..rng.below(6)).map(|_| random_step(rng)).unzip();
        assert_eq!(txn::parse(json!(steps).to_string().as_bytes()), Ok(expected), "seed {seed}");
    }
}

/// The same property as in the fuzz target.
#[test]
fn the_log_takes_whatever_mutation_of_the_corpus_is_accepted() {
    let bodies = mutations::of("consul_bodies", 5000);
    let (rounds, mut sessions, mut transactions) = (bodies.len(), 0, 0);
    for (seed, body) in bodies.enumerate() {
        if let Ok(spec) = session::parse(&body, "own") {
            let command = Command::CreateSession { id: SessionId([0; 16]), spec };
            assert_eq!(state::check(&command), Ok(()), "seed {seed}");
            sessions += 1;
        }
        if let Ok(operations) = txn::parse(&body) {
            assert_eq!(state::check(&Command::Transact(operations)), Ok(()), "seed {seed}");
            transactions += 1;
        }
    }
    assert!(sessions > rounds / 10 && transactions > rounds / 10, "{sessions}, {transactions}");
}
