//! Pub/sub: its replies across agents, the rules of users, and its limits.

use super::client::Client;
use super::{PORT, private_file};
use crate::support::{Agent, eventually};

const NO_CHANNEL: &str = "-NOPERM No permissions to access a channel";

fn ready(agent: &Agent) -> Client {
    let mut client = Client::of(agent);
    client.wait_for("PUBLISH nobody 1", ":0");
    client
}

#[test]
fn messages_and_counts_cover_all_agents() {
    let a = Agent::start("a", &PORT);
    let b = Agent::start("b", &[PORT, ["--join", &a.gossip]].concat());
    let [mut publisher, mut near, mut far] = [&a, &a, &b].map(ready);
    far.expect(&[
        ("SUBSCRIBE news", "*[subscribe news :1]"),
        ("SUBSCRIBE news", "*[subscribe news :1]"),
        ("PSUBSCRIBE n*s", "*[psubscribe n*s :2]"),
        ("SSUBSCRIBE news", "*[ssubscribe news :1]"),
        ("GET k", "-ERR Can't execute 'get'"),
    ]);
    near.ask("HELLO 3");
    near.expect(&[("SUBSCRIBE news", ">[subscribe news :1]"), ("PING", "+PONG")]);
    publisher.wait_for("PUBSUB NUMSUB news other", "*[news :2 other :0]");
    publisher.wait_for("PUBSUB NUMPAT", ":1");
    publisher.wait_for("PUBSUB SHARDCHANNELS n*", "*[news]");
    publisher.expect(&[("PUBSUB CHANNELS", "*[news]"), ("PUBSUB CHANNELS x*", "*[]")]);
    publisher.ask("SPUBLISH news 1");
    publisher.ask("PUBLISH news 2");
    for message in ["*[smessage news 1]", "*[message news 2]", "*[pmessage n*s news 2]"] {
        assert_eq!(far.reply(), message);
    }
    assert_eq!(near.reply(), ">[message news 2]");
    far.expect(&[
        ("UNSUBSCRIBE", "*[unsubscribe news :1]"),
        ("PUNSUBSCRIBE n*s", "*[punsubscribe n*s :0]"),
        ("PING x", "*[pong x]"),
        ("SUNSUBSCRIBE", "*[sunsubscribe news :0]"),
        ("UNSUBSCRIBE", "*[unsubscribe $-1 :0]"),
    ]);
    far.wait_for("PUBLISH news 3", ":1");
    drop(near);
    publisher.wait_for("PUBSUB CHANNELS", "*[]");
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

#[test]
fn users_keep_to_their_channels_also_after_a_reload() {
    let folder = tempfile::tempdir().unwrap();
    let users =
        "user root on >p &* +@all\nuser shop on >p &shop:* +@pubsub\nuser keys on >p ~* +@all";
    let write = |text: &str| private_file(folder.path(), "users", text);
    let agent = Agent::start("a", &[PORT, ["--redis-users", &write(users)]].concat());
    let [mut root, mut other, mut shop, mut keys] = ["root", "root", "shop", "keys"].map(|user| {
        let mut client = Client::of(&agent);
        client.expect(&[("SUBSCRIBE a", "-NOAUTH"), (&format!("AUTH {user} p"), "+OK")]);
        client
    });
    other.wait_for("SUBSCRIBE secret", "*[subscribe secret :1]");
    keys.expect(&[("PUBLISH a 1", NO_CHANNEL), ("SSUBSCRIBE a", NO_CHANNEL)]);
    shop.expect(&[
        ("SUBSCRIBE shop:1 secret", NO_CHANNEL),
        ("PSUBSCRIBE shop:1*", NO_CHANNEL),
        ("PUBSUB CHANNELS", "*[]"),
        ("PUBLISH shop:1 x", ":0"),
        ("PSUBSCRIBE shop:*", "*[psubscribe shop:* :1]"),
    ]);
    write(&users.replace("&shop:*", "&shop:* resetchannels"));
    assert_eq!(root.ask("ACL LOAD"), "+OK");
    root.ask("PUBLISH shop:1 x");
    assert!(shop.has_ended());
}
