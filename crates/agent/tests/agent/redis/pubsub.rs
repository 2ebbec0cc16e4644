//! Pub/sub: its limits, and the alarm for a slow subscriber.

use std::net::TcpStream;

use super::PORT;
use super::client::Client;
use crate::support::{Agent, eventually};

fn ready(agent: &Agent) -> Client<TcpStream> {
    let mut client = Client::of(agent);
    client.wait_for("PUBLISH nobody 1", ":0");
    client
}

#[test]
fn a_slow_subscriber_is_disconnected_and_costly_patterns_are_refused() {
    let agent = Agent::start("a", &PORT);
    let [mut publisher, mut slow, mut quick] = [&agent; 3].map(ready);
    slow.ask("SUBSCRIBE c");
    quick.ask("SUBSCRIBE c");
    let message = "m".repeat(512 << 10);
    assert!((0..200).any(|_| {
        let receivers = publisher.ask(&format!("PUBLISH c {message}"));
        assert!(quick.reply() == format!("*[message c {message}]"));
        receivers == ":1"
    }));
    eventually("the log", || agent.log().contains("reads too slowly").then_some(()));
    assert!(publisher.ask("INFO stats").contains("limit_disconnections:1\r"));
    let status = || agent.get("/v1/tidings/status").text();
    eventually("the alarm shows", || status().contains("pubsub_slow_subscriber").then_some(()));

    let costly: String = (0..9).map(|n| format!(" *{n:01000}")).collect();
    publisher.expect(&[
        (&format!("PSUBSCRIBE{costly}"), "-ERR this agent has too many patterns"),
        (&format!("SUBSCRIBE {}", &message[..1025]), "-ERR 1025 bytes in a channel"),
        ("PUBSUB NUMPAT", ":0"),
    ]);
}
