//! Pub/sub: its replies across agents, and the rules of users.

use crate::support::{Agent, Client, path, private_file};

const NO_CHANNEL: &str = "-NOPERM No permissions to access a channel";

fn ready(agent: &Agent) -> Client {
    let mut client = agent.connect();
    client.wait_for("PUBLISH nobody 1", ":0");
    client
}

#[test]
fn messages_and_counts_cover_all_agents() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &[]);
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
fn users_keep_to_their_channels_also_after_a_reload() {
    let users =
        "user root on >p &* +@all\nuser shop on >p &shop:* +@pubsub\nuser keys on >p ~* +@all";
    let file = private_file(users);
    let agent = Agent::start("a", &["--redis-users", path(&file)]);
    let [mut root, mut other, mut shop, mut keys] = ["root", "root", "shop", "keys"].map(|user| {
        let mut client = agent.connect();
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
    std::fs::write(&file, users.replace("&shop:*", "&shop:* resetchannels")).unwrap();
    assert_eq!(root.ask("ACL LOAD"), "+OK");
    root.ask("PUBLISH shop:1 x");
    assert!(shop.has_ended());
}
