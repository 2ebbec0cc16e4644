//! Tests estimated round trips between members on the command line.

use crate::support::{Agent, eventually, run};

#[test]
fn round_trips_between_any_two_members_are_estimated() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip]);
    let c = Agent::start("c", &["--join", &a.gossip]);
    let rtt = |args: &[&str]| run(&[&["--http-addr", &a.http, "rtt"], args].concat());
    eventually("the round trip of b and c at a", || {
        Some(rtt(&["b", "c", "--json"])).filter(|output| output.status.success())
    });
    eventually("a has measured c", || a.get("/v1/tidings/rtt/c").json()["measured_ms"].as_f64());
    let own = rtt(&["c"]);
    let told = String::from_utf8_lossy(&own.stdout).into_owned();
    assert!(own.status.success() && told.contains("c to a: estimated"), "{told}");

    let unknown = rtt(&["b", "nobody"]);
    assert_eq!(unknown.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("no member is named \"nobody\""));

    drop((b, c));
}
