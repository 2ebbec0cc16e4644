//! What a flush costs, and what it does in each kind of store and after an error.

use std::ops::Range;
use std::time::Duration;

use tidings::store::Change;
use tidings_store::slot::Partition;

use crate::support::{Agent, Client, Instant, cluster, eventually, sleep};

/// The one-way delay. A round of the scan takes two, and an empty store has 16 such rounds.
const HOP: Duration = Duration::from_millis(5);

/// Keys of these partitions, in all their slots.
fn keys_in(partitions: Range<usize>, count: usize) -> Vec<String> {
    let all = (0..).map(|number| format!("key{number}"));
    let wanted = all.filter(|key| partitions.contains(&Partition::of(key.as_bytes()).index()));
    wanted.take(count).collect()
}

fn write(client: &mut Client, keys: &[String]) {
    assert_eq!(client.ask(&format!("MSET {} 1", keys.join(" 1 "))), "+OK");
}

fn ordered_commands(agent: &Agent) -> u64 {
    sleep(Duration::from_millis(500));
    agent.node.store().stats().unwrap().ordered
}

#[test]
fn a_flush_sends_one_transaction_for_each_partition_and_many_at_once() {
    let [.., agent] = &cluster();
    let client = &mut agent.connect();
    write(client, &keys_in(0..48, 1500));
    let before = ordered_commands(agent);

    agent.network().set_delay(HOP..=HOP);
    let began = Instant::now();
    client.check("FLUSHDB -> +OK");
    assert!(began.elapsed() < 50 * HOP, "{:?}", began.elapsed());

    assert_eq!(ordered_commands(agent) - before, 48);
    client.check("KEYS * -> *[]");
}

#[test]
fn a_flush_empties_only_its_database_with_any_ordering_and_quorum() {
    let [a, .., agent] = &cluster();
    let bystander = &mut a.connect();
    bystander.check("SELECT 1 -> +OK\nSET key0 stays -> +OK");

    // These take several pages of their partition, by their number and by their size.
    let crowd = keys_in(0..1, 300);
    let large = keys_in(1..2, 3);
    let value = "x".repeat(200_000);

    for quorum in ["STRICT", "W 3", "SLOPPY"] {
        let client = &mut agent.connect();
        write(client, &crowd);
        large.iter().for_each(|key| assert_eq!(client.ask(&format!("SET {key} {value}")), "+OK"));
        client.check("HSET hash field 1 -> :1");

        agent.network().set_delay(HOP..=HOP);
        client.check(&format!("QUORUM {quorum} -> +OK\nFLUSHDB -> +OK"));
        agent.connect().check("KEYS * -> *[]");
        bystander.check("GET key0 -> stays");
    }
}

#[test]
fn values_that_outgrow_one_transaction_after_the_scan_do_not_stop_a_flush() {
    let [a, .., agent] = &cluster();
    let (client, writer) = (&mut agent.connect(), &mut a.connect());
    let keys = keys_in(0..1, 6);
    write(client, &keys);
    let before = ordered_commands(agent);

    // The flush has read their partition in its first round, and deletes after its last.
    agent.network().set_delay(HOP..=HOP);
    client.send("FLUSHDB\r\n");
    sleep(4 * HOP);
    writer.check(&format!(
        "SETRANGE {} 1200000 x -> :1200001\nSETRANGE {} 1200000 x -> :1200001",
        keys[0], keys[1]
    ));

    assert_eq!(client.reply(), "+OK");
    assert!(ordered_commands(agent) - before > 1, "the transaction was not divided");
    client.check("KEYS * -> *[]");
}

#[test]
fn another_client_renews_its_lock_during_a_flush() {
    let [.., agent] = &cluster();
    let (client, bystander) = (&mut agent.connect(), &mut agent.connect());
    let keys = keys_in(0..1, 1200);
    write(client, &keys);
    let lock = &keys[0];
    bystander.check(&format!("SELECT 1 -> +OK\nSET {lock} me -> +OK"));

    agent.network().set_delay(HOP..=HOP);
    let began = Instant::now();
    client.send("FLUSHDB\r\n");
    while began.elapsed() < 100 * HOP {
        let asked = Instant::now();
        bystander.check(&format!("EXPIRE {lock} 60 -> :1"));
        assert!(asked.elapsed() < 20 * HOP, "{:?}", asked.elapsed());
    }

    assert_eq!(client.reply(), "+OK");
    client.check("KEYS * -> *[]");
}

#[test]
fn a_flush_whose_deletes_fail_is_uncertain_and_can_be_repeated() {
    let [a, _b, _c, _outsider] = cluster();
    a.commit(Change::new().copies(1));
    eventually("one copy", || a.node.ring().current()?.step().is_none().then_some(()));
    let keys = [("c", 0..300), ("b", 300..600), ("a", 600..900)].map(|(owner, partitions)| {
        let mut keys = keys_in(partitions, 100).into_iter();
        keys.find(|key| a.node.ring().owners(key).unwrap() == [owner]).unwrap()
    });
    let client = &mut a.connect();
    write(client, &keys);
    sleep(Duration::from_secs(5));

    a.network().fill_disk("c");
    a.network().stall_disk("b");
    client.check("FLUSHDB -> -UNCERTAIN some keys may be left");
    client.check(&format!("EXISTS {} -> :0", keys[2]));

    ["b", "c"].into_iter().for_each(|name| a.network().repair_disk(name));
    client.wait_for("FLUSHDB", "+OK");
    client.check("KEYS * -> *[]");
}

#[test]
fn after_an_error_a_flush_answers_only_when_its_other_deletes_have_ended() {
    let [a, _b, _c, agent] = &cluster();
    a.commit(Change::new().copies(1));
    eventually("one copy", || a.node.ring().current()?.step().is_none().then_some(()));
    let key_of = |owner: &str, partitions| {
        let mut keys = keys_in(partitions, 100).into_iter();
        keys.find(|key| a.node.ring().owners(key).unwrap() == [owner]).unwrap()
    };
    let failing = key_of("c", 0..32);
    let tag = key_of("a", 32..64);
    let (first, second) = (format!("{{{tag}}}1"), format!("{{{tag}}}2"));

    let (client, writer) = (&mut agent.connect(), &mut a.connect());
    write(client, &[failing, first.clone(), second.clone()]);
    sleep(Duration::from_secs(5));
    let before = ordered_commands(agent);

    // The later delete outgrows one transaction, so it is still unfinished when the earlier fails.
    agent.network().fill_disk("c");
    agent.network().set_delay(HOP..=HOP);
    client.send("FLUSHDB\r\n");
    sleep(4 * HOP);
    for key in [&first, &second] {
        writer.check(&format!("SETRANGE {key} 1200000 x -> :1200001"));
    }

    let reply = client.reply();
    assert!(reply.starts_with("-UNCERTAIN some keys may be left"), "{reply}");
    writer.check(&format!("EXISTS {first} {second} -> :0"));
    assert!(ordered_commands(agent) - before > 2, "the transaction was not divided");
}
