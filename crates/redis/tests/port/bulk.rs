//! Transactions with many commands on many slots, and sorted sets at their limit.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings::store::Change;

use crate::support::{
    Agent, Client, Instant, cluster_with, eventually, lone_store, path, private_file, sleep,
};

/// The one-way delay. An ordered write takes six.
const HOP: Duration = Duration::from_millis(5);

/// The number of the key that a group of commands uses.
type KeyOf = fn(usize) -> usize;

fn distant_cluster(value: &str) -> [Agent; 4] {
    let file = private_file(&format!("redis_split_transactions = {value}"));
    let agents = cluster_with(&["--config", path(&file)]);
    agents[0].network().set_delay(HOP..=HOP);
    agents
}

fn each(count: usize, command: impl Fn(usize) -> String) -> Vec<String> {
    (0..count).map(command).collect()
}

/// The commands of a group, which `; ` separates, for each of so many keys in place of `@`.
fn for_keys(count: usize, prefix: &str, group: &str) -> Vec<String> {
    let groups = each(count, |number| group.replace('@', &format!("{prefix}{number}")));
    groups.iter().flat_map(|group| group.split("; ")).map(String::from).collect()
}

/// 200 pairs of `INCR` and `EXPIRE`, and the replies of Redis.
fn counting(prefix: &str, key_of: KeyOf) -> (Vec<String>, Vec<String>) {
    let mut counts = BTreeMap::new();
    let mut commands = Vec::new();
    let mut replies = Vec::new();

    for key in (0..200).map(key_of) {
        let count = counts.entry(key).or_insert(0);
        *count += 1;
        commands.extend([format!("INCR {prefix}{key}"), format!("EXPIRE {prefix}{key} 600")]);
        replies.extend([format!(":{count}"), ":1".into()]);
    }
    (commands, replies)
}

fn begin(client: &mut Client, commands: &[String]) {
    client.check("MULTI -> +OK");
    client.expect(&Vec::from_iter(commands.iter().map(|command| (command.as_str(), "+QUEUED"))));
    client.send("EXEC\r\n");
}

/// The reply, and the virtual time that it has taken.
fn exec(client: &mut Client, commands: &[String]) -> (String, Duration) {
    begin(client, commands);
    let began = Instant::now();
    (client.reply(), began.elapsed())
}

fn array(replies: &[String]) -> String {
    format!("*[{}]", replies.join(" "))
}

#[test]
fn a_long_run_of_one_command_costs_about_as_much_as_a_pipeline() {
    let [.., agent] = &distant_cluster("'parallel'");
    let alarms = agent.alarms();
    let client = &mut agent.connect();

    let plain = each(300, |number| format!("INCR plain{number}"));
    let began = Instant::now();
    client.expect(&Vec::from_iter(plain.iter().map(|command| (command.as_str(), ":1"))));
    let pipeline = began.elapsed();

    let (reply, time) = exec(client, &each(300, |number| format!("INCR key{number}")));
    assert_eq!(reply, array(&each(300, |_| ":1".into())));
    assert!(time < 2 * pipeline, "{time:?} against {pipeline:?}");
    assert!(!alarms().contains("slow_transaction"));
}

#[test]
fn repeated_groups_of_commands_cost_about_as_much_as_a_pipeline() {
    let [.., agent] = &distant_cluster("'parallel'");
    let client = &mut agent.connect();

    let plain = for_keys(100, "plain", "INCR @; EXPIRE @ 600");
    let began = Instant::now();
    client.expect(&Vec::from_iter(plain.iter().map(|command| (command.as_str(), ":1"))));
    let pipeline = began.elapsed();

    for (prefix, group) in [
        ("counter", "INCR @; EXPIRE @ 600"),
        ("window", "INCR @; EXPIRE @ 600 NX"),
        ("hash", "HSET @ field 1; PEXPIRE @ 600000"),
        ("tagged", "SADD {@}a 1; INCR {@}b; EXPIRE {@}b 600"),
    ] {
        let commands = for_keys(100, prefix, group);
        let (reply, time) = exec(client, &commands);
        assert_eq!(reply, array(&each(commands.len(), |_| ":1".into())));
        assert!(time < 2 * pipeline, "{group}: {time:?} against {pipeline:?}");
    }
}

#[test]
fn groups_whose_keys_repeat_cost_about_as_much_as_a_pipeline() {
    let [.., agent] = &distant_cluster("'parallel'");
    let client = &mut agent.connect();

    // In the last two, a key also comes several times in a row.
    let patterns: [(&str, KeyOf); 4] = [
        ("hot", |number| if number % 2 == 1 { 1 } else { number }),
        ("cycle", |number| number % 3),
        ("skewed", |number| 200 / (1 + number * number % 199)),
        ("bursts", |number| number * 2 / 3 % 10),
    ];
    for (name, key_of) in patterns {
        let (plain, replies) = counting(&format!("plain{name}"), key_of);
        let steps = plain.iter().map(String::as_str).zip(replies.iter().map(String::as_str));
        let began = Instant::now();
        client.expect(&Vec::from_iter(steps));
        let pipeline = began.elapsed();

        let (commands, replies) = counting(name, key_of);
        let (reply, time) = exec(client, &commands);
        assert_eq!(reply, array(&replies), "{name}");
        assert!(time < 2 * pipeline, "{name}: {time:?} against {pipeline:?}");
    }
}

#[test]
fn parts_of_one_slot_that_are_too_large_together_still_run_once_each() {
    let [.., agent] = &distant_cluster("'parallel'");
    let client = &mut agent.connect();
    let page = "x".repeat(300_000);
    assert_eq!(client.ask(&format!("SET {{0}}page {page}")), "+OK");

    // Ten of these pages exceed the limit for the results of one transaction.
    let groups = each(20, |number| format!("INCR {{{0}}}count; GET {{{0}}}page", number % 2));
    let commands = for_keys(1, "", &groups.join("; "));
    let replies = each(10, |number| format!(":{0} PAGE :{0} $-1", number + 1));

    let (reply, _) = exec(client, &commands);
    assert_eq!(reply.replace(&page, "PAGE"), array(&replies));
}

#[test]
fn a_run_of_groups_is_parallel_from_33_commands_however_often_each_part_repeats_one() {
    let [.., agent] = &distant_cluster("'parallel'");
    let mut commands = for_keys(16, "set", "SADD @ a; EXPIRE @ 600");
    commands.insert(10, "SADD set5 b".into());

    let (reply, time) = exec(&mut agent.connect(), &commands);
    assert_eq!(reply, array(&each(33, |_| ":1".into())));
    assert!(time < 24 * HOP, "{time:?}");
}

#[test]
fn groups_stay_in_sequence_if_they_are_few_or_differ_or_have_a_condition() {
    let [.., agent] = &distant_cluster("'parallel'");
    let client = &mut agent.connect();
    let script = "INCR @; EVAL \"return redis.call('expire', KEYS[1], 600)\" 1 @";

    for (parts, commands) in [
        (16, for_keys(16, "few", "INCR @; EXPIRE @ 600")),
        (20, for_keys(10, "unlike", "INCR a@; EXPIRE a@ 600; SADD b@ 1; EXPIRE b@ 600")),
        (20, for_keys(20, "lock", "SETNX @ 1; EXPIRE @ 600")),
        (20, for_keys(20, "earlier", "INCR @; EXPIRE @ 600 LT")),
        (20, for_keys(20, "script", script)),
    ] {
        let (reply, time) = exec(client, &commands);
        assert_eq!(reply, array(&each(commands.len(), |_| ":1".into())));
        assert!(time >= parts * 4 * HOP, "{}: {time:?}", commands[0]);
    }
}

#[test]
fn after_a_failure_in_a_run_each_group_is_whole_and_the_last_has_not_run() {
    let [a, .., agent] = &distant_cluster("'parallel'");
    a.commit(Change::new().copies(1));
    eventually("one copy", || a.node.ring().current()?.step().is_none().then_some(()));
    let is_alive = |key: &String| a.node.ring().owners(key).unwrap() != ["c"];
    let last = each(100, |number| format!("last{number}")).into_iter().find(is_alive).unwrap();
    agent.network().crash("c");
    sleep(Duration::from_secs(20));

    let client = &mut agent.connect();
    let mut commands = for_keys(40, "key", "INCR @; EXPIRE @ 600 NX");
    commands.extend([format!("INCR {last}"), format!("EXPIRE {last} 600 NX")]);
    let (reply, _) = exec(client, &commands);
    assert!(reply.starts_with("-UNCERTAIN only"), "{reply}");

    client.check(&format!("EXISTS {last} -> :0"));
    for key in each(40, |number| format!("key{number}")).into_iter().filter(is_alive) {
        client.check(&format!("GET {key} -> 1\nPERSIST {key} -> :1"));
    }
}

#[test]
fn commands_on_one_key_keep_their_order_in_a_run() {
    let [.., agent] = &distant_cluster("'parallel'");
    let commands = each(60, |number| format!("INCR key{}", number % 10));
    let (reply, _) = exec(&mut agent.connect(), &commands);
    assert_eq!(reply, array(&each(60, |number| format!(":{}", number / 10 + 1))));
}

#[test]
fn short_runs_conditions_and_scripts_stay_in_sequence() {
    let [.., agent] = &distant_cluster("'parallel'");
    let client = &mut agent.connect();
    let transactions = [
        each(32, |number| format!("INCR short{number}")),
        each(40, |number| format!("SETNX lock{number} 1")),
        each(40, |number| format!("EVAL \"return redis.call('incr', KEYS[1])\" 1 k{number}")),
    ];

    for commands in transactions {
        let (reply, time) = exec(client, &commands);
        assert_eq!(reply, array(&each(commands.len(), |_| ":1".into())));
        assert!(time >= commands.len() as u32 * 4 * HOP, "{}: {time:?}", commands[0]);
    }
}

#[test]
fn a_final_delete_releases_its_lock_after_all_other_deletes() {
    let [a, .., agent] = &distant_cluster("'parallel'");
    let (client, observer) = (&mut agent.connect(), &mut a.connect());

    // Without its wait, the lock would go first, because its slot is the lowest.
    let lock = "{06S}lock";
    client.check(&format!("CLUSTER KEYSLOT {lock} -> :0\nSET {lock} 1 -> +OK"));
    exec(client, &each(200, |number| format!("SET key{number} 1")));

    let mut commands = each(200, |number| format!("DEL key{number}"));
    commands.push(format!("DEL {lock}"));
    begin(client, &commands);

    observer.wait_for(&format!("EXISTS {lock}"), ":0");
    let keys = each(200, |number| format!("key{}", 199 - number)).join(" ");
    assert_eq!(observer.ask(&format!("EXISTS {keys}")), ":0");
    assert_eq!(client.reply(), array(&each(201, |_| ":1".into())));
}

#[test]
fn a_transaction_that_takes_seconds_raises_an_alarm() {
    let [.., agent] = &distant_cluster("true");
    let alarms = agent.alarms();

    let (_, time) = exec(&mut agent.connect(), &each(100, |number| format!("INCR key{number}")));
    assert!(time > Duration::from_secs(2), "{time:?}");
    assert!(alarms().contains("slow_transaction"));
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
fn only_a_part_that_is_too_large_is_refused_and_then_nothing_runs() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL counter", ":0");

    let page = "x".repeat(100_000);
    let mut exec_sets = |slots: usize| {
        client.check("MULTI -> +OK\nINCR counter -> +QUEUED");
        for number in 0..50 {
            let key = format!("{{{}}}{number}", number % slots);
            assert_eq!(client.ask(&format!("SET {key} {page}")), "+QUEUED");
        }
        client.ask("EXEC")
    };

    assert!(exec_sets(1).starts_with("-ERR a transaction of"));
    assert_eq!(exec_sets(2), format!("*[:1{}]", " +OK".repeat(50)));
}

#[test]
fn an_interrupted_transaction_does_not_claim_that_nothing_was_changed() {
    let [.., agent] = &distant_cluster("true");
    let client = &mut agent.connect();
    begin(client, &each(100, |number| format!("INCR key{number}")));

    sleep(Duration::from_millis(500));
    ["a", "b", "c"].into_iter().for_each(|name| agent.network().crash(name));
    let reply = client.reply();
    assert!(reply.starts_with("-UNCERTAIN only"), "{reply}");
    assert!(!reply.contains("nothing was changed"), "{reply}");
}
