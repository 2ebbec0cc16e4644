//! Transactions over several slots, and sorted sets at their limit.

use std::time::Duration;

use crate::support::{Agent, Client, Instant, cluster, eventually, lone_store, sleep};

/// The one-way delay. An ordered write takes six.
pub(crate) const HOP: Duration = Duration::from_millis(5);

pub(crate) fn distant_cluster() -> [Agent; 4] {
    let agents = cluster();
    agents[0].network().set_delay(HOP..=HOP);
    agents
}

/// The commands of a group, which `; ` separates, for each of so many keys in place of `@`.
pub(crate) fn for_keys(count: usize, prefix: &str, group: &str) -> Vec<String> {
    let groups = (0..count).map(|number| group.replace('@', &format!("{prefix}{number}")));
    groups.flat_map(|group| Vec::from_iter(group.split("; ").map(String::from))).collect()
}

fn begin(client: &mut Client, commands: &[String]) {
    client.check("MULTI -> +OK");
    client.expect(&Vec::from_iter(commands.iter().map(|command| (command.as_str(), "+QUEUED"))));
    client.send("EXEC\r\n");
}

/// As Django's `set_many` sends it.
fn set_many(count: usize) -> Vec<String> {
    let mset = format!("MSET {}", for_keys(count, "key", "@ 1").join(" "));
    [vec![mset], for_keys(count, "key", "EXPIRE @ 600")].concat()
}

#[test]
fn a_transaction_over_several_slots_is_refused_before_anything_runs() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("MSET ada 100 bob 0", "+OK");

    for commands in [
        "DECRBY ada 10; INCRBY bob 10",
        "SET ada 1; SET bob 1 NX",
        "SET ada 1; SET bob 1 GET",
        "SET ada 1; DEL bob",
        "SET ada 1; GET bob",
        "GET ada; DEL bob",
        "GETDEL ada; DEL bob",
        "SET ada 1; EXPIRE bob 600",
        "EXPIRE ada 600; MSET ada 1 bob 1",
        "EXPIRE ada 600; EXPIRE bob 600",
        "HSET h f 1; SET ada 1",
        "MSET ada 1 bob 1; PUBLISH channel done",
        "MSET ada 1 bob 1; EVAL return(1) 0",
    ] {
        client.exec(commands, "-CROSSSLOT");
    }
    client.check("WATCH ada -> +OK");
    client.exec("SET ada 1; SET bob 1", "-CROSSSLOT");
    client.check("MGET ada bob -> *[100 0]\nTTL ada -> :-1\nTTL bob -> :-1\nEXISTS h -> :0");

    begin(client, &for_keys(2, "key", "INCR @"));
    let refusal = client.reply();
    assert!(
        refusal.contains("in braces") && refusal.contains("pipeline without MULTI"),
        "{refusal}"
    );
}

#[test]
fn the_batches_of_cache_libraries_run_over_several_slots() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL a", ":0");

    client
        .exec("MSET a 1 b 2; EXPIRE a 600; SETEX c 600 3; SET d 4 PX 600000", "*[+OK :1 +OK +OK]");
    client.exec("GET a; MGET b c; EXISTS d e; HGETALL e; TTL b", "*[1 *[2 3] :1 *[] :-1]");
    client.check("PERSIST a -> :1\nPERSIST c -> :1\nPERSIST d -> :1");
    client.exec("DEL a b; UNLINK c; DEL a", "*[:2 :1 :0]");
    client.check("KEYS * -> *[d]");
}

#[test]
fn a_batch_costs_about_as_much_as_one_mset() {
    let [.., agent] = &distant_cluster();
    let client = &mut agent.connect();

    let began = Instant::now();
    client.check(&format!("MSET {} -> +OK", for_keys(1000, "plain", "@ 1").join(" ")));
    let mset = began.elapsed();

    begin(client, &set_many(1000));
    let began = Instant::now();
    assert_eq!(client.reply(), format!("*[+OK{}]", " :1".repeat(1000)));
    assert!(began.elapsed() < 2 * mset, "{:?} against {mset:?}", began.elapsed());
}

#[test]
fn an_interrupted_batch_is_uncertain_and_leaves_no_key_without_its_ttl() {
    let [a, .., agent] = &distant_cluster();
    let client = &mut agent.connect();
    begin(client, &set_many(1000));

    sleep(30 * HOP);
    agent.network().partition(["outsider"]);
    let reply = client.reply();
    assert!(reply.starts_with("-UNCERTAIN only"), "{reply}");
    assert!(!reply.contains("nothing was changed"), "{reply}");

    let observer = &mut a.connect();
    let ttls = Vec::from_iter(for_keys(1000, "key", "TTL @").iter().map(|it| observer.ask(it)));
    assert!((1..1000).contains(&ttls.iter().filter(|ttl| *ttl == ":-2").count()));
    assert!(!ttls.contains(&":-1".to_owned()));
}

#[test]
fn a_command_beyond_a_limit_discards_its_batch() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL ada", ":0");

    let long_key = format!("SET {} 1", "k".repeat(5000));
    for beyond in ["SET bob 1 EX 99999999999", "SET bob 1; EXPIREAT bob 99999999999", &long_key] {
        client.exec(&format!("SET ada 1; {beyond}"), "-EXECABORT");
        client.check("EXISTS ada bob -> :0");
    }
}

#[test]
fn a_script_that_is_refused_discards_its_transaction() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("SET ada 100", "+OK");

    for script in [
        "redis.call('incrby','bob',10)",
        "return redis.pcall('incrby','bob',10)",
        "error(select(2,pcall(redis.call,'incrby','bob',10)))",
        "cmsgpack.pack(1)",
    ] {
        client.exec(&format!("DECRBY ada 10; EVAL \"{script}\" 0"), "-EXECABORT");
        client.check("MGET ada bob -> *[100 $-1]");
    }
    client.exec(
        "EVAL \"redis.call('incrby','{ada}b',10)\" 0; DECRBY ada 10; GET {ada}b",
        "*[$-1 :90 10]",
    );
}

#[test]
fn a_sorted_set_raises_alarms_before_and_at_its_limit() {
    let agent = lone_store(&[]);
    let alarms = agent.alarms();
    let client = &mut agent.connect();
    client.wait_for("DEL tag", ":0");
    let mut add = |letter: &str| client.ask(&format!("ZADD tag 1 {}", letter.repeat(150_000)));

    assert_eq!([add("a"), add("b")], [":1", ":1"]);
    sleep(Duration::from_secs(3));
    assert!(!alarms().contains("large_sorted_set"));

    assert_eq!(add("c"), ":1");
    eventually("the warning", || alarms().contains("large_sorted_set").then_some(()));
    assert!(!alarms().contains("sorted_set_full"));

    assert!(add("d").starts_with("-ERR"));
    eventually("the alarm", || alarms().contains("sorted_set_full").then_some(()));
}

#[test]
fn a_script_raises_the_alarm_of_a_full_sorted_set_too() {
    let agent = lone_store(&[]);
    let alarms = agent.alarms();
    let client = &mut agent.connect();
    client.wait_for("DEL tag", ":0");

    let script = "redis.pcall('zadd',KEYS[1],1,string.rep(ARGV[1],300000))";
    for letter in ["a", "b"] {
        assert_eq!(client.ask(&format!("EVAL {script} 1 tag {letter}")), "$-1");
    }
    client.check("ZCARD tag -> :1");
    eventually("the alarm", || alarms().contains("sorted_set_full").then_some(()));
}

#[test]
fn a_batch_with_too_much_in_one_slot_is_refused_before_anything_runs() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL first", ":0");

    let page = "x".repeat(100_000);
    let mut exec_sets = |slots: usize| {
        client.check("EXISTS first -> :0\nMULTI -> +OK\nSET first 1 -> +QUEUED");
        for number in 0..50 {
            let key = format!("{{{}}}{number}", number % slots);
            assert_eq!(client.ask(&format!("SET {key} {page}")), "+QUEUED");
        }
        client.ask("EXEC")
    };

    assert!(exec_sets(2).starts_with("-ERR a transaction of"));
    assert_eq!(exec_sets(3), format!("*[+OK{}]", " +OK".repeat(50)));
}
