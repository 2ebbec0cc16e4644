//! Many clients of one key: what each request costs, and what it does to other keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings_store::io::{Command, Done, Error, Level, Lifetime, Operation, Overload, Reply};
use tidings_store::limits::{REQUESTS_MAX, VALUE_BYTES_MAX};
use tidings_store::record::{Edit, EditError, Value};
use tidings_store::{Bytes, Config};
use tidings_sweep::sized;

use crate::clients::READ_ONE;
use crate::world::{World, ms};
use crate::{bytes, text};

const CLIENTS: usize = 48;
/// The requests of each client.
const REPEATS: usize = 5;
const GUEST: usize = 3;

/// What a crowd of clients has caused, for each request.
#[derive(Debug)]
struct Cost {
    bytes_sent: u64,
    bytes_committed: u64,
    /// A round of a read takes two, and one of a write four.
    packets: f64,
    /// The longest that a write of another key has taken meanwhile.
    other_key: Duration,
}

fn command(key: &str, operation: Operation) -> Command {
    Command::Key { key: bytes(key).into(), operation, level: Level::default() }
}

fn set(value: Value) -> Operation {
    Operation::Set { value, lifetime: Lifetime::Unlimited }
}

fn name(number: usize) -> Bytes {
    bytes(&format!("field:{number:06}"))
}

fn filler(length: usize) -> Bytes {
    vec![b'x'; length].into()
}

fn hash(fields: usize) -> Value {
    Value::Hash((0..fields).map(|number| (name(number), filler(16))).collect())
}

fn assign(number: usize, value: Bytes) -> Operation {
    Operation::Edit(Edit::SetFields(vec![(name(number), value)]))
}

/// Three owners of the key `busy`, and the size of its record.
fn world_with(value: Value) -> (World, u64) {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    // The order would split the value at once.
    world.request(0, "busy", set(value), READ_ONE).unwrap();
    world.run(ms(100));
    let size = world.store(0).record(b"busy").unwrap().unwrap().bytes().len();
    (world, size as u64)
}

fn done(result: Result<Reply, Error>) -> Result<Done, Error> {
    result.map(|reply| match reply {
        Reply::Done(done) => done,
        other => panic!("{other:?} is no reply for a key"),
    })
}

/// Each client sends its next request when it has a reply, and one more writes another key. All
/// requests have to succeed. `operation` gets the number of the request.
fn crowd(world: &mut World, nodes: &[usize], operation: impl Fn(usize) -> Operation) -> Cost {
    let (sent, committed, total) = (world.bytes_sent, world.bytes_committed, CLIENTS * REPEATS);
    let (mut open, mut other) = (BTreeMap::new(), None);
    let (mut packets, mut other_key, end) = (0, Duration::ZERO, world.now + ms(30_000));
    let mut next_other = world.now;
    world.tap = Some(Vec::new());
    let submit = |world: &mut World, number: usize| {
        let node = nodes[number % CLIENTS % nodes.len()];
        (world.submit(node, command("busy", operation(number))), number)
    };
    open.extend((0..CLIENTS).map(|number| submit(world, number)));
    while !open.is_empty() || other.is_some() {
        if other.is_none() && world.now >= next_other {
            world.submit(nodes[0], command("small", set(Value::Bytes(bytes("1")))));
            (other, next_other) = (Some(world.now), world.now + ms(50));
        }
        assert!(world.step(end), "the clients are not done");
        packets += world.tap.replace(Vec::new()).unwrap().len();
        for (id, (at, result)) in std::mem::take(&mut world.replies) {
            result.unwrap();
            match open.remove(&id).map(|number| number + CLIENTS) {
                Some(next) => open.extend((next < total).then(|| submit(world, next))),
                None => other_key = other_key.max(at.since(other.take().unwrap())),
            }
        }
    }
    Cost {
        bytes_sent: (world.bytes_sent - sent) / total as u64,
        bytes_committed: (world.bytes_committed - committed) / total as u64,
        packets: packets as f64 / total as f64,
        other_key,
    }
}

/// All in one turn of the node. The results are in the same order.
fn at_once(world: &mut World, node: usize, all: Vec<Operation>) -> Vec<Result<Done, Error>> {
    let count = all.len();
    world.submit_all(node, all.into_iter().map(|operation| command("busy", operation)));
    world.run(world.config.timeout);
    assert_eq!(world.replies.len(), count, "each has its reply in time");
    std::mem::take(&mut world.replies).into_values().map(|(_, result)| done(result)).collect()
}

fn numbers(results: Vec<Result<Done, Error>>) -> Vec<Result<i64, Error>> {
    results.into_iter().map(|result| result.map(|done| done.number)).collect()
}

/// Alone, each change would send the record twice and commit it three times.
#[test]
fn changes_of_a_busy_hash_share_their_rounds() {
    for fields in [100, 1000, 10_000].into_iter().take(sized(2, 3, 3)) {
        for nodes in [&[0][..], &[0, 1, 2], &[GUEST]] {
            let (mut world, size) = world_with(hash(fields));
            let cost = crowd(&mut world, nodes, |number| assign(number % CLIENTS, name(number)));
            println!("{fields} fields, {size} bytes, through {nodes:?}: {cost:?}");
            // Each edit that is passed on takes six small packets of its own.
            let packets = if nodes == [GUEST] { 7.0 } else { 2.0 };
            // Several turns of a small record run at once, so fewer changes share one.
            let bytes = if fields == 100 { size * 5 / 4 } else { size * 2 / 3 };
            assert!(cost.bytes_sent < bytes && cost.bytes_committed < bytes / 2, "{cost:?}");
            assert!(cost.packets < packets && cost.other_key < ms(20), "{cost:?}");
            let Ok(Some(Value::Hash(all))) = world.get(1, "busy") else { panic!("no hash") };
            let last = |client| (name(client), name((REPEATS - 1) * CLIENTS + client));
            assert_eq!(all[..CLIENTS], Vec::from_iter((0..CLIENTS).map(last)));
            assert_eq!(all.len(), fields);
        }
    }
}

#[test]
fn a_large_key_takes_fewer_turns_in_a_second_but_a_single_client_is_not_slowed_down() {
    let (mut world, size) = world_with(Value::Set((0..10_000).map(name).collect()));
    let insert = |number| Operation::Edit(Edit::Insert(vec![name(10_000 + number)]));
    let began = world.now;
    let cost = crowd(&mut world, &[0], insert);
    // An ordered change takes two commits: the batch, and then the record.
    let commits = 2;
    let turns = cost.bytes_committed * (CLIENTS * REPEATS) as u64 / (3 * size * commits);
    assert!(turns <= 4 + world.now.since(began).as_millis() as u64 / 40, "{turns} turns");
    world.run(ms(100));
    let began = world.now;
    for number in 1000..1010 {
        assert_eq!(world.strict(0, "busy", insert(number)).unwrap().number, 1);
    }
    assert!(world.now.since(began) < ms(120 * commits));
}

#[test]
fn reads_lifetimes_and_values_of_a_large_key_share_their_rounds() {
    let large = || Value::Bytes(filler(VALUE_BYTES_MAX));
    let lifetime = Operation::Expire(Lifetime::For { ms: 60_000 });

    // Ordered values share a batch only as far as they fit into its 1 MiB.
    let written = Value::Bytes(filler(VALUE_BYTES_MAX / 32));
    for (value, operation) in [
        (hash(10_000), Operation::Get),
        (hash(10_000), lifetime.clone()),
        (large(), Operation::Get),
        (large(), lifetime),
        (written.clone(), set(written)),
    ] {
        for node in [0, GUEST] {
            let (mut world, size) = world_with(value.clone());
            let cost = crowd(&mut world, &[node], |_| operation.clone());
            println!("{size} bytes through {node}: {cost:?}");
            // Each ordered value travels to the leader.
            let is_ordered_set = matches!(operation, Operation::Set { .. });
            let most_sent = size / 2 + if is_ordered_set { size } else { 0 };
            assert!(cost.bytes_sent < most_sent && cost.bytes_committed < size / 3, "{cost:?}");
            assert!(cost.other_key < ms(20), "{cost:?}");
            assert!(world.get(1, "busy") == Ok(Some(value.clone())));
        }
    }
}

#[test]
fn a_read_shares_no_round_that_began_before_it() {
    let (mut world, _) = world_with(hash(1000));
    // The guest has its answers from the owners long after they have given them.
    (0..3).for_each(|owner| _ = world.network.detours.insert((owner, GUEST), ms(300)));
    world.submit_all(GUEST, vec![command("busy", Operation::Get); 8]);
    world.run(ms(100));
    world.set(0, "busy", "new").unwrap();
    assert_eq!(world.get(GUEST, "busy"), Ok(text("new")));
}

#[test]
fn each_edit_of_a_turn_has_its_own_result_and_a_failed_one_changes_nothing() {
    let (mut world, _) = world_with(hash(1000));
    let quarter = || filler(VALUE_BYTES_MAX / 4);
    world.strict(0, "busy", assign(0, filler(VALUE_BYTES_MAX / 2))).unwrap();
    let mut all = vec![assign(1, bytes("first")); 4];
    all.extend([
        assign(2000, quarter()),
        Operation::Edit(Edit::Add(1)),
        Operation::Edit(Edit::Insert(vec![quarter()])),
        assign(2000, bytes("short")),
        assign(2002, quarter()),
    ]);
    // On their way to a leader, they could pass each other.
    let leader = world.owners(b"busy")[0];
    let refused = |error: EditError| Err(error.into());
    assert_eq!(
        numbers(at_once(&mut world, leader, all))[4..],
        [Ok(1), refused(EditError::WrongKind), refused(EditError::WrongKind), Ok(0), Ok(1)]
    );
    let Ok(Some(Value::Hash(fields))) = world.get(1, "busy") else { panic!("no hash") };
    assert!(fields[1000..] == [(name(2000), bytes("short")), (name(2002), quarter())]);
}

#[test]
fn increments_that_share_a_turn_count_once_and_get_their_own_numbers() {
    let (mut world, _) = world_with(Value::Bytes(bytes("0")));
    let all = at_once(&mut world, 0, vec![Operation::Edit(Edit::Add(1)); 1000]);
    let counts: BTreeSet<_> = numbers(all).into_iter().map(Result::unwrap).collect();
    assert_eq!(counts, (1..=1000).collect());
    assert_eq!(world.get(GUEST, "busy"), Ok(text("1000")));
}

#[test]
fn without_a_quorum_waiting_weak_requests_learn_why_and_whether_they_may_have_changed_something() {
    let edit_at_once = |world: &mut World, read, write| {
        let level = Level { read: Some(read), write: Some(write), is_sloppy: false };
        let edit = |number| Command::Key {
            key: bytes("busy").into(),
            operation: assign(number, bytes("new")),
            level,
        };
        world.submit_all(0, (5000..5020).map(edit));
        world.run(2 * world.config.timeout);
        Vec::from_iter(std::mem::take(&mut world.replies).into_values().map(|(_, result)| result))
    };
    let mut world = World::cluster(1, Config::default(), 3, 0);
    world.strict(0, "busy", set(hash(1000))).unwrap();
    world.run(ms(100));
    world.network.cuts.extend([(0, 1), (0, 2)]);
    let results = edit_at_once(&mut world, 2, 1);
    assert!(results.iter().all(|it| matches!(it, Err(Error::NoQuorum(_)))), "{results:?}");
    world.reconnect();
    world.run(ms(3000));
    assert!(world.get(0, "busy") == Ok(Some(hash(1000))));

    (1..3).for_each(|node| world.machines[node].disk_delay = ms(3_600_000));
    let results = edit_at_once(&mut world, 1, 2);
    let Some(Value::Hash(own)) = world.store(0).record(b"busy").unwrap().unwrap().value() else {
        panic!("no hash");
    };
    for (number, result) in (5000..).zip(results) {
        match own.iter().any(|(field, _)| *field == name(number)) {
            true => assert!(matches!(result, Err(Error::Unknown(_))), "{result:?}"),
            false => assert!(matches!(result, Err(Error::NoQuorum(_))), "{result:?}"),
        }
    }
}

#[test]
fn busy_keys_leave_places_for_the_requests_of_others() {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    for key in ["a", "b", "c"] {
        world.submit_all(GUEST, vec![command(key, Operation::Get); REQUESTS_MAX]);
    }
    assert!(world.replies.values().all(|(_, result)| *result == Err(Error::Busy(Overload::Key))));
    assert!(world.set(GUEST, "small", "1").is_ok());
    world.run(ms(1000));
    let served = world.replies.values().filter(|(_, result)| result.is_ok()).count();
    assert!(world.replies.len() == 3 * REQUESTS_MAX && served > REQUESTS_MAX * 3 / 4);
}

#[test]
fn requests_that_get_no_turn_in_time_are_refused_and_change_nothing() {
    let (mut world, _) = world_with(hash(10_000));
    let until =
        |number: u64| Operation::Expire(Lifetime::Until { wall_ms: 1_900_000_000_000 + number });
    let results = at_once(&mut world, 0, (0..200).map(until).collect());
    let served = results.iter().take_while(|result| result.is_ok()).count();
    assert!(
        served > 10 && results[served..].iter().all(|it| *it == Err(Error::Busy(Overload::Key)))
    );
    let entry = world.strict(1, "busy", Operation::Get).unwrap().entry.unwrap();
    assert_eq!(entry.deadline_ms, Some(1_900_000_000_000 + served as u64 - 1));
}
