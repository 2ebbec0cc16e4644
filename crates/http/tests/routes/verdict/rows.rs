//! Tests the rows of the problems, and the hosts that alarms point at.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use tidings::watch::Alarm;
use tidings_proto::trust::Flaw;
use tidings_server::verdict::rows::ALL;

use super::{alarms, expect};
use crate::support::{Agent, block_on, eventually, sleep};

#[test]
fn each_row_has_a_name_of_its_own_and_a_short_title() {
    assert_eq!(BTreeSet::from_iter(ALL.iter().map(|row| row.name)).len(), ALL.len());
    for row in ALL {
        assert!(row.title.split(' ').count() <= 12, "{row:?}");
    }
}

fn pair() -> [Agent; 2] {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    b.wait_until_ready();
    eventually("b has joined", || a.sees("b", "alive").then_some(()));
    [a, b]
}

#[test]
fn a_clock_that_is_ahead_is_reported_under_the_name_of_its_member() {
    let [a, b] = pair();
    b.network().set_clock_error("b", 1_800_000);
    assert_eq!(b.put("/v1/kv/key", b"value").status, 200);

    expect(&a, "warning", "clock_ahead", r#"a write of "b" is"#);
    assert!(alarms(&a)[0]["text"].as_str().unwrap().starts_with(r#"a write of "b" is"#));
}

#[test]
fn a_refused_node_is_never_given_the_address_of_a_healthy_member() {
    let [a, _b] = pair();
    let healthy = a.app().node.members().get("b").unwrap().addr;

    for (name, from, flaw, text) in [
        (
            "relayed",
            SocketAddr::new(healthy.ip(), 40_000),
            Flaw::Foreign,
            r#""relayed" is refused"#,
        ),
        ("former", healthy, Flaw::Expired, r#""former" is refused"#),
        (
            "stranger",
            ([192, 0, 2, 1], 7946).into(),
            Flaw::Foreign,
            r#""stranger" at 192.0.2.1:7946"#,
        ),
    ] {
        let name = Some(name.to_owned());
        let alarm = Alarm::Uncertified { name, from, reason: flaw.to_string(), is_refused: true };
        block_on(a.app().node.raise_alarm(alarm));

        expect(&a, "warning", "uncertified", text);
        assert!(alarms(&a)[0]["text"].as_str().unwrap().starts_with(text));
        sleep(Duration::from_secs(2));
    }
}
