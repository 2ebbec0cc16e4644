//! Compares the table of keys with a plain map, over random histories.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings::NodeId;
use tidings::kv::{ChangedKeys, Dot, EntryView, Hlc};
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::policy::SERVICES;

use super::{Scope, Table};

const START_US: u64 = 1_800_000_000_000_000;

/// A write without a value is a delete or an expiry.
fn write(key: &str, value: Option<u8>, seq: u64, at_us: u64) -> EntryView {
    EntryView {
        key: key.as_bytes().into(),
        value: value.map(|value| [value / 2].into()),
        merged: None,
        timestamp: Hlc((at_us / 1000) << 16),
        dot: Dot { origin: NodeId::from_u128(1), seq },
        expires: None,
        lifetime_ms: 0,
        client_flags: value.map_or(0, |value| u64::from(value % 2)),
        applied_index: seq,
        created_index: seq,
    }
}

fn changed(entries: impl IntoIterator<Item = EntryView>) -> ChangedKeys {
    changed_in("kv", entries)
}

fn changed_in(keyspace: &str, entries: impl IntoIterator<Item = EntryView>) -> ChangedKeys {
    let named = |entry: EntryView| ((keyspace.into(), entry.key.clone()), Some(entry));
    ChangedKeys { entries: entries.into_iter().map(named).collect(), ..ChangedKeys::default() }
}

fn scope(key: &str, is_prefix: bool) -> Scope<'_> {
    Scope { keyspace: "kv", key: key.as_bytes(), is_prefix }
}

#[test]
fn an_index_rises_exactly_when_its_answer_changes() {
    let names = ["", "a", "a/", "a/1", "a/12", "a/2", "ab", "b/1"];
    let scopes: Vec<Scope<'_>> =
        names.iter().flat_map(|name| [scope(name, false), scope(name, true)]).collect();
    for seed in 0..20_u64 {
        let (dice, mut rolls) = (HashKey::for_cluster(&seed.to_string()), 0_u64);
        let mut below = |bound: usize| {
            rolls += 1;
            (dice.wide(0, &[&rolls.to_le_bytes()]) % bound as u128) as usize
        };
        let (mut table, mut now) = (Table::new(START_US), START_US);
        let mut model: BTreeMap<&str, EntryView> = BTreeMap::new();
        let mut before: Vec<_> = scopes.iter().map(|it| (table.index(*it), vec![])).collect();
        // Only some scopes have a waiting query.
        let mut waiting: Vec<_> =
            scopes.iter().map(|it| (below(2) == 0).then(|| table.follow(*it))).collect();
        for seq in 1..300 {
            // Clocks go back too, and writes come late or from the future.
            now = now + below(3000) as u64 - 500;
            let name = names[1 + below(names.len() - 1)];
            let value = (below(3) > 0).then(|| below(4) as u8);
            let entry = write(name, value, seq, now + 2000 - below(9000) as u64);
            let mut change = changed([entry.clone()]);
            model.remove(name);
            model.extend(value.map(|_| (name, entry)));
            match below(10) {
                // A new core has all keys, and no tombstones.
                0 => change = ChangedKeys { complete: true, ..changed(model.values().cloned()) },
                // A resync has removed the key.
                1 if value.is_none() => change.entries.values_mut().for_each(|it| *it = None),
                _ => {}
            }
            table.apply(change, now);
            for ((scope, before), waiting) in scopes.iter().zip(&mut before).zip(&mut waiting) {
                let within = |entry: &&EntryView| {
                    *entry.key == *scope.key || scope.is_prefix && entry.key.starts_with(scope.key)
                };
                let seen = |it: &EntryView| (it.key.clone(), it.value.clone(), it.client_flags);
                let expected: Vec<_> = model.values().filter(within).map(seen).collect();
                let read = table.read(*scope);
                let context = format!("seed {seed}, write {seq}, {scope:?}");
                assert!(read.entries.iter().map(|it| seen(it)).eq(expected.clone()), "{context}");
                let differs = expected != before.1;
                assert_eq!(read.index.cmp(&before.0), differs.cmp(&false), "{context}");
                if let Some(waiting) = waiting {
                    assert_eq!(waiting.has_changed().unwrap(), differs, "{context}");
                    assert_eq!(*waiting.borrow_and_update(), read.index, "{context}");
                }
                assert_eq!(table.computed_index(*scope), read.index, "{context}");
                *before = (read.index, expected);
            }
        }
    }
}

#[test]
fn forgotten_deletes_lower_no_index_and_raise_only_those_of_their_folder() {
    let mut table = Table::new(START_US);
    let mut seq = 0;
    let mut create_and_delete = |table: &mut Table, key: &str| {
        for value in [Some(0), None] {
            seq += 1;
            table.apply(changed([write(key, value, seq, START_US)]), START_US);
        }
    };
    create_and_delete(&mut table, "config/old");
    create_and_delete(&mut table, "jobs/0/state");
    let config = table.index(scope("config/", true));
    let job = table.index(scope("jobs/0/state", false));
    let waiting = table.follow(scope("jobs/none", true));
    for number in 1..18_000 {
        create_and_delete(&mut table, &format!("jobs/{number}/state"));
    }
    assert_eq!(table.index(scope("config/", true)), config);
    assert_eq!(table.index(scope("config/old", false)), config);
    assert_eq!(table.index(scope("other", true)), START_US + 1);
    assert!(table.index(scope("jobs/0/state", false)) >= job);
    assert!(table.index(scope("jobs/0/", true)) >= job);
    assert_eq!(table.index(scope("jobs/none", true)), *waiting.borrow());
    assert!(!waiting.has_changed().unwrap());
}

#[test]
fn agents_agree_on_an_index_only_if_they_have_the_same_writes() {
    let writes = [1, 2].map(|seq| write(&format!("k{seq}"), Some(0), seq, START_US + seq * 5000));
    for keyspace in ["kv", SERVICES] {
        let index = |writes: &[EntryView], delay_us: u64| {
            let mut table = Table::new(START_US - delay_us);
            for write in writes {
                table.apply(changed_in(keyspace, [write.clone()]), START_US + 10_000 + delay_us);
            }
            table.index(Scope { keyspace, ..scope("k", true) })
        };
        assert_eq!(index(&writes, 100), index(&writes, 7000), "{keyspace}");
        assert_ne!(index(&writes, 100), index(&writes[1..], 100), "{keyspace}");
    }
}

#[test]
fn agents_agree_on_the_index_of_a_key_whether_or_not_they_have_copied_the_services() {
    let (mut with, mut without) = (Table::new(START_US), Table::new(START_US));
    let now = START_US + 20_000;
    with.apply(changed_in(SERVICES, [write("web", Some(0), 1, START_US + 5000)]), now);
    for table in [&mut with, &mut without] {
        table.apply(changed([write("k", Some(0), 2, START_US + 10_000)]), now);
    }
    assert_eq!(with.index(scope("k", false)), without.index(scope("k", false)));
}

#[test]
fn readers_share_a_listing_until_a_write_within_it() {
    let mut table = Table::new(START_US);
    table.apply(changed([write("a/1", Some(0), 1, START_US)]), START_US);
    let first = table.read(scope("a/", true));
    table.apply(changed([write("b", Some(0), 2, START_US)]), START_US);
    (0..5000).for_each(|number| drop(table.read(scope(&number.to_string(), true))));
    assert!(Arc::ptr_eq(&first, &table.read(scope("a/", true))));
    assert!(table.topic_count() <= 1024);
    table.apply(changed([write("a/1", Some(0), 3, START_US)]), START_US);
    let second = table.read(scope("a/", true));
    assert_eq!((second.index, second.entries[0].dot.seq), (first.index, 3));
}
