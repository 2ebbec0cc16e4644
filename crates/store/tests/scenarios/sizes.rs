//! The limits, and a slot with very many keys.

use std::collections::BTreeSet;

use tidings_store::io::{Command, Error, Level, Lifetime, Operation, Overload, Page, Reply};
use tidings_store::limits::{
    KEY_BYTES_MAX, LIFETIME_MS_MAX, REQUESTS_MAX, STRING_BYTES_MAX, VALUE_BYTES_MAX,
};
use tidings_store::record::{Edit, EditError, Value};
use tidings_store::slot::{Partition, Position};
use tidings_store::{Bytes, Config};

use crate::bytes;
use crate::clients::SLOPPY;
use crate::world::{World, ms};

fn set(value: Value) -> Operation {
    Operation::Set { value, lifetime: Lifetime::Unlimited }
}

fn filler(length: usize) -> Bytes {
    vec![b'x'; length].into()
}

fn apply_to_all(world: &mut World, node: usize, keys: &[Bytes], operation: &Operation) {
    for batch in keys.chunks(1000) {
        let command = |key: &Bytes| Command::Key {
            key: key.clone().into(),
            operation: operation.clone(),
            level: Level::default(),
        };
        world.submit_all(node, batch.iter().map(command));
        world.run(ms(50));
        let replies = std::mem::take(&mut world.replies);
        assert_eq!(replies.values().filter(|(_, result)| result.is_ok()).count(), batch.len());
    }
}

#[test]
fn fifty_thousand_keys_of_one_slot_are_copied_scanned_repaired_and_collected() {
    let mut world = World::new(1, Config { hints: false, ..Config::default() }, 2);
    world.form(&[0], 2);
    let keys: Vec<_> = (0..50_000).map(|number| bytes(&format!("{{tag}}{number}"))).collect();
    apply_to_all(&mut world, 0, &keys, &set(Value::Bytes(bytes("old"))));
    world.change_to(&[0, 1], 2);
    assert!(world.run_until(ms(20_000), |world| world.ring().change.is_none()));
    assert_eq!(world.store(1).report().keys, 50_000);

    let (mut found, span) = (Vec::new(), Partition::of(b"tag").positions());
    let mut from: Position = span.start;
    while from < span.end {
        let page = world.command(0, Command::Scan { from, limit: 1000, level: Level::default() });
        let Ok(Reply::Page(Page { entries, next, .. })) = page else { panic!("{page:?}") };
        assert!(entries.len() <= 1010 && next > from);
        found.extend(entries.into_iter().map(|(key, _)| key.bytes));
        from = next;
    }
    assert!(found.len() == keys.len() && BTreeSet::from_iter(&found) == BTreeSet::from_iter(&keys));

    world.isolate(&[1]);
    for key in &keys[..20] {
        let (key, level) =
            (str::from_utf8(key).unwrap(), Level { write: Some(1), ..Level::default() });
        world.request(0, key, set(Value::Bytes(bytes("new"))), level).unwrap();
    }
    world.reconnect();
    let (pulled, sent) = (world.count(|it| it.records_pulled), world.bytes_sent);
    assert!(
        world.run_until(ms(60_000), |world| world.count(|it| it.records_pulled) == pulled + 20)
    );
    assert!(world.bytes_sent - sent < world.store(0).report().bytes / 10);

    apply_to_all(&mut world, 0, &keys[..2500], &Operation::Delete);
    assert!(world.run_until(ms(90_000), |world| world.count(|it| it.tombstones_removed) == 5000));
    assert_eq!(world.key_counts(2)[0], 47_500);
}

#[test]
fn what_is_at_a_limit_is_kept_and_what_is_beyond_it_is_refused() {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    let (key, half) = ("k".repeat(KEY_BYTES_MAX), VALUE_BYTES_MAX / 2);
    let values = |more: usize| {
        [
            Value::Bytes(filler(STRING_BYTES_MAX + more)),
            Value::Set(vec![filler(0), filler(VALUE_BYTES_MAX - 12 + more)]),
            Value::Hash(vec![(filler(0), filler(0)), (filler(half), filler(half - 12 + more))]),
        ]
    };
    for (fits, too_large) in values(0).into_iter().zip(values(1)) {
        world.strict(3, &key, set(fits.clone())).unwrap();
        assert!(matches!(world.strict(3, &key, set(too_large)), Err(Error::Invalid(_))));
        assert!(world.get(3, &key) == Ok(Some(fits)));
    }
    let lifetime = |ms| Operation::Expire(Lifetime::For { ms });
    assert_eq!(world.strict(3, &key, lifetime(LIFETIME_MS_MAX)).unwrap().number, 1);
    for refused in [
        world.strict(3, &key, lifetime(LIFETIME_MS_MAX + 1)),
        world.set(3, &format!("{key}k"), "value"),
        world.strict(3, "key", set(Value::Set(Vec::new()))),
        world.request(3, "key", Operation::Get, Level { read: Some(4), ..Level::default() }),
        world.request(3, "key", Operation::Delete, Level { write: Some(0), ..Level::default() }),
    ] {
        assert!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
    }
}

#[test]
fn a_sloppy_edit_beyond_a_limit_changes_nothing() {
    // In the order, the set would be split. `pieces` tests that limit.
    let mut world = World::cluster(1, Config::default(), 3, 0);
    let mut edit =
        |key, edit| world.request(3, key, Operation::Edit(edit), SLOPPY).map(|it| it.number);
    let (first, second) = (filler(VALUE_BYTES_MAX / 2), filler(VALUE_BYTES_MAX / 2 + 1));
    assert_eq!(edit("set", Edit::Insert(vec![first.clone()])), Ok(1));
    assert_eq!(edit("set", Edit::Insert(vec![second.clone()])), Err(EditError::TooLarge.into()));
    assert_eq!(edit("set", Edit::Add(1)), Err(EditError::WrongKind.into()));
    assert_eq!(edit("set", Edit::Remove(vec![second])), Ok(0));
    assert_eq!(edit("set", Edit::Remove(vec![first])), Ok(1));
    assert_eq!(edit("count", Edit::Add(i64::MAX)), Ok(i64::MAX));
    assert_eq!(edit("count", Edit::Add(1)), Err(EditError::Overflow.into()));
    assert_eq!(edit("count", Edit::Add(i64::MIN)), Ok(-1));
}

#[test]
fn requests_beyond_the_limit_are_refused_at_once() {
    let mut world = World::cluster(1, Config::default(), 3, 0);
    let get = |key| Command::Key { key, operation: Operation::Get, level: Level::default() };
    world.submit_all(3, (0..REQUESTS_MAX + 100).map(|it| get(bytes(&it.to_string()).into())));
    assert!((100..110).contains(&world.replies.len()));
    assert!(
        world.replies.values().all(|(_, result)| *result == Err(Error::Busy(Overload::Requests)))
    );
    world.run(ms(100));
    assert_eq!((world.replies.len(), world.get(3, "key")), (REQUESTS_MAX + 100, Ok(None)));
}
