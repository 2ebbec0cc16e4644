//! Sets and hashes that are split into pieces.

use std::collections::BTreeMap;
use std::ops::Range;

use tidings_store::io::{Command, Entry, Error, Level, Lifetime, Operation, Reply, notes};
use tidings_store::limits::COLLECTION_BYTES_MAX;
use tidings_store::record::{Edit, EditError, PIECES, Selection, Value};
use tidings_store::slot::Partition;
use tidings_store::transaction::{Action, Transaction, Verdict, Yield};
use tidings_store::{Bytes, Config, Fault};
use tidings_sweep::sized;

use crate::clients::{READ_ONE, SLOPPY};
use crate::scenario::config;
use crate::world::{World, ms};
use crate::{bytes, text};

const KEY: &str = "large";
const GUEST: usize = 3;
const STRICT: Level = Level { read: None, write: None, is_sloppy: false };

type Fields = BTreeMap<Bytes, Bytes>;

fn name(number: usize) -> Bytes {
    bytes(&format!("field:{number:06}"))
}

fn fields(numbers: Range<usize>, value: &str) -> Vec<(Bytes, Bytes)> {
    numbers.map(|number| (name(number), bytes(value))).collect()
}

fn assign(numbers: Range<usize>, value: &str) -> Edit {
    Edit::SetFields(fields(numbers, value))
}

fn remove(numbers: Range<usize>) -> Edit {
    Edit::RemoveFields(numbers.map(name).collect())
}

/// It splits above 20 fields, and the key has so many. It also returns the owners.
fn small_world(seed: u64, fault: Option<Fault>, count: usize) -> (World, [usize; 3]) {
    let mut world = World::cluster(seed, Config { split_above: 20, ..config(fault) }, 3, 0);
    world.edit(GUEST, STRICT, assign(0..count, "old")).unwrap();
    world.run(ms(100));
    let owners = world.owners(KEY.as_bytes()).try_into().unwrap();
    (world, owners)
}

impl World {
    fn edit(&mut self, node: usize, level: Level, edit: Edit) -> Result<i64, Error> {
        Ok(self.request(node, KEY, Operation::Edit(edit), level)?.number)
    }

    fn select(&mut self, node: usize, level: Level, selection: Selection) -> Option<Entry> {
        self.request(node, KEY, Operation::Select(selection), level).unwrap().entry
    }

    fn length(&mut self, node: usize, level: Level) -> usize {
        let entry = self.select(node, level, Selection::Count);
        entry.map_or(0, |it| it.excerpt.map_or(it.value.parts(), |it| it.count))
    }

    /// Page by page. No field may come twice, and the count has to agree.
    fn hash(&mut self, node: usize, level: Level) -> Fields {
        let (mut all, mut from, count) = (Fields::new(), 0, self.length(node, level));
        while from < PIECES {
            let page = self.select(node, level, Selection::Page { from, count: count / 3 });
            let Some(Entry { value: Value::Hash(some), excerpt, .. }) = page else { break };
            assert!(some.into_iter().all(|(name, value)| all.insert(name, value).is_none()));
            from = excerpt.map_or(PIECES, |it| it.next);
        }
        assert_eq!(all.len(), count);
        all
    }

    fn steps(&mut self, actions: Vec<Action>) -> Result<Vec<Yield>, Error> {
        let steps = actions.into_iter().map(|it| (bytes(KEY).into(), it)).collect();
        let command = Command::Transact(Transaction { steps, ..Transaction::default() }.into());
        let Reply::Transacted(done) = self.command(GUEST, command)? else { panic!("no verdict") };
        let Verdict::Ran(results) = done.verdict else { panic!("it has no guards") };
        Ok(results.into_iter().collect::<Result<_, _>>()?)
    }

    fn is_split(&self, node: usize) -> bool {
        self.store(node).record(KEY.as_bytes()).unwrap().is_some_and(|it| it.is_split())
    }

    /// The bytes that some changes and reads of single fields send and commit.
    fn cost(&mut self) -> u64 {
        self.run(ms(100));
        let before = self.bytes_sent + self.bytes_committed;
        for number in 0..20 {
            assert_eq!(self.edit(GUEST, STRICT, assign(number..number + 1, VALUE)), Ok(0));
            assert!(self.select(GUEST, STRICT, Selection::Names(vec![name(number)])).is_some());
        }
        self.bytes_sent + self.bytes_committed - before
    }
}

const VALUE: &str = "sixteen bytes...";

#[test]
#[ignore = "costly"]
fn a_change_among_a_hundred_thousand_fields_costs_no_more_than_among_a_hundred() {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    world.edit(GUEST, STRICT, assign(0..100, VALUE)).unwrap();
    let small = world.cost();
    for first in (0..100_000).step_by(12_500) {
        world.edit(GUEST, STRICT, assign(first..first + 12_500, VALUE)).unwrap();
    }
    let large = world.cost();
    assert!(large < small, "{large} bytes against {small}");
    // This reaches nearly all pieces, so it is divided unless it has to be atomic.
    let wide = remove(90_000..110_000);
    assert_eq!(world.steps(vec![Action::Edit(wide.clone())]), Err(EditError::TooWide.into()));
    assert_eq!(world.edit(GUEST, STRICT, wide), Ok(10_000));
    assert!(world.hash(GUEST, STRICT) == Fields::from_iter(fields(0..90_000, VALUE)));
}

#[test]
fn bulk_loads_take_turns_in_short_batches_but_a_transaction_stays_whole() {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    let value = "x".repeat(300);
    for first in [0, 1000] {
        world.edit(GUEST, STRICT, assign(first..first + 1000, &value)).unwrap();
    }
    world.run(ms(100));
    world.tap = Some(Vec::new());
    for client in 0..12 {
        let first = 2000 + 400 * client;
        let operation = Operation::Edit(assign(first..first + 400, "new"));
        world.submit(client % 4, Command::Key { key: bytes(KEY).into(), operation, level: STRICT });
    }
    world.run(ms(3000));
    let is_done = |it: &_| matches!(it, Ok(Reply::Done(done)) if done.number == 400);
    assert_eq!(world.replies.values().filter(|(_, it)| is_done(it)).count(), 12);
    assert!(world.tap.take().unwrap().iter().all(|(_, packet)| packet.len() < 512 << 10));
    assert_eq!(world.length(GUEST, STRICT), 6800);

    let before = world.count(|it| it.batches);
    assert_eq!(world.steps(vec![Action::Edit(remove(0..1000))]).unwrap()[0].number, 1000);
    assert_eq!(world.count(|it| it.batches), before + 1);
    assert_eq!(world.edit(GUEST, STRICT, assign(0..1000, &value)), Ok(1000));
    assert_eq!(world.edit(GUEST, STRICT, remove(0..1000)), Ok(1000));
    assert!(world.count(|it| it.batches) > before + 8);
}

#[test]
fn an_addition_beyond_the_limit_is_refused_at_every_level() {
    let (mut world, long) = (small_world(1, None, 0).0, "x".repeat(500_000));
    let count = COLLECTION_BYTES_MAX / long.len();
    for number in 0..count {
        assert_eq!(world.edit(GUEST, STRICT, assign(number..number + 1, &long)), Ok(1));
    }
    for level in [STRICT, SLOPPY] {
        assert_eq!(
            world.edit(GUEST, level, assign(999..1000, &long)),
            Err(EditError::TooLarge.into())
        );
    }
    assert_eq!(world.length(GUEST, STRICT), count);
}

#[test]
fn a_stored_record_that_is_too_large_is_split_by_its_next_change_and_keeps_its_deadline() {
    for level in [STRICT, SLOPPY] {
        let config = Config { split_above: usize::MAX, ..Config::default() };
        let mut world = World::cluster(1, config, 3, 0);
        world.edit(0, STRICT, assign(0..2000, "old")).unwrap();
        world.strict(0, KEY, Operation::Expire(Lifetime::For { ms: 60_000 })).unwrap();
        world.finish_commits();
        world.config = Config::default();
        for node in 0..3 {
            world.crash(node);
            world.start(node);
        }
        world.run(ms(2000));
        assert!(!world.is_split(0));
        assert_eq!(world.edit(1, level, remove(0..1)), Ok(1));
        assert!(world.run_until(ms(1000), |world| (0..3).all(|node| world.is_split(node))));
        assert!(world.hash(GUEST, level) == Fields::from_iter(fields(1..2000, "old")));
        world.run(ms(60_000));
        assert_eq!(world.get(GUEST, KEY), Ok(None));
    }
}

#[test]
fn one_client_gets_the_answers_of_a_plain_map_at_any_level() {
    for seed in 0..sized(1, 6, 6) {
        let (mut world, mut model) = (small_world(seed, None, 0).0, Fields::new());
        for step in 0..150 {
            let rng = &mut world.rng;
            let (node, level, first) =
                (rng.index(4), [STRICT, SLOPPY][rng.index(2)], rng.index(40));
            let numbers = if rng.chance(0.1) { 0..50 } else { first..first + 1 + rng.index(10) };
            let (before, value) = (model.len(), step.to_string());
            let edit = if rng.chance(0.5) {
                model.extend(fields(numbers.clone(), &value));
                assign(numbers, &value)
            } else {
                numbers.clone().for_each(|number| _ = model.remove(&name(number)));
                remove(numbers)
            };
            assert_eq!(world.edit(node, level, edit), Ok(model.len().abs_diff(before) as i64));
            let level = [STRICT, SLOPPY][world.rng.index(2)];
            assert_eq!(world.hash(GUEST, level), model, "seed {seed}, step {step}");
            let whole = (!model.is_empty()).then(|| Value::Hash(Vec::from_iter(model.clone())));
            assert_eq!(world.get(node, KEY).unwrap().is_some(), whole.is_some());
            assert_eq!(world.select(node, level, Selection::Whole).map(|it| it.value), whole);
        }
        assert!(world.count(|it| it.splits) > 0);
    }
}

#[test]
fn sloppy_edits_merge_whether_or_not_they_have_seen_the_split() {
    for count in [20, 21] {
        let (mut world, [a, _, c]) = small_world(1, None, count);
        assert_eq!(world.is_split(c), count > 20);
        world.isolate(&[c]);
        assert_eq!(world.edit(c, SLOPPY, remove(0..5)), Ok(5));
        assert_eq!(world.edit(c, SLOPPY, assign(5..7, "cut off")), Ok(0));
        assert_eq!(world.edit(c, SLOPPY, assign(60..62, "cut off")), Ok(2));
        assert_eq!(world.hash(c, READ_ONE).len(), count - 3);
        world.edit(a, STRICT, assign(20..60, "old")).unwrap();
        // Each of the two meets the opposite edit, and the insertion wins.
        world.edit(a, STRICT, assign(4..5, "again")).unwrap();
        world.edit(a, STRICT, remove(6..8)).unwrap();
        world.reconnect();
        world.run(ms(10_000));
        let expected = [
            fields(4..5, "again"),
            fields(5..7, "cut off"),
            fields(8..60, "old"),
            fields(60..62, "cut off"),
        ];
        assert_eq!(world.hash(GUEST, STRICT), Fields::from_iter(expected.concat()));
        let head = world.store(c).record(KEY.as_bytes()).unwrap().unwrap();
        assert!(head.value() == Some(Value::Hash(Vec::new())) && head.bytes().len() < 800);
    }
}

#[test]
fn pieces_are_no_keys_and_go_with_their_value() {
    let set = Operation::Set { value: text("plain").unwrap(), lifetime: Lifetime::For { ms: 500 } };
    for end in [
        Operation::Delete,
        Operation::Expire(Lifetime::For { ms: 1 }),
        set,
        Operation::Edit(remove(0..300)),
    ] {
        let (mut world, _) = small_world(1, None, 300);
        let from = Partition::of(KEY.as_bytes()).positions().start;
        let page = world.command(GUEST, Command::Scan { from, limit: 10, level: STRICT });
        assert!(
            matches!(page, Ok(Reply::Page(page)) if page.entries.len() == 1 && page.doubtful.is_empty())
        );
        assert_eq!(world.key_counts(GUEST)[0], 1);
        world.strict(GUEST, KEY, end).unwrap();
        world.run(ms(600));
        assert_eq!(world.edit(GUEST, STRICT, assign(0..30, "new")), Ok(30));
        world.run(ms(5000));
        assert_eq!(world.hash(GUEST, STRICT), Fields::from_iter(fields(0..30, "new")));
        world.strict(GUEST, KEY, Operation::Delete).unwrap();
        assert!(
            world.run_until(ms(20_000), |world| (0..3)
                .all(|it| world.store(it).report().bytes == 0))
        );
    }
}

#[test]
fn a_set_follows_an_emptied_hash_and_is_popped_to_its_end() {
    let (mut world, _) = small_world(1, None, 50);
    let all = Vec::from_iter((0..100).map(name));
    assert_eq!(
        world.edit(GUEST, STRICT, Edit::Insert(all.clone())),
        Err(EditError::WrongKind.into())
    );
    world
        .steps(vec![Action::Edit(remove(0..50)), Action::Edit(Edit::Insert(all.clone()))])
        .unwrap();
    assert_eq!(world.count(|it| it.splits), 2);
    let mut popped = Vec::new();
    for seed in 0..10 {
        let done = world.steps(vec![Action::Pop { count: 5, seed }; 2]).unwrap();
        popped.extend(done.into_iter().flat_map(|it| it.items));
    }
    popped.sort();
    assert_eq!((popped, world.get(GUEST, KEY)), (all, Ok(None)));
}

#[test]
fn only_a_write_changes_the_revision() {
    let (mut world, _) = small_world(1, None, 50);
    let watch = |world: &mut World| world.steps(vec![Action::Watch]).unwrap()[0].revision;
    let done = world.steps(vec![Action::Watch, Action::Edit(remove(0..1)), Action::Watch]).unwrap();
    assert!(done[0].revision != done[2].revision && done[2].revision == watch(&mut world));
    world.edit(GUEST, SLOPPY, remove(1..2)).unwrap();
    let waiting = watch(&mut world);
    world.run(ms(3000));
    assert!(waiting != done[2].revision && waiting == watch(&mut world));
}

#[test]
fn no_owner_has_a_head_before_a_majority_has_its_pieces() {
    let is_early = |fault| {
        let (mut world, _) = small_world(1, fault, 20);
        let operation = Operation::Edit(assign(20..30, "new"));
        world.submit(GUEST, Command::Key { key: bytes(KEY).into(), operation, level: STRICT });
        let end = world.now + ms(1000);
        while !(0..3).any(|node| world.is_split(node)) {
            assert!(world.step(end));
        }
        let records = |node| world.snapshot(node).keys().filter(|it| it[0] != 0xFF).count();
        (0..3).filter(|&node| records(node) > 20).count() < 2
    };
    assert_eq!([None, Some(Fault::HeadWithPieces)].map(is_early), [false, true]);
}

#[test]
fn both_sides_of_an_unnoticed_rollback_are_kept_and_a_lost_removal_is_a_conflict() {
    let (mut world, [a, b, c]) = small_world(1, None, 30);
    let snapshot = world.snapshot(a);
    world.crash(b);
    world.edit(a, STRICT, assign(29..40, "old")).unwrap();
    world.finish_commits();
    world.crash(c);
    world.roll_back(a, snapshot);
    world.start(b);
    world.run(ms(3000));
    assert_eq!(world.edit(a, STRICT, assign(40..50, "old")), Ok(10));
    assert_eq!(world.edit(a, STRICT, remove(29..30)), Ok(1));
    world.start(c);
    world.run(ms(10_000));
    assert_eq!(world.hash(GUEST, STRICT), Fields::from_iter(fields(0..50, "old")));
    let conflict = world.conflicts().unwrap().remove(KEY.as_bytes()).unwrap();
    let expected = Value::Hash([fields(0..29, "old"), fields(30..50, "old")].concat());
    assert_eq!(conflict.acknowledged.entry.unwrap().value, expected);
    world.edit(GUEST, STRICT, remove(29..30)).unwrap();
    assert!(world.run_until(ms(10_000), |world| world.shadowed().is_empty()));
}

#[test]
fn the_count_is_corrected_after_all_owners_have_lost_a_piece() {
    let (mut world, _) = small_world(1, None, 30);
    // Otherwise the pending batch would have the piece.
    world.edit(GUEST, STRICT, remove(0..1)).unwrap();
    world.run(ms(100));
    for node in 0..3 {
        let mut content = world.snapshot(node);
        content.retain(|_, record| !record.windows(12).any(|it| *it == *name(29)));
        // As after a salvage. With its stored sums, each owner would report damage and wait.
        content.remove(&notes::TOTALS[..]);
        world.crash(node);
        *world.disk(node).content() = content;
    }
    (0..3).for_each(|node| world.start(node));
    world.run(ms(10_000));
    assert_eq!(world.hash(GUEST, STRICT), Fields::from_iter(fields(1..29, "old")));
}
