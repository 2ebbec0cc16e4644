//! What a client has given up on harms no later write.

use std::time::Duration;

use crate::support::{Agent, Client, Instant, cluster, lone_store, pause, sleep};

const KEYS: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(1);

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(|number| line(number) + "\r\n").collect()
}

/// The client gives up while two of three disks hang, and then writes its last keys again.
fn write_again_after(abandoned: impl Fn(usize) -> String, prefix: &str) {
    let [a, _b, _c, _outsider] = &cluster();
    let mut client = a.connect();
    client.check("GET ready -> $-1");

    ["b", "c"].into_iter().for_each(|name| a.network().stall_disk(name));
    client.send(lines(KEYS, abandoned));
    sleep(TIMEOUT);
    drop(client);

    let (client, last) = (&mut a.connect(), KEYS - 20);
    client.send(lines(20, |number| format!("SET {prefix}{} new", last + number)));
    sleep(TIMEOUT / 2);
    ["b", "c"].into_iter().for_each(|name| a.network().repair_disk(name));
    (0..20).for_each(|_| assert_eq!(client.reply(), "+OK"));

    sleep(TIMEOUT * 20);
    (last..KEYS).for_each(|number| client.check(&format!("GET {prefix}{number} -> new")));
}

#[test]
fn an_abandoned_pipeline_overwrites_no_later_write() {
    for prefix in ["price:", "{price}"] {
        let run = |command: fn(&str, usize) -> String| {
            let test = move || write_again_after(|number| command(prefix, number), prefix);
            std::thread::spawn(test).join().unwrap();
        };
        run(|prefix, number| format!("SET {prefix}{number} old"));
        run(|prefix, number| format!("MULTI\r\nSET {prefix}{number} old\r\nEXEC"));
        run(|prefix, number| format!("MSET {prefix}{number} old {{other}}a 1"));
    }
}

/// They wait in the window for the first command of their slot.
#[test]
fn commands_that_were_read_but_not_sent_do_not_begin() {
    let [a, _b, _c, _outsider] = &cluster();
    let mut client = a.connect();
    client.check("GET ready -> $-1");

    ["b", "c"].into_iter().for_each(|name| a.network().stall_disk(name));
    client.send(
        "MSET {k}a 1 {k}d 1\r\nEVAL \"redis.call('set', KEYS[1], 1)\" 1 {k}c\r\nSET {k}b 1 NX\r\n",
    );
    client.close_sending_side();
    sleep(TIMEOUT);
    ["b", "c"].into_iter().for_each(|name| a.network().repair_disk(name));

    assert_eq!(client.reply(), "+OK");
    (0..2).for_each(|_| assert!(client.reply().starts_with("-ERR not run")));
    assert!(client.has_ended());
    a.connect().check("MGET {k}a {k}b {k}c -> *[1 $-1 $-1]");
}

#[test]
fn a_client_that_closes_its_side_at_once_is_served_however_long_its_pipeline_takes() {
    let [.., agent] = &cluster();
    let hop = Duration::from_millis(10);
    agent.network().set_delay(hop..=hop);

    let client = &mut agent.connect();
    client.send(lines(KEYS, |_| "INCR n\r\nGET n".to_owned()));
    client.close_sending_side();
    for count in 1..=KEYS {
        assert_eq!([client.reply(), client.reply()], [format!(":{count}"), count.to_string()]);
    }
}

#[test]
fn a_client_that_waits_through_a_stall_gets_all_replies() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();

    // The last command arrives while earlier ones are still unread, or after all have begun.
    for commands in [KEYS, 1] {
        client.wait_for("DEL n", ":0");
        agent.network().stall_disk("a");
        client.send(lines(commands, |_| "INCR n".to_owned()));
        sleep(TIMEOUT);
        client.send("GET n\r\n");
        sleep(TIMEOUT / 4);
        agent.network().repair_disk("a");

        (1..=commands).for_each(|count| assert_eq!(client.reply(), format!(":{count}")));
        assert_eq!(client.reply(), commands.to_string());
    }
}

#[test]
fn each_command_that_is_dropped_gets_an_error() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL n", ":0");

    agent.network().stall_disk("a");
    client.send(lines(KEYS, |_| "INCR n".to_owned()));
    client.close_sending_side();
    sleep(TIMEOUT);
    agent.network().repair_disk("a");

    let replies = Vec::from_iter((0..KEYS).map(|_| client.reply()));
    let ran = replies.iter().take_while(|reply| reply.starts_with(':')).count();
    assert!(ran < KEYS && replies[ran..].iter().all(|it| it.starts_with("-ERR not run")));
    agent.connect().check(&format!("GET n -> {ran}"));
}

#[test]
fn a_pipeline_that_has_timed_out_during_a_pause_of_the_agent_does_not_run() {
    let agent = lone_store(&[]);
    let (mut impatient, patient) = (agent.connect(), &mut agent.connect());
    impatient.wait_for("SET k first", "+OK");

    impatient.send(lines(150, |number| format!("SET k{number} old")) + "SET k old\r\n");
    patient.send("SET k new\r\n");
    drop(impatient);
    pause(TIMEOUT * 3 / 2);

    assert_eq!(patient.reply(), "+OK");
    sleep(TIMEOUT);
    patient.check("MGET k k0 -> *[new $-1]");
}

#[test]
fn the_command_after_a_long_flush_runs_unless_its_client_has_gone() {
    let [.., agent] = &cluster();
    let hop = Duration::from_millis(30);
    for (has_gone, expected) in [(false, "1"), (true, "$-1")] {
        let mut client = agent.connect();
        agent.network().set_delay(hop..=hop);
        client.send("FLUSHDB\r\nSET seed 1\r\n");
        client.close_sending_side();

        let began = Instant::now();
        if has_gone {
            drop(client);
        } else {
            assert_eq!([client.reply(), client.reply()], ["+OK"; 2]);
            assert!(began.elapsed() > TIMEOUT, "{:?}", began.elapsed());
        }
        sleep(TIMEOUT * 20);
        agent.connect().check(&format!("GET seed -> {expected}"));
    }
}

/// Begins a flush of 2,000 keys that takes seconds, and leaves.
fn abandon_flush(agent: &Agent) -> Client {
    let mut client = agent.connect();
    let keys = Vec::from_iter((0..2000).map(|number| format!("key{number} old")));
    client.check(&format!("MSET {} -> +OK", keys.join(" ")));

    let hop = Duration::from_millis(100);
    agent.network().set_delay(hop..=hop);
    client.send("FLUSHDB\r\n");
    sleep(hop);
    drop(client);
    agent.connect()
}

#[test]
fn during_an_abandoned_flush_its_agent_shows_no_old_key_and_loses_no_write() {
    let [a, .., agent] = &cluster();
    let client = &mut abandon_flush(agent);

    client.check("MGET key1 key2 -> *[$-1 $-1]\nMSET key2 new key3 new -> +OK");
    client.exec("APPEND key4 new; GET key4", "*[:3 new]");
    let some = Vec::from_iter((100..150).map(|number| format!("key{number}"))).join(" ");
    assert_ne!(a.connect().ask(&format!("EXISTS {some}")), ":0", "the flush has ended too early");

    // A script waits for the end.
    client.check("EVAL \"return redis.call('get', 'key5')\" 0 -> $-1");
    client.check("MGET key2 key3 key4 -> *[new new new]");
    agent.network().set_delay(Duration::ZERO..=Duration::ZERO);
    assert_eq!(a.connect().ask("KEYS *").matches("key").count(), 3);
}

#[test]
fn clients_that_count_one_key_during_a_flush_begin_at_zero_together() {
    let [.., agent] = &cluster();
    let mut clients = [abandon_flush(agent), agent.connect(), agent.connect()];
    for client in &mut clients {
        client.send("INCR key7\r\n");
        sleep(Duration::from_millis(150));
    }

    let mut counts = clients.each_mut().map(Client::reply);
    counts.sort();
    assert_eq!(counts, [":1", ":2", ":3"]);
    agent.network().set_delay(Duration::ZERO..=Duration::ZERO);
    clients[0].check("KEYS * -> *[key7]\nGET key7 -> 3");
}
