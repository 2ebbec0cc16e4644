//! The narrow races of ordered commands. Each goes wrong without its rule.

use tidings_store::io::{Command, Level, Lifetime, Operation, Reply};
use tidings_store::record::Edit;
use tidings_store::transaction::Action;
use tidings_store::{Config, Fault};

use super::{COUNT, DELETE, GUEST, KEY, OTHER, cluster, first, guarded, needs, on_key, plain};
use crate::clients::{READ_ONE, SLOPPY};
use crate::world::{World, ms};
use crate::{bytes, text};

#[test]
fn a_transaction_runs_once_and_whole_whenever_its_leader_dies() {
    needs(&[Fault::NoFinish, Fault::NoReceipt], 20, |world, [a, ..]| {
        world.act(GUEST, COUNT).unwrap();
        let id = world.submit(GUEST, guarded(None, &[(KEY, COUNT), (OTHER, COUNT)]));
        let moment = world.upto(ms(12));
        world.run(moment);
        world.crash(a);
        first(world.wait_for(id)).unwrap().number == 2
            && [KEY, OTHER].map(|key| world.get(GUEST, key).unwrap()) == [text("2"), text("1")]
    });
}

#[test]
fn a_late_first_send_takes_no_lock_whose_client_was_refused() {
    needs(&[Fault::NoIdleReceipt], 1, |world, [a, b, _]| {
        assert!(world.acquires(GUEST, "first"));
        world.network.detours.insert((GUEST, a), ms(6000));
        assert!(!world.acquires(GUEST, "second"));
        world.act(b, DELETE).unwrap();
        world.run(ms(7000));
        world.get(b, KEY) == Ok(None)
    });
}

#[test]
fn a_send_that_arrives_after_its_receipt_has_gone_does_not_run() {
    needs(&[Fault::NoReceipt], 1, |world, [a, b, _]| {
        world.act(GUEST, Action::Get).unwrap();
        world.network.detours.insert((GUEST, a), ms(20_000));
        world.act(GUEST, COUNT).unwrap();
        world.run(ms(15_000));
        world.act(b, COUNT).unwrap();
        // With a right clock, the deadline of the command would stop it first.
        world.machines[a].clock_error_ms = -19_000;
        world.run(ms(10_000));
        world.get(b, KEY) == Ok(text("2"))
    });
}

#[test]
fn a_pending_batch_brings_no_deleted_key_back() {
    needs(&[Fault::NoBarrier], 1, |world, [a, b, _]| {
        assert!(world.acquires(b, "first"));
        world.request(b, KEY, Operation::Delete, READ_ONE).unwrap();
        world.run(ms(3000));
        world.crash(a);
        world.has_removed(b) && world.acquires(b, "second")
    });
}

#[test]
fn a_batch_from_a_snapshot_brings_no_deleted_key_back_after_blind_ballots() {
    needs(&[Fault::FinishesOutdated, Fault::FinishesAsFresh], 1, |world, [a, b, c]| {
        let without_key = world.snapshot(b);
        assert!(world.acquires(a, "first"));
        let with_batch = world.snapshot(a);
        world.act(a, DELETE).unwrap();
        assert!(world.run_until(ms(5000), |world| world.has_removed(c)));
        world.run(ms(100));
        world.crash(c);
        world.roll_back(a, with_batch);
        world.roll_back(b, without_key);
        assert_eq!(world.act(a, Action::Get).unwrap().number, 1);
        world.start(c);
        world.run(ms(5000));
        world.crash(a);
        world.acquires(b, "second")
    });
}

#[test]
fn a_write_that_all_snapshots_have_only_as_a_batch_survives_a_later_fence() {
    needs(&[], 3, |world, owners @ [a, _, c]| {
        assert!(world.acquires(a, "first"));
        let snapshots = owners.map(|owner| (owner, world.snapshot(owner)));
        world.act(a, DELETE).unwrap();
        assert!(world.run_until(ms(5000), |world| world.has_removed(c)));
        assert_eq!(world.get(GUEST, KEY), Ok(None));

        owners.into_iter().for_each(|owner| world.crash(owner));
        snapshots.into_iter().for_each(|(owner, snapshot)| world.roll_back(owner, snapshot));
        assert!(owners.iter().all(|&owner| world.has_removed(owner)), "a record was written");

        (0..20).all(|_| {
            let read = world.get(GUEST, KEY);
            world.run(ms(250));
            read != Ok(None)
        }) && world.get(GUEST, KEY) == Ok(text("first"))
    });
}

#[test]
fn a_batch_that_a_blind_ballot_finishes_leaves_no_conflict() {
    needs(&[], 10, |world, [a, b, c]| {
        [b, c].into_iter().for_each(|node| world.crash(node));
        world.start(b);
        world.run(ms(1000));
        assert!(world.acquires(a, "first"));
        world.submit(a, on_key(Action::Append(bytes("+"))));
        let moment = world.upto(ms(12));
        world.run(moment);
        world.crash(a);
        world.start(a);
        world.act(a, Action::Get).unwrap();
        world.start(c);
        world.run(ms(3000));
        world.conflicts().unwrap().is_empty()
    });
}

#[test]
fn a_blind_batch_that_is_written_again_takes_no_later_set_for_a_conflict() {
    needs(&[Fault::ShadowsReplaced], 1, |world, [a, b, c]| {
        [b, c].into_iter().for_each(|node| world.crash(node));
        world.start(b);
        world.run(ms(1000));
        assert!(world.acquires(a, "first"));
        world.start(c);
        world.run(ms(4000));
        assert!(world.shadowed().is_empty());
        world.network.cuts.insert((GUEST, b));
        world.request(GUEST, KEY, plain("second"), READ_ONE).unwrap();
        world.crash(a);
        world.act(b, Action::Get).unwrap();
        world.start(a);
        world.run(ms(3000));
        world.conflicts().unwrap().is_empty()
    });
}

#[test]
fn a_blind_batch_that_arrives_late_begins_no_shadow() {
    needs(&[], 1, |world, [a, b, c]| {
        [b, c].into_iter().for_each(|node| world.crash(node));
        world.start(b);
        world.run(ms(1000));
        world.network.detours.insert((a, c), ms(5000));
        assert!(world.acquires(a, "first"));

        world.reconnect();
        world.start(c);
        world.run(ms(4000));
        world.count_other(a);
        assert!(world.shadowed().is_empty());

        // Nobody could drop a new shadow now.
        world.crash(b);
        world.run(ms(2000));
        world.shadowed().is_empty()
    });
}

#[test]
fn a_delete_beats_an_earlier_sloppy_set_that_it_has_not_seen() {
    needs(&[Fault::DeletesOnlySeen], 1, |world, [a, _, c]| {
        [Operation::Delete, Operation::Expire(Lifetime::For { ms: 0 })].into_iter().all(|delete| {
            world.set(a, KEY, "first").unwrap();
            world.isolate(&[c]);
            world.request(c, KEY, plain("unseen"), SLOPPY).unwrap();
            assert_eq!(world.strict(a, KEY, delete).unwrap().number, 1);
            world.reconnect();
            world.run(ms(5000));
            world.get(c, KEY) == Ok(None)
        })
    });
}

#[test]
fn a_result_beats_a_tombstone_that_only_some_owners_have_removed() {
    needs(&[Fault::NoFloor], 1, |world, [a, _, c]| {
        world.set(a, KEY, "first").unwrap();
        world.act(a, DELETE).unwrap();
        let end = world.now + ms(5000);
        while !world.has_removed(a) && world.step(end) {}
        world.crash(c);
        world.run(ms(100));
        assert!(world.acquires(a, "second"));
        world.start(c);
        world.run(ms(3000));
        world.get(c, KEY) == Ok(text("second"))
    });
}

#[test]
fn what_a_command_has_seen_on_one_disk_outlasts_that_owner() {
    needs(&[Fault::NoWriteBack], 1, |world, [a, b, c]| {
        world.network.cuts.extend([(a, b), (a, c)]);
        world
            .request(a, KEY, plain("first"), Level { write: Some(1), ..Level::default() })
            .unwrap();
        world.reconnect();
        assert!(!world.acquires(a, "second"));
        world.crash(a);
        !world.acquires(b, "second")
    });
}

#[test]
fn a_concurrent_set_outside_the_order_is_seen_or_wins() {
    needs(&[Fault::StampsFromClock], 10, |world, [a, ..]| {
        world.set(GUEST, OTHER, "shows the clocks").unwrap();
        assert!(world.acquires(GUEST, "old"));
        world.network.detours.extend((0..3).map(|owner| ((GUEST, owner), ms(5))));
        let (key, operation) = (bytes(KEY).into(), plain("new"));
        world.submit(GUEST, Command::Key { key, operation, level: READ_ONE });
        let moment = world.upto(ms(8));
        world.run(moment);
        world.act(a, Action::Append(bytes("+"))).unwrap();
        world.run(ms(100));
        [text("new"), text("new+")].contains(&world.get(a, KEY).unwrap())
    });
}

#[test]
fn a_leader_that_was_rolled_back_waits_for_the_owner_that_remembers() {
    needs(&[Fault::VotesUnheard], 1, |world, [a, b, c]| {
        let snapshot = world.snapshot(a);
        world.network.cuts.insert((a, c));
        assert!(world.acquires(GUEST, "first"));
        world.reconnect();
        world.network.detours.extend([a, c].map(|to| ((b, to), ms(100))));
        world.roll_back(a, snapshot);
        !world.acquires(GUEST, "second")
    });
}

#[test]
fn receipts_move_with_their_partition() {
    needs(&[Fault::CopiesNoPledge], 1, |world, owners| {
        world.act(GUEST, COUNT).unwrap();
        let id = world.submit(GUEST, on_key(COUNT));
        world.network.cuts.extend(owners.map(|owner| (owner, GUEST)));
        world.machines[GUEST].paused_until = world.now + ms(5000);
        world.run(ms(100));
        world.change_to(&[3, 4, 5], 3);
        first(world.wait_for(id)).unwrap().number == 2
    });
}

#[test]
fn a_delete_that_meets_an_increment_leaves_no_counter_without_a_lifetime() {
    let flaws = |level| {
        let mut world = World::cluster(1, Config::default(), 3, 0);
        let count = || Operation::Edit(Edit::Add(1));
        let is_flawed = |_: &u32| {
            world.strict(0, KEY, Operation::Delete).unwrap();
            world.strict(0, KEY, count()).unwrap();
            world.strict(0, KEY, Operation::Expire(Lifetime::For { ms: 600_000 })).unwrap();
            let ids = [(0, Operation::Delete), (1, count())].map(|(node, it)| {
                world.submit(node, Command::Key { key: bytes(KEY).into(), operation: it, level })
            });
            let [Ok(_), Ok(Reply::Done(done))] = ids.map(|id| world.wait_for(id)) else {
                panic!("a command has failed")
            };
            ![(2, None), (1, text("1"))].contains(&(done.number, world.get(2, KEY).unwrap()))
        };
        (0..200).filter(is_flawed).count()
    };
    assert!(flaws(SLOPPY) > 0);
    assert_eq!(flaws(Level::default()), 0);
}

#[test]
fn ordered_edits_and_lifetimes_keep_a_sloppy_edit_that_they_have_not_seen() {
    let (mut world, [a, _, c]) = cluster(1, Config::default());
    let add = |step| Operation::Edit(Edit::Add(step));
    world.request(c, KEY, add(10), SLOPPY).unwrap();
    world.run(ms(100));
    world.isolate(&[c]);
    world.request(c, KEY, add(100), SLOPPY).unwrap();
    assert_eq!(world.act(a, COUNT).unwrap().number, 11);
    world.strict(a, KEY, Operation::Expire(Lifetime::For { ms: 600_000 })).unwrap();
    world.reconnect();
    world.run(ms(10_000));
    assert_eq!(world.act(a, COUNT).unwrap().number, 112);
}
