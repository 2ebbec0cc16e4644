//! Rules, arranged for lookups. All tokens with the same policy share its tables.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

use super::rules::{Level, Resource, Rule};

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Tables(BTreeMap<Resource, Table>);

/// The rules for one resource.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) digest: [u8; 32],
    pub(super) exact: Levels,
    pub(super) prefixes: Levels,
}

/// Sorted, with each name once.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Levels(Vec<(Arc<[u8]>, Level)>);

/// The merged tables of tokens with many policies, by the digest of those.
#[derive(Default)]
pub(super) struct Merged(Mutex<HashMap<blake3::Hash, Arc<Tables>>>);

/// A lookup asks each policy, so all but this many are merged. The largest stay as they are, or
/// they would be copied for every token that has a small policy beside them.
const SEPARATE_MAX: usize = 8;
/// To merge more rules takes over a millisecond.
const QUICK_RULES_MAX: usize = 5000;

impl Tables {
    pub(super) fn of(rules: &[Rule]) -> Tables {
        let mut tables = BTreeMap::<Resource, Table>::new();
        for Rule { resource, name, is_prefix, level } in rules {
            let table = tables.entry(*resource).or_default();
            let levels = if *is_prefix { &mut table.prefixes } else { &mut table.exact };
            levels.0.push((name.as_bytes().into(), *level));

            let rule = [&[u8::from(*is_prefix), *level as u8], name.as_bytes()].concat();
            table.digest = blake3::keyed_hash(&table.digest, &rule).into();
        }
        Tables::sorted(tables)
    }

    pub(super) fn get(&self, resource: Resource) -> Option<&Table> {
        self.0.get(&resource)
    }

    fn rules(&self) -> usize {
        self.0.values().map(|table| table.exact.0.len() + table.prefixes.0.len()).sum()
    }

    fn merged(policies: &[Arc<Tables>]) -> Tables {
        let mut tables = BTreeMap::<Resource, Table>::new();
        for (resource, part) in policies.iter().flat_map(|policy| &policy.0) {
            let table = tables.entry(*resource).or_default();
            table.exact.0.extend_from_slice(&part.exact.0);
            table.prefixes.0.extend_from_slice(&part.prefixes.0);

            // No rule begins with this letter.
            let merging = [&b"m"[..], &part.digest].concat();
            table.digest = blake3::keyed_hash(&table.digest, &merging).into();
        }
        Tables::sorted(tables)
    }

    fn sorted(mut tables: BTreeMap<Resource, Table>) -> Tables {
        for table in tables.values_mut() {
            table.exact.sort();
            table.prefixes.sort();
        }
        Tables(tables)
    }
}

impl Merged {
    /// A few tables that have all the rules of these policies.
    pub(super) fn of(&self, mut policies: Vec<Arc<Tables>>) -> Vec<Arc<Tables>> {
        if policies.len() <= SEPARATE_MAX + 1 {
            return policies;
        }
        policies.sort_by_cached_key(|policy| Reverse(policy.rules()));
        let smaller = policies.split_off(SEPARATE_MAX);

        let mut hasher = blake3::Hasher::new();
        for (resource, table) in smaller.iter().flat_map(|policy| &policy.0) {
            hasher.update(&[*resource as u8]).update(&table.digest);
        }
        let digest = hasher.finalize();

        let known = self.0.lock().get(&digest).cloned();
        let merged = known.unwrap_or_else(|| Arc::new(Tables::merged(&smaller)));
        self.0.lock().insert(digest, Arc::clone(&merged));
        policies.push(merged);
        policies
    }

    pub(super) fn takes_long(policies: &[Arc<Tables>]) -> bool {
        policies.len() > SEPARATE_MAX + 1
            && policies.iter().map(|policy| policy.rules()).sum::<usize>() > QUICK_RULES_MAX
    }

    pub(super) fn forget_unused(&self) {
        self.0.lock().retain(|_, tables| Arc::strong_count(tables) > 1);
    }
}

impl Levels {
    pub(super) fn get(&self, name: &[u8]) -> Option<Level> {
        let place = self.0.binary_search_by(|(known, _)| known[..].cmp(name)).ok()?;
        Some(self.0[place].1)
    }

    /// The length and the level of the longest entry with which `name` begins.
    pub(super) fn longest(&self, mut name: &[u8]) -> Option<(usize, Level)> {
        loop {
            let end = self.0.partition_point(|(known, _)| known[..] <= *name);
            let (before, level) = self.0[..end].last()?;
            let shared = before.iter().zip(name).take_while(|(a, b)| a == b).count();
            if shared == before.len() {
                return Some((shared, *level));
            }
            // Any longer prefix of the name would sort between the two.
            name = &name[..shared];
        }
    }

    /// The entries that begin with `prefix`.
    pub(super) fn below(&self, prefix: &[u8]) -> &[(Arc<[u8]>, Level)] {
        let from = &self.0[self.0.partition_point(|(name, _)| name[..] < *prefix)..];
        &from[..from.partition_point(|(name, _)| name.starts_with(prefix))]
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|(name, _)| &name[..])
    }

    /// Of several rules for a name, the one with the winning level stays.
    fn sort(&mut self) {
        self.0.sort_by(|one, other| one.0.cmp(&other.0).then(other.1.cmp(&one.1)));
        self.0.dedup_by(|later, first| later.0 == first.0);
        self.0.shrink_to_fit();
    }
}
