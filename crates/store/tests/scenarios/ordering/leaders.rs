//! How soon ordered commands go on after a fault, and what they cost meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_store::Config;
use tidings_store::io::{Error, Input, Lifetime, Operation};
use tidings_store::record::{Edit, Value};
use tidings_store::transaction::Action;

use super::{COUNT, GUEST, KEY, OTHER, cluster, first, guarded, on_key};
use crate::bytes;
use crate::world::{World, ms};

#[test]
fn commands_resume_within_half_a_second_before_gossip_knows() {
    let faults: [fn(&mut World, usize); 4] = [
        World::crash,
        |world, owner| world.isolate(&[owner]),
        |world, owner| world.machines[owner].paused_until = world.now + ms(60_000),
        |world, owner| world.machines[owner].disk_delay = ms(3_600_000),
    ];
    for (kind, fault) in faults.into_iter().enumerate() {
        for seed in 0..6 {
            let (mut world, owners) = cluster(seed, Config::default());
            let victim = owners[seed as usize % 3];
            let nodes = [(victim + 1) % 3, (victim + 2) % 3, GUEST];
            let longest = count(&mut world, &nodes, ms(1000), |world| fault(world, victim));
            println!("fault {kind}, seed {seed}: {longest:?}");
            assert!(longest < ms(500) && world.count(|it| it.ballots) <= 3);
        }
    }
}

#[test]
fn a_wrong_distance_from_gossip_does_not_delay_the_next_leader() {
    let (mut world, [a, b, c]) = cluster(1, Config::default());
    let (name, nodes) = (world.machines[a].name.clone(), [b, c, GUEST]);
    let longest = count(&mut world, &nodes, ms(2000), |world| {
        for node in nodes {
            world.input(node, Input::Peer { name: &name, is_alive: true, rtt: Some(ms(400)) });
        }
        world.machines[a].paused_until = world.now + ms(60_000);
    });
    assert!(longest < ms(500), "{longest:?}");
}

#[test]
fn a_cut_link_starts_no_duel() {
    for (from, to) in
        (0..4).flat_map(|from| (0..4).map(move |to| (from, to))).filter(|(a, b)| a != b)
    {
        let (mut world, [a, b, c]) = cluster(1, Config::default());
        let nodes = [a, b, c, GUEST];
        let cut = |world: &mut World| _ = world.network.cuts.insert((nodes[from], nodes[to]));
        let (longest, ballots) =
            (count(&mut world, &nodes, ms(4000), cut), world.count(|it| it.ballots));
        assert!(longest < ms(500) && ballots <= 3, "{from} to {to}: {longest:?}, {ballots}");
    }
}

#[test]
fn a_slow_owner_leads_for_as_long_as_it_is_the_only_one_that_all_reach() {
    for seed in 0..12 {
        let (mut world, mut owners) = cluster(seed, Config::default());
        owners.rotate_left(seed as usize % 3);
        let [slow, left, right] = owners;
        let longest = count(&mut world, &[slow, left, right, GUEST], ms(60_000), |world| {
            world.machines[slow].least_commit = ms(150);
            world.network.cuts.extend([(left, right), (right, left)]);
        });

        // Each command has succeeded, and the senders have only tried the others now and then.
        let ballots = world.count(|stats| stats.ballots);
        println!("seed {seed}: {ballots} ballots, {longest:?}");
        assert!(ballots <= 30);

        world.reconnect();
        let healed = world.now;
        while world.now < healed + ms(12_000) {
            world.act(GUEST, COUNT).unwrap();
            world.run(ms(100));
        }
        let led = world.store(slow).stats().batches;
        world.act(GUEST, COUNT).unwrap();
        assert_eq!(world.store(slow).stats().batches, led);
    }
}

#[test]
fn without_a_quorum_a_command_names_the_silent_owners_and_never_runs() {
    let (mut world, [a, b, c]) = cluster(1, Config::default());
    world.act(a, COUNT).unwrap();
    world.network.cuts.extend([(a, b), (a, c)]);
    let result = world.act(a, COUNT);
    assert!(matches!(&result, Err(Error::NoQuorum(silent)) if silent.len() == 2), "{result:?}");
    world.reconnect();
    assert_eq!(world.act(a, COUNT).unwrap().number, 2);
}

#[test]
fn a_command_behind_a_stalled_batch_names_its_leader_and_blames_no_load() {
    let (mut world, [a, ..]) = cluster(1, Config::default());
    world.submit(a, on_key(COUNT));
    world.run(ms(1));
    let id = world.submit(a, on_key(COUNT));
    world.machines[a].paused_until = world.now + ms(2500);
    let result = world.wait_for(id);
    assert!(matches!(&result, Err(Error::NoQuorum(silent)) if silent.len() == 1), "{result:?}");
}

#[test]
fn slow_disks_start_no_duel() {
    let (mut world, _) = cluster(1, Config::default());
    let slow = |world: &mut World| world.machines.iter_mut().for_each(|it| it.disk_delay = ms(400));
    count(&mut world, &[0, 1, 2, GUEST], ms(30_000), slow);
    assert_eq!(world.count(|it| it.ballots), 1);
}

#[test]
fn many_commands_leave_few_receipts_and_no_traffic() {
    let (mut world, [a, ..]) = cluster(1, Config::default());
    count(&mut world, &[0, 1, 2, GUEST].repeat(25), ms(1000), |_| {});
    let (commands, batches) = (world.count(|it| it.ordered), world.count(|it| it.batches));
    assert!(commands > 3000 && batches < commands / 20, "{commands} in {batches} batches");
    let pending = |world: &World| {
        world.snapshot(a).iter().find(|(name, _)| name.starts_with(b"\xFFw")).unwrap().1.len()
    };
    assert!(pending(&world) < 4000);
    world.run(ms(100));
    let sent = world.bytes_sent;
    world.run(ms(15_000));
    assert_eq!(world.bytes_sent, sent);
    world.act(a, COUNT).unwrap();
    assert!(pending(&world) < 300 && world.key_counts(a)[0] == 1);
}

#[test]
fn a_large_and_busy_key_does_not_starve_its_neighbour() {
    let (mut world, _) = cluster(1, Config::default());
    let value = Value::Set((0..10_000).map(|number| bytes(&format!("{number:05}"))).collect());
    world.strict(GUEST, OTHER, Operation::Set { value, lifetime: Lifetime::Unlimited }).unwrap();
    let insert = Action::Edit(Edit::Insert(vec![bytes("more")]));
    world.submit_all(GUEST, vec![guarded(None, &[(OTHER, insert)]); 3000]);
    for _ in 0..10 {
        let began = world.now;
        assert!(world.act(GUEST, COUNT).is_ok() && world.now.since(began) < ms(50));
    }
    assert!((1..3000).contains(&world.replies.len()), "{KEY} was served meanwhile");
}

/// A client at each node counts for some time after a fault, of which gossip does not learn. Each
/// number has to come once. Returns the longest wait.
fn count(
    world: &mut World,
    nodes: &[usize],
    length: Duration,
    fault: impl FnOnce(&mut World),
) -> Duration {
    world.network.lag = ms(36_000_000);
    let submit = |world: &mut World, node| (world.submit(node, on_key(COUNT)), (node, world.now));
    let mut open = BTreeMap::from_iter(nodes.iter().map(|&node| submit(world, node)));
    let (mut numbers, mut longest, mut fault) = (Vec::new(), Duration::ZERO, Some(fault));
    let begins = world.now + ms(100);
    while !open.is_empty() {
        assert!(world.step(begins + length + world.config.timeout));
        fault.take_if(|_| world.now >= begins).into_iter().for_each(|fault| fault(world));
        for (id, (at, result)) in std::mem::take(&mut world.replies) {
            let (node, began) = open.remove(&id).unwrap();
            numbers.push(first(result).unwrap().number);
            longest = longest.max(at.since(began));
            open.extend((at < begins + length).then(|| submit(world, node)));
        }
    }
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(1..=numbers.len() as i64));
    longest
}
