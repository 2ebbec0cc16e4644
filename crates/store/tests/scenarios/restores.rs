//! Disks that go back in time or are damaged, any number of them.
//!
//! Each key is written once, and deleted at most once. The expected result comes from those calls and
//! from the moments of the snapshots. `SOAK=1` runs 5,000 seeds, and `SEEDS=a..b` runs those.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::base::rng::Rng;
use tidings_store::io::{Command, Input, Operation, Reply, Trouble, notes};
use tidings_store::ring::Step;
use tidings_store::slot::Partition;
use tidings_store::{Config, Fault};
use tidings_sweep::sized;

use crate::scenario::config;
use crate::world::{Content, World, ms};
use crate::{bytes, text};

#[test]
fn owners_that_are_all_rolled_back_keep_their_keys_and_say_that_deletes_are_lost() {
    let run = |fault| {
        let mut world = cluster(fault, 3);
        let snapshots = [0, 1, 2].map(|node| world.snapshot(node));
        collect(&mut world, "{a}deleted");
        snapshots.into_iter().enumerate().for_each(|(node, it)| world.roll_back(node, it));
        world.run(ms(1000));
        let kept = world.get(3, "{a}kept");
        world.run(ms(1000));
        (kept, world.troubles.contains(&Trouble::DeletesLost { partitions: 1 }))
    };
    assert_eq!(run(None), (Ok(text("value")), true));
    assert_eq!(run(Some(Fault::DiscardsFirst)).0, Ok(None));
}

#[test]
fn a_node_without_roles_gives_up_a_fence_only_when_every_owner_lacks_it() {
    let mut world = cluster(None, 3);
    world.machines[3].is_restricted = true;
    let snapshots = [0, 1, 2].map(|node| world.snapshot(node));
    collect(&mut world, "{a}deleted");
    (0..3).for_each(|node| world.crash(node));
    for (node, snapshot) in snapshots.into_iter().enumerate() {
        assert!(world.get(3, "{a}deleted").is_err());
        world.roll_back(node, snapshot);
        world.run(ms(3000));
    }
    world.crash(1);
    world.set(3, "{a}new", "value").unwrap();
    assert_eq!(world.get(3, "{a}kept"), Ok(text("value")));
    world.run(ms(2000));
    assert!(world.troubles.contains(&Trouble::DeletesLost { partitions: 1 }));
}

#[test]
fn a_node_without_roles_is_not_left_alone_with_a_ring_that_a_restore_has_undone() {
    let mut world = cluster(None, 3);
    world.machines[3].is_restricted = true;
    world.input(3, Input::SpreadsRings(false));
    let snapshots = [0, 1, 2].map(|node| world.snapshot(node));
    // The owners learn of this change, but gossip does not.
    let next = Arc::new(world.ring().changed_to(world.layout(&[0, 1], 2), Vec::new()).unwrap());
    (0..3).for_each(|node| world.input(node, Input::Ring(Arc::clone(&next))));
    world.command(3, Command::Survey).unwrap();
    snapshots.into_iter().enumerate().for_each(|(node, it)| world.roll_back(node, it));
    world.run(ms(1000));
    assert_eq!(world.ring().epoch, 1);
    assert_eq!(world.get(3, "{a}kept"), Ok(text("value")));
}

#[test]
fn a_former_owner_that_returns_just_before_the_owners_vouch_revives_nothing() {
    let mut world = World::cluster(0, config(None), 3, 1);
    let owners = [1, 2, 3];
    world.set(1, "key", "value").unwrap();
    world.finish_commits();
    world.crash(0);
    world.change_to(&owners, 3);
    assert!(world.run_until(ms(20_000), |world| world.ring().step().is_none()));
    world.strict(1, "key", Operation::Delete).unwrap();

    // The mark is promised, and then settled.
    await_two_standings(&mut world, 1);
    for from in owners {
        world.network.detours.extend(owners.map(|to| ((from, to), ms(80))));
    }

    // Its records become outdated, and are then reviewed.
    world.network.detours.extend(owners.map(|to| ((0, to), ms(10))));
    world.start(0);
    world.input(0, Input::Ring(world.ring()));
    await_two_standings(&mut world, 0);
    assert_eq!(world.count(|stats| stats.tombstones_removed), 0);
    assert_eq!(world.store(0).report().strays, 1);

    // The owners remove the tombstone before the former one can hand anything over.
    world.isolate(&[0]);
    assert!(world.run_until(ms(1000), |world| world.count(|stats| stats.tombstones_removed) == 3));
    world.reconnect();
    assert!(world.run_until(ms(10_000), |world| world.store(0).report().strays == 0));
    assert_eq!(world.get(1, "key"), Ok(None));
}

#[test]
fn a_tombstone_that_is_salvaged_stays_while_its_owner_waits_to_copy() {
    let mut world = cluster(None, 3);
    let before = world.snapshot(0);
    world.strict(3, "{a}deleted", Operation::Delete).unwrap();
    world.run(ms(20));
    let with_tombstone = world.snapshot(2);
    let record = |world: &World| world.store(2).record(b"{a}deleted").unwrap();
    assert!(record(&world).is_some() && world.run_until(ms(10_000), |it| record(it).is_none()));
    world.run(ms(100));
    salvage(&mut world, 2, with_tombstone);
    // The other two lose the delete at the moment at which this owner has given up its tombstone.
    assert!(world.run_until(ms(20_000), |world| record(world).is_none()));
    world.run(ms(2));
    world.crash(1);
    world.roll_back(0, before);
    world.run(ms(5000));
    world.force();
    world.run(ms(5000));
    assert_eq!(world.get(3, "{a}deleted"), Ok(None));
}

#[test]
fn a_delete_holds_if_only_the_latest_snapshot_has_its_fence() {
    for latest in 0..3 {
        let mut world = cluster(None, 3);
        let mut snapshots = [0, 1, 2].map(|node| world.snapshot(node));
        collect(&mut world, "{a}deleted");
        snapshots[latest] = world.snapshot(latest);
        world.set(3, "{a}later", "value").unwrap();
        collect(&mut world, "{a}later");
        (0..3).for_each(|node| world.crash(node));
        // The owners without the fence must wait for the one that has it.
        for node in [latest + 1, latest + 2, latest].map(|it| it % 3) {
            world.roll_back(node, snapshots[node].clone());
            world.run(ms(1000));
            assert_eq!(world.get(3, "{a}deleted").ok(), (node == latest).then_some(None));
        }
        assert_eq!(world.get(3, "{a}kept"), Ok(text("value")));
        world.run(ms(2000));
        assert!(world.troubles.contains(&Trouble::Outdated { records: 1 }));
    }
}

#[test]
fn a_new_owner_proves_a_delete_whose_tombstone_it_never_had() {
    let mut world = with_the_last_proof_at_a_new_owner();

    world.start(3);
    world.run(ms(10_000));

    assert_eq!(world.get(4, "{a}deleted"), Ok(None));
    assert_eq!(world.get(4, "{a}kept"), Ok(text("value")));
}

#[test]
fn a_former_owner_proves_no_delete_so_force_keeps_all_values_and_raises_the_alarm() {
    let mut world = with_the_last_proof_at_a_new_owner();

    world.run(ms(15_000));
    assert!(world.get(4, "{a}deleted").is_err());

    assert!(world.force());
    world.run(ms(15_000));

    // The remaining disks do not tell the two keys apart, so dropping one would lose the other.
    assert_eq!(world.get(4, "{a}kept"), Ok(text("value")));
    assert_eq!(world.get(4, "{a}deleted"), Ok(text("value")));
    assert!(world.troubles.iter().any(|trouble| matches!(trouble, Trouble::DeletesLost { .. })));
}

#[test]
fn a_tombstone_that_a_restore_has_brought_back_hides_no_later_delete() {
    let mut world = cluster(None, 3);
    world.strict(3, "{a}deleted", Operation::Delete).unwrap();
    world.run(ms(20));
    let with_tombstone = world.snapshot(0);
    world.set(3, "{a}deleted", "again").unwrap();
    world.run(ms(20));
    let with_value = world.snapshot(1);
    collect(&mut world, "{a}deleted");
    world.roll_back(0, with_tombstone);
    let has_tombstone = |world: &World| world.store(2).record(b"{a}deleted").unwrap().is_some();
    assert!(world.run_until(ms(10_000), has_tombstone));
    world.roll_back(1, with_value);
    world.run(ms(5000));
    assert_eq!(world.get(3, "{a}deleted"), Ok(None));
}

#[test]
fn a_record_that_the_owner_with_the_fence_had_missed_is_not_taken_for_deleted() {
    let run = |fault| {
        let repairs = Config { hints: false, merkle_repair: false, ..config(fault) };
        let mut world = World::cluster(1, repairs, 3, 0);
        world.isolate(&[0]);
        world.set(3, "{a}kept", "value").unwrap();
        world.run(ms(2000));
        world.reconnect();
        world.set(3, "{a}deleted", "value").unwrap();
        let snapshots = [1, 2].map(|node| (node, world.snapshot(node)));
        collect(&mut world, "{a}deleted");
        snapshots.into_iter().for_each(|(node, it)| world.roll_back(node, it));
        world.run(ms(3000));
        world.get(3, "{a}kept")
    };
    assert_eq!([None, Some(Fault::VouchesUnseen)].map(run), [Ok(text("value")), Ok(None)]);
}

#[test]
fn a_write_after_a_restore_survives_although_a_wrong_clock_has_stamped_it_below_the_fence() {
    // The clock of the guest is fast before the restore, or those that run after it are slow.
    let run = |fault, errors_ms: [i64; 2]| {
        let mut world = cluster(fault, 3);
        let snapshots = [0, 1].map(|node| (node, world.snapshot(node)));
        world.machines[3].clock_error_ms = errors_ms[0];
        world.set(3, "{a}deleted", "stamped by that clock").unwrap();
        collect(&mut world, "{a}deleted");
        [2, 3].into_iter().for_each(|node| world.crash(node));
        snapshots.into_iter().for_each(|(node, it)| world.roll_back(node, it));
        [0, 1, 3].into_iter().for_each(|node| world.machines[node].clock_error_ms = errors_ms[1]);
        world.start(3);
        world.run(ms(1000));
        world.set(3, "{a}fresh", "value").unwrap();
        // Otherwise the pending batch could have the value too.
        world.set(3, "{a}later", "value").unwrap();
        for node in [0, 1] {
            world.crash(node);
            world.start(node);
        }
        world.start(2);
        world.run(ms(5000));
        assert_eq!(world.get(0, "{a}deleted"), Ok(None));
        assert!(!world.snapshot(0).keys().any(|name| name.starts_with(b"\xFFn")));
        world.get(0, "{a}fresh")
    };
    for errors_ms in [[SLIGHT_ERROR_MS, 0], [0, -86_400_000]] {
        assert_eq!(run(None, errors_ms), Ok(text("value")));

        // In the order, a write is not stamped below the fence after so slight an error.
        if errors_ms[0] == 0 {
            assert_eq!(run(Some(Fault::ForgetsFresh), errors_ms), Ok(None));
        }
    }
}

#[test]
fn a_batch_that_a_snapshot_has_not_written_yet_revives_no_deleted_key() {
    let key = "{a}deleted";
    let mut world = World::cluster(1, config(None), 3, 0);
    world.set(3, "{a}first", "value").unwrap();
    world.run(ms(100));

    // The answer comes before the owners have committed the record.
    world.set(3, key, "value").unwrap();
    let has = |content: &Content| content.keys().any(|name| name.ends_with(key.as_bytes()));
    let earlier = world.snapshot(0);
    assert!(!has(&earlier));
    assert!(earlier.values().any(|note| note.windows(key.len()).any(|it| it == key.as_bytes())));

    // The next batch shows the first owner that its own was decided.
    world.set(3, "{a}later", "value").unwrap();
    world.run(ms(100));
    let later = world.snapshot(1);
    collect(&mut world, key);

    (0..3).for_each(|node| world.crash(node));
    world.roll_back(0, earlier);
    world.roll_back(1, later);
    world.run(ms(1500));
    world.start(2);
    world.run(ms(5000));
    assert_eq!(world.get(3, key), Ok(None));
    assert_eq!(world.get(3, "{a}later"), Ok(text("value")));
}

#[test]
fn a_write_after_a_restore_wins_over_an_earlier_one_through_a_clock_that_was_ahead() {
    for (writer, has_just_started) in [(2, false), (3, false), (2, true), (3, true)] {
        let mut world = cluster(None, 3);
        world.set(3, "{a}other", "value").unwrap();
        world.run(ms(1500));
        let snapshots = [0, 1].map(|node| (node, world.snapshot(node)));
        world.machines[writer].clock_error_ms = 86_400_000;
        if has_just_started {
            world.crash(writer);
            world.start(writer);
            world.run(ms(200));
        }
        world.set(writer, "{a}kept", "earlier").unwrap();
        world.run(ms(100));
        world.machines[writer].clock_error_ms = 0;
        world.crash(2);
        snapshots.into_iter().for_each(|(node, it)| world.roll_back(node, it));
        world.run(ms(1000));
        world.set(0, "{a}kept", "later").unwrap();
        world.start(2);
        world.run(ms(3000));
        (0..4).for_each(|node| assert_eq!(world.get(node, "{a}kept"), Ok(text("later"))));
    }
}

#[test]
fn a_note_from_before_a_delete_keeps_nothing_although_the_fence_is_ahead_or_the_start_behind() {
    for [error_at_start_ms, later_error_ms] in [[0, 0], [-86_400_000, 0], [-86_400_000; 2]] {
        let mut world = cluster(None, 3);
        let first = world.snapshot(1);
        world.crash(1);
        world.crash(2);
        world.start(2);
        world.machines[3].clock_error_ms = SLIGHT_ERROR_MS;
        world.run(ms(1000));
        world.set(3, "{a}noted", "value").unwrap();
        world.run(ms(100));
        let snapshot = world.snapshot(2);
        assert!(snapshot.keys().any(|name| name.starts_with(b"\xFFn")));
        world.start(1);
        world.run(ms(2000));
        collect(&mut world, "{a}noted");
        world.roll_back(1, first);
        world.machines[2].clock_error_ms = error_at_start_ms;
        world.roll_back(2, snapshot);
        world.machines[2].clock_error_ms = later_error_ms;
        world.run(ms(5000));
        assert_eq!(world.get(3, "{a}noted"), Ok(None));
    }
}

#[test]
fn reads_see_the_latest_snapshot_as_soon_as_its_owner_returns() {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    let snapshots = [0, 1].map(|node| (node, world.snapshot(node)));
    let keys = Vec::from_iter((0..20).map(|number| format!("key{number}")));
    for key in &keys {
        world.set(3, key, "value").unwrap();
    }
    world.run(ms(100));
    world.crash(2);
    snapshots.into_iter().for_each(|(node, it)| world.roll_back(node, it));
    world.run(ms(5000));
    world.start(2);
    world.run(ms(6));
    keys.iter().rev().for_each(|key| assert_eq!(world.get(0, key), Ok(text("value"))));
    assert!(world.run_until(ms(1000), |world| world.store(1).report().keys == 20));
}

#[test]
fn after_a_rollback_and_a_lost_host_a_forced_change_finishes() {
    let run = |fault| {
        let mut world = cluster(fault, 3);
        let snapshot = world.snapshot(2);
        collect(&mut world, "{a}deleted");
        world.crash(1);
        world.roll_back(2, snapshot);
        world.run(ms(15_000));
        let owners = vec!["n1".to_owned()];
        assert!(world.troubles.contains(&Trouble::Waiting { partitions: 1, owners }));
        assert!(world.get(3, "{a}kept").is_err() && world.store(2).report().keys == 2);
        world.force();
        world.run(ms(5000));
        (world.get(3, "{a}kept").ok(), world.get(3, "{a}deleted").ok())
    };
    assert_eq!(run(None), (Some(text("value")), Some(None)));
    assert_eq!(run(Some(Fault::CountsLackingAsWhole)), (None, None));
}

#[test]
fn a_damaged_member_counts_in_no_quorum_and_keeps_its_files_until_it_has_copied() {
    let mut world = cluster(None, 3);
    let earlier = world.snapshot(2);
    collect(&mut world, "{a}deleted");
    world.crash(1);
    salvage(&mut world, 2, earlier);
    world.run(ms(5000));
    assert!(matches!(world.troubles[..], [Trouble::FileDamaged { .. }]));
    assert!(world.get(3, "{a}kept").is_err() && world.set(3, "other", "value").is_err());
    let is_under_repair =
        |world: &World| world.snapshot(2).contains_key(&notes::DAMAGE_UNDER_REPAIR[..]);
    assert!(is_under_repair(&world));
    world.start(1);
    assert!(world.run_until(ms(5000), |world| !is_under_repair(world)));
    world.crash(0);
    assert_eq!(world.get(2, "{a}kept"), Ok(text("value")));
    assert_eq!(world.store(2).record(b"{a}deleted").unwrap(), None);
}

#[test]
fn two_damaged_members_wait_for_the_command_that_merges_what_is_readable() {
    let waits = |fault| {
        let mut world = cluster(fault, 3);
        world.crash(0);
        let before = world.snapshot(1);
        world.set(3, "{a}last", "value").unwrap();
        let after = world.snapshot(2);
        world.crash(3);
        salvage(&mut world, 1, before);
        salvage(&mut world, 2, after);
        [0, 3].into_iter().for_each(|node| world.start(node));
        world.run(ms(5000));
        let waits = world.get(3, "{a}kept").is_err();
        assert_eq!(world.force(), waits);
        world.run(ms(5000));
        assert_eq!((world.ring().step(), world.get(0, "{a}last")), (None, Ok(text("value"))));
        let is_kept = world.snapshot(2).contains_key(&notes::DAMAGE_UNDER_REPAIR[..]);
        assert_eq!(is_kept, waits, "only a forced repair keeps the damaged files");
        let alarms = world.troubles.iter().any(|it| matches!(it, Trouble::DeletesLost { .. }));
        waits && alarms
    };
    assert_eq!([None, Some(Fault::TrustsDamaged)].map(waits), [true, false]);
}

#[test]
fn a_forced_change_takes_what_a_damaged_member_can_read_although_it_leaves() {
    let mut world = cluster(None, 5);
    let mut readable = [0, 1, 2].map(|node| world.snapshot(node));
    world.set(5, "{a}last", "value").unwrap();
    world.run(ms(20));
    readable[2] = world.snapshot(2);
    (0..3).for_each(|node| world.crash(node));
    readable.into_iter().enumerate().for_each(|(node, it)| salvage(&mut world, node, it));
    world.run(ms(5000));
    // So the two that leave take longer for their reviews than the one that stays.
    world.network.detours.insert((2, 1), ms(100));
    let (ring, layout) = (world.ring(), world.layout(&[0, 3, 4], 3));
    let damaged = ring.members().map(|member| member.id).collect();
    world.decide(ring.changed_to(layout, damaged).unwrap().into());
    assert!(world.run_until(ms(60_000), |world| world.ring().step() != Some(Step::Copying)));
    for node in [0, 3, 4] {
        assert!(world.store(node).record(b"{a}last").unwrap().is_some(), "node {node} lacks it");
    }
}

#[test]
fn hosts_that_are_rolled_back_to_before_a_move_move_their_keys_again() {
    let mut world = cluster(None, 6);
    let snapshots = Vec::from_iter((0..6).map(|node| world.snapshot(node)));
    world.change_to(&[3, 4, 5], 3);
    assert!(world.run_until(ms(20_000), |world| world.ring().change.is_none()));
    collect(&mut world, "{a}deleted");
    snapshots.into_iter().enumerate().rev().for_each(|(node, it)| world.roll_back(node, it));
    world.run(ms(10_000));
    assert_eq!(world.get(6, "{a}kept"), Ok(text("value")));
}

#[test]
fn a_repair_waits_for_a_new_owner_that_has_the_last_copy() {
    let mut world = cluster(None, 4);
    let snapshots = [0, 1, 2].map(|node| world.snapshot(node));
    world.change_to(&[0, 1, 3], 3);
    world.run(ms(20));
    world.set(4, "{a}late", "value").unwrap();
    world.run(ms(10));
    world.crash(3);
    snapshots.into_iter().enumerate().for_each(|(node, it)| salvage(&mut world, node, it));
    world.run(ms(1000));
    let ring = world.ring();
    assert_eq!(ring.step(), Some(Step::Copying));
    world.decide(
        ring.abandoning(ring.read_layout().members().iter().map(|it| it.id).collect()).into(),
    );
    world.run(ms(3000));
    assert!(world.get(4, "{a}late").is_err());
    let Ok(Reply::Survey(survey)) = world.command(4, Command::Survey) else { panic!("no survey") };
    assert_eq!(Vec::from_iter(survey.impasse().silent.iter().map(|it| world.node_of(it))), [3]);
    world.start(3);
    world.run(ms(3000));
    assert_eq!(world.get(4, "{a}late"), Ok(text("value")));
}

#[test]
fn random_restores_keep_every_last_copy_and_every_known_delete() {
    let seeds = tidings_sweep::seeds(sized(4, 30, 5000));
    let is_traced = seeds.end - seeds.start == 1;
    let flaws =
        Vec::from_iter(seeds.filter_map(|seed| Some((seed, restore(seed, None, is_traced)?))));
    assert_eq!(flaws, []);
    for fault in [Fault::DiscardsFirst, Fault::KeepsOutdated] {
        assert!((0..30).any(|seed| restore(seed, Some(fault), false).is_some()), "{fault:?}");
    }
}

/// Three members, which all have two keys of one partition.
fn cluster(fault: Option<Fault>, disks: usize) -> World {
    let mut world = World::cluster(1, config(fault), 3, disks - 3);
    for key in ["{a}kept", "{a}deleted"] {
        world.set(0, key, "value").unwrap();
    }
    world.run(ms(100));
    world
}

/// The owners are 0, 1 and 3. Node 0 has gone back to before the delete, and node 1 to a time after
/// the collection at which it was no owner. Node 3 has joined after the collection, and is down.
fn with_the_last_proof_at_a_new_owner() -> World {
    let move_to = |world: &mut World, owners: &[usize]| {
        world.change_to(owners, 3);
        assert!(world.run_until(ms(20_000), |world| world.ring().change.is_none()));
        world.run(ms(100));
    };

    let mut world = cluster(None, 4);
    let before_the_delete = world.snapshot(0);
    collect(&mut world, "{a}deleted");

    move_to(&mut world, &[0, 2, 3]);
    let emptied = world.snapshot(1);
    assert_eq!(world.store(1).record(b"{a}kept").unwrap(), None);

    move_to(&mut world, &[0, 1, 3]);
    (0..4).for_each(|node| world.crash(node));
    world.roll_back(0, before_the_delete);
    world.roll_back(1, emptied);
    world
}

/// Deletes a key, waits until its tombstone is gone, and lets the guest learn the fence.
fn collect(world: &mut World, key: &str) {
    let (guest, owners) = (world.guest(), world.owners(key.as_bytes()));
    world.strict(guest, key, Operation::Delete).unwrap();
    let has = |world: &World, node| world.store(node).record(key.as_bytes()).unwrap().is_some();
    assert!(world.run_until(ms(10_000), |world| !owners.iter().any(|&node| has(world, node))));
    world.run(ms(100));
    assert_eq!(world.get(guest, key), Ok(None));
}

/// Runs until this disk's note about the partition of `key` has changed twice.
fn await_two_standings(world: &mut World, node: usize) {
    let [high, low] = Partition::of(b"key").slots().start.to_be_bytes();
    let disk = world.disk(node);
    let standing = || disk.content().get(&[0xFF, b'p', high, low][..]).cloned();

    let end = world.now + ms(10_000);
    for _ in 0..2 {
        let before = standing();
        while standing() == before {
            assert!(world.step(end), "the standing at n{node} stays the same");
        }
    }
}

/// Starts a machine with files from which only this content could be read.
fn salvage(world: &mut World, node: usize, mut readable: Content) {
    readable.insert(notes::DAMAGE_FOUND.into(), bytes("a file is cut"));
    world.roll_back(node, readable);
}

/// What has happened to one key.
struct Life {
    key: String,
    /// Set from the start of its delete.
    is_deleted: bool,
    /// From when on every owner had the tombstone, or had removed it.
    deleted_everywhere: Option<Time>,
}

/// Returns what is wrong in the end.
fn restore(seed: u64, fault: Option<Fault>, is_traced: bool) -> Option<String> {
    let mut rng = Rng::from_u64(!seed);
    let members = [3, 3, 4, 5][rng.index(4)];
    let config = Config { assumes_restore: seed % 3 == 2, ..config(fault) };
    let mut world = World::cluster(seed, config, members, 0);
    world.is_traced = is_traced;
    // A step beyond the last means that the host is not rolled back.
    let common = rng.index(STEPS);
    let steps =
        Vec::from_iter((0..members).map(|_| [common, rng.index(STEPS), STEPS][rng.index(3)]));
    let mut snapshots = vec![None; members];
    let mut lives = Vec::new();
    for step in 0..STEPS {
        for node in (0..members).filter(|&node| steps[node] == step) {
            snapshots[node] = Some((world.now, world.snapshot(node)));
        }
        act(&mut world, &mut lives);
    }
    world.run(ms(2000));
    let moments =
        Vec::from_iter(snapshots.iter().map(|it| it.as_ref().map_or(Time::NEVER, |it| it.0)));
    (0..members).for_each(|node| world.crash(node));
    for (node, snapshot) in snapshots.into_iter().enumerate() {
        snapshot.into_iter().for_each(|(_, content)| *world.disk(node).content() = content);
    }
    let damaged = rng.chance(0.3).then(|| rng.index(members));
    damaged.into_iter().for_each(|node| world.disk(node).damage(&Content::new(), &mut rng));
    let on_disks =
        BTreeSet::from_iter((0..members).flat_map(|node| world.snapshot(node).into_keys()));
    let mut order = Vec::from_iter(0..members);
    rng.shuffle(&mut order);
    for node in order {
        world.start(node);
        world.run(ms([0, 30, 1500][rng.index(3)]));
        if let Some(life) = lives.get(rng.index(lives.len() + 1)) {
            // It may fail now, and only passes the fences on.
            let _ = world.get(members, &life.key);
        }
    }
    for _ in 0..3 {
        lives.iter().for_each(|life| drop(world.get(members, &life.key)));
        world.run(ms(3000));
        assert!(!world.force() || damaged.is_some(), "seed {seed} needs force without damage");
    }
    world.run(ms(3000));
    lives.iter().find_map(|Life { key, is_deleted, deleted_everywhere }| {
        let has_copy = on_disks.iter().any(|name| name.ends_with(key.as_bytes()));
        let knows = |&node: &usize| deleted_everywhere.is_some_and(|at| at <= moments[node]);
        let mut owners = world.owners(key.as_bytes()).into_iter();
        let is_known = owners.any(|node| knows(&node) && damaged != Some(node));
        match world.get(members, key) {
            Err(error) => Some(format!("{key}: {error}")),
            Ok(None) if has_copy && !is_deleted => Some(format!("{key} is lost")),
            Ok(Some(_)) if is_known => Some(format!("{key} has returned")),
            Ok(_) => None,
        }
    })
}

/// Writes a new key, which one member may miss, or deletes an earlier one.
fn act(world: &mut World, lives: &mut Vec<Life>) {
    let guest = world.guest();
    let chosen = world.rng.index(2 * lives.len() + 1);
    if let Some(life) = lives.get_mut(chosen).filter(|life| !life.is_deleted) {
        life.is_deleted = true;
        let done = world.strict(guest, &life.key, Operation::Delete);
        world.run(ms(50));
        life.deleted_everywhere = done.is_ok_and(|it| it.number == 1).then_some(world.now);
        world.trace(|| format!("{} is deleted", life.key));
    } else {
        let key = format!("{{{}}}key{:02}", world.rng.index(3), lives.len());
        if world.rng.chance(0.3) {
            world.network.cuts.insert((guest, world.rng.index(guest)));
        }
        world.set(guest, &key, "value").unwrap();
        world.network.cuts.clear();
        world.trace(|| format!("{key} is written"));
        lives.push(Life { key, is_deleted: false, deleted_everywhere: None });
    }
    let pause = ms([0, 5, 100, 900][world.rng.index(4)]);
    world.run(pause);
}

const STEPS: usize = 24;
/// A node would not stamp by a clock that is further off.
const SLIGHT_ERROR_MS: i64 = 4_900;
