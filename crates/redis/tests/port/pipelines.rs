//! A pipeline costs the same, whatever its commands, and its replies come as they are ready.

use std::time::Duration;

use crate::bulk::{HOP, distant_cluster, for_keys};
use crate::support::{Client, Instant, cluster, lone_store, sleep};

const KEYS: usize = 200;

/// The replies, and the virtual time that they have taken.
fn run(client: &mut Client, commands: &[String]) -> (Vec<String>, Duration) {
    let began = Instant::now();
    client.send(commands.join("\r\n") + "\r\n");
    (commands.iter().map(|_| client.reply()).collect(), began.elapsed())
}

#[test]
fn mixed_commands_take_at_most_three_times_as_long_as_plain_sets() {
    let [.., agent] = &distant_cluster();
    let client = &mut agent.connect();

    for (tag, own_tag) in [("{one}", ""), ("{", "}")] {
        let commands = |name: &str, group: &str| {
            for_keys(KEYS, &format!("{tag}{name}"), &group.replace('@', &format!("@{own_tag}")))
        };
        let (_, plain) = run(client, &commands("plain", "SET @ 1; SET @b 1"));

        for (number, (group, expected)) in [
            ("INCR @; EXPIRE @ 600 NX", ":1 :1"),
            ("SET @ 1; GET @", "+OK 1"),
            ("SETNX @ 1; GETEX @ EX 600", ":1 1"),
            ("ZADD @ 1 a; ZCARD @", ":1 :1"),
            ("MSET @ 1 @b 2; MGET @ @b", "+OK *[1 2]"),
            ("SET @ 1; DEL @ other@", "+OK :1"),
            ("SET @ 1; PING", "+OK +PONG"),
            ("MULTI; INCR @; EXPIRE @ 600; EXEC", "+OK +QUEUED +QUEUED *[:1 :1]"),
            ("EVAL \"return redis.call('incr',KEYS[1])\" 1 @; EXPIRE @ 600", ":1 :1"),
        ]
        .into_iter()
        .enumerate()
        {
            let (replies, time) = run(client, &commands(&format!("group{number}-"), group));
            assert_eq!(replies.join(" "), [expected; KEYS].join(" "), "{group}");
            assert!(time <= 3 * plain, "{tag} {group}: {time:?} against {plain:?}");
        }
    }
}

#[test]
fn a_command_stays_atomic_when_its_group_is_too_large_for_one_request() {
    let [a, .., agent] = &distant_cluster();
    let (writer, reader) = (&mut agent.connect(), &mut a.connect());
    assert_eq!(writer.ask(&format!("SET {{t}}page {}", "x".repeat(500_000))), "+OK");

    // Five pages are too much for one result, and half of the steps end within the `MSET`.
    let reads = "STRLEN {t}page\n".repeat(4);
    writer.send(format!("SET {{t}}c 1\n{reads}MSET {{t}}a 1 {{t}}b 1\n{reads}SET {{t}}c 2\n"));
    for _ in 0..200 {
        let values = reader.ask("MGET {t}a {t}b");
        assert!(values == "*[$-1 $-1]" || values == "*[1 1]", "{values}");
    }
    let lengths = [":500000"; 4].join(" ");
    assert_eq!(
        [(); 11].map(|()| writer.reply()).join(" "),
        format!("+OK {lengths} +OK {lengths} +OK")
    );
}

#[test]
fn a_message_follows_the_write_that_it_announces() {
    let [a, .., agent] = &distant_cluster();
    let (subscriber, reader) = (&mut agent.connect(), &mut a.connect());
    subscriber.check("SUBSCRIBE channel -> *[subscribe channel :1]");

    let writer = &mut agent.connect();
    writer
        .send("SET {k}a 1\r\nEVAL return(1) 1 {k}a\r\nMSET {k}a 2 b 2\r\nPUBLISH channel done\r\n");
    assert_eq!(subscriber.reply(), "*[message channel done]");
    reader.check("GET {k}a -> 2");

    // A window of messages shares one round trip, and the writes between them share their commits.
    let client = &mut agent.connect();
    let (_, one) = run(client, &["PUBLISH other 1".to_owned()]);
    let (_, messages) = run(client, &for_keys(KEYS, "{k}", "PUBLISH other @"));
    let (_, mixed) = run(client, &for_keys(KEYS, "{k}", "SET @ 1; PUBLISH other @"));
    assert!(messages < one * 6 && mixed < one * 60, "{one:?}, {messages:?}, {mixed:?}");

    let numbered = Vec::from_iter((0..KEYS).map(|number| format!("PUBLISH channel {number}")));
    assert_eq!(run(writer, &[&["SET c 1".to_owned()], &numbered[..]].concat()).0.len(), KEYS + 1);
    for number in 0..KEYS {
        assert_eq!(subscriber.reply(), format!("*[message channel {number}]"));
    }
}

#[test]
fn finished_replies_do_not_wait_for_a_later_command() {
    let agent = lone_store(&[]);
    for slow in ["SET b 1", "FLUSHDB", "MULTI\r\nMSET b 1 c 1\r\nEXEC"] {
        let client = &mut agent.connect();
        client.wait_for("MSET a 1 {a}b 1", "+OK");
        sleep(Duration::from_secs(1));

        agent.network().stall_disk("a");
        let began = Instant::now();
        client.send(format!("GET a\r\n{slow}\r\n"));
        assert_eq!(client.reply(), "1");
        assert!(began.elapsed() < 4 * HOP, "{slow}: {:?}", began.elapsed());
        agent.network().repair_disk("a");
        sleep(Duration::from_secs(5));
    }
}

/// No single reply is late, but the client has one deadline for the whole pipeline.
#[test]
fn a_pipeline_ends_once_its_client_refuses_the_replies() {
    let [.., agent] = &cluster();
    agent.network().set_delay(4 * HOP..=4 * HOP);
    let mut client = agent.connect();
    client.send(for_keys(1000, "{k}", "SET @ old").join("\n") + "\n");
    sleep(Duration::from_millis(600));
    drop(client);

    let client = &mut agent.connect();
    let keys = &for_keys(1000, "{k}", "@")[600..];
    client.check(&format!("MSET {} new -> +OK", keys.join(" new ")));
    sleep(Duration::from_secs(10));
    client.check(&format!("MGET {} -> *[{}]", keys.join(" "), ["new"; 400].join(" ")));
}
