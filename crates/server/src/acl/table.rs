//! The rules of one policy, arranged for lookups. All tokens with that policy share them.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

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

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Levels(BTreeMap<Vec<u8>, Level>);

impl Tables {
    pub(super) fn of(rules: &[Rule]) -> Tables {
        let mut tables = BTreeMap::<Resource, Table>::new();
        for Rule { resource, name, is_prefix, level } in rules {
            let table = tables.entry(*resource).or_default();
            let levels = if *is_prefix { &mut table.prefixes } else { &mut table.exact };
            let known = levels.0.entry(name.clone().into_bytes()).or_insert(*level);
            *known = (*known).max(*level);
            let rule = [&[u8::from(*is_prefix), *level as u8], name.as_bytes()].concat();
            table.digest = blake3::keyed_hash(&table.digest, &rule).into();
        }
        Tables(tables)
    }

    pub(super) fn get(&self, resource: Resource) -> Option<&Table> {
        self.0.get(&resource)
    }
}

impl Levels {
    pub(super) fn get(&self, name: &[u8]) -> Option<Level> {
        self.0.get(name).copied()
    }

    /// The length and the level of the longest entry with which `name` begins.
    pub(super) fn longest(&self, mut name: &[u8]) -> Option<(usize, Level)> {
        loop {
            let (before, level) =
                self.0.range::<[u8], _>((Unbounded, Included(name))).next_back()?;
            let shared = before.iter().zip(name).take_while(|(a, b)| a == b).count();
            if shared == before.len() {
                return Some((shared, *level));
            }
            // Any longer prefix of the name would sort between the two.
            name = &name[..shared];
        }
    }

    /// The entries that begin with `prefix`.
    pub(super) fn below<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        let from = self.0.range::<[u8], _>((Included(prefix), Unbounded));
        from.map(|(name, _)| &name[..]).take_while(move |name| name.starts_with(prefix))
    }
}
