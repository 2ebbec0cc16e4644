//! Long messages and large values reach an agent behind a link of 256 kbit/s.

use std::time::Duration;

use crate::support::{Agent, Client, cluster, sleep};

const RATE: u32 = 32_000;

/// It takes 15 s on that link, and does not compress.
fn long_text() -> String {
    let mut rng = tidings_proto::base::rng::Rng::from_seed([1; 32]);
    (0..30_000).map(|_| format!("{:016x}", rng.u64())).collect()
}

fn publisher_and_subscriber(near: &Agent, far: &Agent) -> (Client, Client) {
    let (mut publisher, mut subscriber) = (near.connect(), far.connect());
    subscriber.wait_for("PUBLISH nobody 1", ":0");
    subscriber.ask("SUBSCRIBE pages");
    publisher.wait_for("PUBSUB NUMSUB pages", "*[pages :1]");
    (publisher, subscriber)
}

#[test]
fn a_long_message_and_those_behind_it_arrive() {
    let [near, far] = ["near", "far"].map(|name| Agent::start(name, &[]));
    let (mut publisher, mut subscriber) = publisher_and_subscriber(&near, &far);
    let alarms = near.alarms();
    near.network().set_bandwidth("far", RATE);

    let text = long_text();
    assert!(publisher.ask(&format!("PUBLISH pages {text}")).starts_with(':'));
    for number in 0..25 {
        publisher.ask(&format!("PUBLISH pages {number}"));
        sleep(Duration::from_secs(1));
    }

    assert!(subscriber.reply() == format!("*[message pages {text}]"));
    for number in 0..25 {
        assert_eq!(subscriber.reply(), format!("*[message pages {number}]"));
    }
    assert!(!alarms().contains("pubsub_lost"));
}

#[test]
fn a_long_message_does_not_hide_that_its_receiver_is_gone() {
    let [near, far] = ["near", "far"].map(|name| Agent::start(name, &[]));
    let (mut publisher, _subscriber) = publisher_and_subscriber(&near, &far);
    let alarms = near.alarms();
    near.network().partition(["far"]);

    assert_eq!(publisher.ask(&format!("PUBLISH pages {}", long_text())), ":0");
    sleep(Duration::from_secs(25));
    assert!(alarms().contains("pubsub_lost"));
}

#[test]
fn a_large_value_reaches_its_far_replica() {
    let [a, _b, far, _outsider] = &cluster();
    let client = &mut a.connect();
    a.network().set_bandwidth("c", RATE);
    let keys = || far.node.store().report().unwrap().keys;

    // The far member is the first choice as the leader of some of these keys.
    let text = long_text();
    for key in ["page0", "page1", "page2", "page3"] {
        assert_eq!(client.ask(&format!("SET {key} {text}")), "+OK", "{key}");
    }

    for _ in 0..30 {
        sleep(Duration::from_secs(10));
        assert_eq!(client.ask("SET small 1"), "+OK");
    }
    assert_eq!(keys(), 5);
    assert!(far.connect().ask("GET page0") == text);
}
