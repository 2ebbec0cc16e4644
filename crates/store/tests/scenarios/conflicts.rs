//! Owners that do not know of their restore acknowledge writes while the third is silent. Whatever that
//! one brings back, the writes are kept and reported.

use tidings_store::Fault;
use tidings_store::io::{Command, Level, Lifetime, Operation, Reply, Trouble};
use tidings_store::record::{Edit, Value};

use crate::clients::READ_ONE;
use crate::scenario::config;
use crate::world::{World, ms};
use crate::{bytes, text};

#[test]
fn a_write_that_loses_to_a_hidden_record_is_kept_and_reported() {
    for restored in [&[0][..], &[0, 1]] {
        for (fault, is_kept) in [(None, true), (Some(Fault::KeepsNoShadow), false)] {
            let mut world = hiding(fault, restored, DAY_MS, set("hidden"));
            world.set(0, "key", "later").unwrap();
            bring_back(&mut world);
            assert_eq!(world.get(0, "key"), Ok(text("hidden")));
            assert_eq!(conflict(&mut world), is_kept.then(|| [text("later"), text("hidden")]));
            assert_eq!(world.troubles.contains(&Trouble::Conflicts { keys: 1 }), is_kept);
        }
    }
}

#[test]
fn every_kind_of_write_is_kept_against_every_kind_of_hidden_one() {
    let hour = Operation::Expire(Lifetime::For { ms: 3_600_000 });
    let add = |step| Operation::Edit(Edit::Add(step));
    for (hidden, later, acknowledged, present) in [
        (set("7"), Operation::Delete, None, text("7")),
        (set("7"), add(1), text("2"), text("7")),
        (set("7"), hour.clone(), text("1"), text("7")),
        (Operation::Delete, set("5"), text("5"), None),
        (add(10), set("5"), text("5"), text("15")),
        (add(10), Operation::Delete, None, text("10")),
        (hour, set("5"), text("5"), text("5")),
    ] {
        let mut world = hiding(None, &[0, 1], DAY_MS, hidden);
        world.strict(world.guest(), "key", later).unwrap();
        bring_back(&mut world);
        assert_eq!(conflict(&mut world), Some([acknowledged, present]));
    }
}

#[test]
fn an_edit_that_a_hidden_one_undoes_is_kept_although_the_clocks_are_right_and_edits_go_on() {
    let names = |all: &[&str]| Vec::from_iter(all.iter().map(|it| bytes(it)));
    let pairs =
        |all: &[(&str, &str)]| Vec::from_iter(all.iter().map(|it| (bytes(it.0), bytes(it.1))));
    let insert = |all| Operation::Edit(Edit::Insert(names(all)));
    let assign = |all| Operation::Edit(Edit::SetFields(pairs(all)));
    let (elements, fields) = (|all| Value::Set(names(all)), |all| Value::Hash(pairs(all)));
    let remove = Operation::Edit(Edit::Remove(names(&["x"])));
    let unset = Operation::Edit(Edit::RemoveFields(names(&["f"])));
    let add = Operation::Edit(Edit::Add(1));
    let (more, other) = (insert(&["z"]), assign(&[("h", "2")]));
    for (hidden, later, afterwards, expected) in [
        (set("900"), insert(&["x"]), add.clone(), elements(&["x"])),
        (set("text"), add.clone(), Operation::Get, Value::Bytes(bytes("1"))),
        (assign(&[("f", "0")]), insert(&["x"]), other.clone(), elements(&["x"])),
        (insert(&["x", "y"]), remove, more, elements(&["y", "z"])),
        (
            assign(&[("f", "0"), ("g", "0")]),
            unset,
            other.clone(),
            fields(&[("g", "0"), ("h", "2")]),
        ),
    ] {
        let mut world = hiding_in("new", None, &[0, 1], 0, hidden);
        world.strict(0, "new", later).unwrap();
        world.start(KEEPER);
        world.run(ms(150));
        world.strict(KEEPER, "new", afterwards).unwrap();
        world.run(ms(10_000));
        let conflict = world.conflicts().unwrap().remove(&bytes("new")).unwrap();
        assert_eq!(conflict.acknowledged.entry.unwrap().value, expected);
    }
    // Either value of a field can win a merge.
    for [hidden, later] in [["1", "2"], ["2", "1"]] {
        let mut world = hiding_in(
            "new",
            None,
            &[0, 1],
            0,
            Operation::Edit(Edit::SetFields(pairs(&[("f", hidden)]))),
        );
        world.strict(0, "new", Operation::Edit(Edit::SetFields(pairs(&[("f", later)])))).unwrap();
        bring_back(&mut world);
        let conflict = world.conflicts().unwrap().remove(&bytes("new"));
        let kept =
            conflict.map_or(world.get(0, "new").unwrap(), |it| Some(it.acknowledged.entry?.value));
        assert_eq!(kept, Some(Value::Hash(pairs(&[("f", later)]))));
    }
    let mut world = hiding_in("new", None, &[0, 1], 0, assign(&[("f", "0")]));
    world.strict(0, "new", other).unwrap();
    bring_back(&mut world);
    assert_eq!(world.get(0, "new"), Ok(Some(fields(&[("f", "0"), ("h", "2")]))));
    assert!(world.shadowed().is_empty());
}

/// Its ballot and the blind one have the same counter, so chance decides which a new leader finishes.
#[test]
fn a_hidden_batch_that_a_new_leader_finishes_does_not_pass_for_a_later_write() {
    let edit = |edit: fn(Vec<_>) -> Edit, name| Operation::Edit(edit(vec![bytes(name)]));
    for seed in 1..=8 {
        let cluster = World::cluster(seed, config(None), 3, 3);
        let mut world = hide(cluster, "new", &[0, 1], 0, edit(Edit::Insert, "removed"));
        world.strict(0, "new", edit(Edit::Remove, "removed")).unwrap();

        world.start(KEEPER);
        world.run(ms(150));
        world.strict(KEEPER, "new", edit(Edit::Insert, "added")).unwrap();
        world.run(ms(10_000));

        let conflict = world.conflicts().unwrap().remove(&bytes("new"));
        let kept = conflict.and_then(|conflict| conflict.acknowledged.entry);
        let expected = Value::Set(vec![bytes("added")]);
        assert_eq!(kept.map(|entry| entry.value), Some(expected), "seed {seed}");
    }
}

#[test]
fn a_key_that_was_to_stay_loses_a_hidden_deadline() {
    let mut world = hiding(None, &[0, 1], 0, Operation::Expire(Lifetime::For { ms: 3_600_000 }));
    world.strict(0, "key", Operation::Expire(Lifetime::Unlimited)).unwrap();
    bring_back(&mut world);
    assert_eq!(world.strict(0, "key", Operation::Get).unwrap().entry.unwrap().deadline_ms, None);
}

#[test]
fn with_right_clocks_there_is_no_conflict_and_the_shadows_go() {
    let add = |step| Operation::Edit(Edit::Add(step));
    for (hidden, later, expected) in [
        (set("7"), set("5"), text("5")),
        (set("7"), add(1), text("8")),
        (add(10), add(1), text("12")),
        (add(10), Operation::Delete, None),
    ] {
        let mut world = hiding(None, &[0, 1], 0, hidden);
        world.strict(0, "key", later).unwrap();
        assert_eq!(world.shadowed().len(), 1);
        bring_back(&mut world);
        assert_eq!(world.get(0, "key"), Ok(expected));
        assert!(world.shadowed().is_empty());
        assert!(!world.troubles.iter().any(|it| matches!(it, Trouble::Conflicts { .. })));
    }
}

#[test]
fn a_delete_that_finds_nothing_still_ends_a_hidden_value() {
    for (fault, expected) in [(None, None), (Some(Fault::TrustsAbsence), text("hidden"))] {
        let mut world = World::cluster(1, config(fault), 3, 0);
        let snapshots = [0, 1].map(|node| world.snapshot(node));
        world.set(KEEPER, "key", "hidden").unwrap();
        world.run(ms(100));
        world.crash(KEEPER);
        snapshots.into_iter().zip(0..).for_each(|(it, node)| world.roll_back(node, it));
        world.run(ms(3000));
        assert_eq!(world.strict(0, "key", Operation::Delete).unwrap().number, 0);
        bring_back(&mut world);
        assert_eq!(world.get(0, "key"), Ok(expected));
    }
}

#[test]
fn a_conflict_outlasts_edits_restarts_and_the_replacement_of_all_owners() {
    let mut world = hiding(None, &[0, 1], DAY_MS, set("7"));
    world.set(0, "key", "5").unwrap();
    restart(&mut world, &[0, 1]);
    bring_back(&mut world);
    world.strict(0, "key", Operation::Edit(Edit::Add(1))).unwrap();
    world.crash(1);
    restart(&mut world, &[KEEPER]);
    world.strict(KEEPER, "key", Operation::Edit(Edit::Add(1))).unwrap();
    world.start(1);
    assert!(world.change_to(&[3, 4, 5], 3));
    assert!(world.run_until(ms(60_000), |it| it.ring().step().is_none()));
    (0..3).for_each(|node| world.crash(node));
    assert_eq!(conflict(&mut world), Some([text("5"), text("9")]));
}

#[test]
fn a_new_value_or_a_dismissal_ends_the_conflict_and_its_alarm() {
    for writes in [true, false] {
        let mut world = hiding(None, &[0, 1], DAY_MS, set("hidden"));
        world.set(0, "key", "later").unwrap();
        bring_back(&mut world);
        if writes {
            world.set(world.guest(), "key", "later").unwrap();
        } else {
            let dismiss = Command::Dismiss { key: bytes("key") };
            assert_eq!(world.command(KEEPER, dismiss), Ok(Reply::Dismissed));
        }
        world.run(ms(3000));
        world.troubles.clear();
        world.run(ms(30_000));
        assert_eq!((world.shadowed().len(), &world.troubles[..]), (0, &[][..]));
        assert_eq!(world.get(1, "key"), Ok(text(if writes { "later" } else { "hidden" })));
    }
}

#[test]
fn a_member_that_returns_after_its_removal_replaces_nothing_in_silence() {
    let mut world = hiding(None, &[0, 1], DAY_MS, set("hidden"));
    world.set(0, "key", "later").unwrap();
    assert!(world.change_to(&[0, 1, 3], 3));
    assert!(world.run_until(ms(60_000), |it| it.ring().step().is_none()));
    assert!(world.run_until(ms(10_000), |it| it.shadowed().is_empty()));
    bring_back(&mut world);
    assert_eq!(conflict(&mut world), Some([text("later"), text("hidden")]));
}

#[test]
fn later_writes_that_miss_one_shadow_are_no_conflict() {
    let mut world = hiding(None, &[0, 1], 0, set("hidden"));
    world.set(0, "key", "later").unwrap();
    world.crash(0);
    world.start(KEEPER);
    world.run(ms(3000));
    world.set(1, "key", "1").unwrap();
    world.strict(KEEPER, "key", Operation::Edit(Edit::Add(1))).unwrap();
    world.start(0);
    world.run(ms(5000));
    assert_eq!((world.get(0, "key"), world.shadowed().len()), (Ok(text("2")), 0));
}

#[test]
fn a_shadow_that_a_full_disk_cannot_drop_is_no_conflict() {
    let mut world = hiding(None, &[0, 1], 0, set("hidden"));
    world.set(0, "key", "later").unwrap();
    world.machines[0].is_full = true;
    bring_back(&mut world);
    world.set(1, "key", "last").unwrap();
    world.machines[0].is_full = false;
    restart(&mut world, &[0]);
    assert_eq!((conflict(&mut world), world.shadowed().len()), (None, 0));
}

#[test]
fn only_strict_writes_beside_a_restarted_and_a_silent_owner_get_a_shadow() {
    let mut world = World::cluster(1, config(None), 3, 0);
    world.crash(KEEPER);
    world.run(ms(3000));
    world.set(0, "whole", "1").unwrap();
    restart(&mut world, &[0]);
    let sloppy = Level { is_sloppy: true, ..Level::default() };
    world.request(0, "sloppy", set("1"), sloppy).unwrap();
    world.request(0, "one", set("1"), Level { write: Some(1), ..Level::default() }).unwrap();
    world.set(0, "blind", "1").unwrap();
    assert_eq!(Vec::from_iter(world.shadowed()), [bytes("blind")]);
}

/// The key has 1. Only [`KEEPER`] has the hidden write, and is down. The other owners have missed
/// the write, or have been restored.
fn hiding(fault: Option<Fault>, restored: &[usize], ahead_ms: i64, hidden: Operation) -> World {
    hiding_in("key", fault, restored, ahead_ms, hidden)
}

fn hiding_in(
    key: &str,
    fault: Option<Fault>,
    restored: &[usize],
    ahead_ms: i64,
    hidden: Operation,
) -> World {
    hide(World::cluster(1, config(fault), 3, 3), key, restored, ahead_ms, hidden)
}

fn hide(
    mut world: World,
    key: &str,
    restored: &[usize],
    ahead_ms: i64,
    hidden: Operation,
) -> World {
    world.set(0, "key", "1").unwrap();
    world.run(ms(100));
    let snapshots = Vec::from_iter(restored.iter().map(|&node| (node, world.snapshot(node))));
    world.machines.iter_mut().for_each(|it| it.clock_error_ms = ahead_ms);
    world.run(ms(5000));
    world.isolate(&[1]);
    world.run(ms(100));
    // An ordered command would not be stamped by the wrong clock.
    let level = if ahead_ms > 0 { READ_ONE } else { Level::default() };
    world.request(KEEPER, key, hidden, level).unwrap();
    world.finish_commits();
    world.crash(KEEPER);
    world.machines.iter_mut().for_each(|it| it.clock_error_ms = 0);
    snapshots.into_iter().for_each(|(node, it)| world.roll_back(node, it));
    world.reconnect();
    // By then, no node remembers the wrong time.
    world.run(ms(90_000));
    world
}

fn bring_back(world: &mut World) {
    world.start(KEEPER);
    world.run(ms(10_000));
}

fn restart(world: &mut World, nodes: &[usize]) {
    for &node in nodes {
        world.crash(node);
        world.start(node);
    }
    world.run(ms(3000));
}

/// The acknowledged and the present value of the key.
fn conflict(world: &mut World) -> Option<[Option<Value>; 2]> {
    let conflict = world.conflicts().unwrap().remove(&bytes("key"))?;
    Some([conflict.acknowledged, conflict.present].map(|it| Some(it.entry?.value)))
}

fn set(text: &str) -> Operation {
    Operation::Set { value: Value::Bytes(bytes(text)), lifetime: Lifetime::Unlimited }
}

const KEEPER: usize = 2;
const DAY_MS: i64 = 86_400_000;
