//! The merge function of all mergeable values.
//!
//! A write survives a merge if both sides have it, or if one side has it and the other has never
//! seen it. If one side has seen a write and no longer has it, it was removed there (Almeida,
//! Shoker and Baquero 2018, "Delta state replicated data types", figure 3).

use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::iter::Peekable;
use std::sync::Arc;

use super::events::Events;
use crate::base::context::{Context, ShortDot};
use crate::base::operation::Kind;
use crate::state::memory::ALLOCATION_BYTES;

/// The events that one side of a merge has seen. If it has seen an event that it does not have, it
/// removed the event.
pub(super) trait Seen {
    fn has_seen(&self, event: ShortDot) -> bool;
}

impl Seen for Context {
    fn has_seen(&self, event: ShortDot) -> bool {
        self.covers(event)
    }
}

impl<F: Fn(ShortDot) -> bool> Seen for F {
    fn has_seen(&self, event: ShortDot) -> bool {
        self(event)
    }
}

/// The contents of a value, by the events that put them there.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Survivors {
    /// Bytes by event: siblings of a register, or the parts of a counter or bound by writer. They
    /// are empty for an enabled flag and an element of a set.
    Events(Events),
    /// Elements of a set or fields of a map, none of them empty.
    Named(BTreeMap<Arc<[u8]>, Survivors>),
}

impl Survivors {
    pub(super) fn memory_bytes(&self) -> usize {
        const EVENT_BYTES: usize = size_of::<(ShortDot, Arc<[u8]>)>() + ALLOCATION_BYTES;
        const PLACE_BYTES: usize = size_of::<(Arc<[u8]>, Survivors)>();

        match self {
            Survivors::Events(events) => {
                events.iter().map(|(_, bytes)| EVENT_BYTES + bytes.len()).sum()
            }
            Survivors::Named(named) => {
                // A node of the tree has eleven places, of which about half are in use.
                let places = (2 * named.len()).max(11);
                let contents = named
                    .iter()
                    .map(|(name, inner)| ALLOCATION_BYTES + name.len() + inner.memory_bytes());
                places * PLACE_BYTES + contents.sum::<usize>()
            }
        }
    }

    pub(super) fn nothing(kind: Kind) -> Survivors {
        match kind {
            Kind::Set | Kind::Map => Survivors::Named(BTreeMap::new()),
            _ => Survivors::no_events(),
        }
    }

    pub(super) fn no_events() -> Survivors {
        Survivors::Events(Events::default())
    }

    /// The contents under a name, or all contents without one.
    pub(super) fn part(&self, name: Option<&[u8]>) -> Survivors {
        match name {
            None => self.clone(),
            Some(name) => self.get(name).cloned().unwrap_or_else(Survivors::no_events),
        }
    }

    /// Puts these contents under a name, if there is one.
    pub(super) fn within(self, name: Option<Arc<[u8]>>) -> Survivors {
        match name {
            None => self,
            Some(_) if self.is_empty() => Survivors::Named(BTreeMap::new()),
            Some(name) => Survivors::Named(BTreeMap::from([(name, self)])),
        }
    }

    /// Only the contents of one event.
    pub(super) fn only(self, event: ShortDot) -> Survivors {
        match self {
            Survivors::Events(mut events) => {
                events.retain(|held| held == event);
                Survivors::Events(events)
            }
            Survivors::Named(named) => {
                let only = named.into_iter().map(|(name, inner)| (name, inner.only(event)));
                Survivors::Named(only.filter(|(_, inner)| !inner.is_empty()).collect())
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Survivors::Events(events) => events.is_empty(),
            Survivors::Named(named) => named.is_empty(),
        }
    }

    pub(super) fn events(&self) -> impl Iterator<Item = (&ShortDot, &Arc<[u8]>)> {
        let events = match self {
            Survivors::Events(events) => Some(events.iter()),
            Survivors::Named(_) => None,
        };
        events.into_iter().flatten()
    }

    pub(super) fn named(&self) -> impl Iterator<Item = (&Arc<[u8]>, &Survivors)> {
        let named = match self {
            Survivors::Named(named) => Some(named.iter()),
            Survivors::Events(_) => None,
        };
        named.into_iter().flatten()
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&Survivors> {
        match self {
            Survivors::Named(named) => named.get(name),
            Survivors::Events(_) => None,
        }
    }

    /// Visits all events at any depth.
    pub(super) fn each_event(&self, visit: &mut dyn FnMut(ShortDot)) {
        match self {
            Survivors::Events(events) => events.iter().for_each(|(&event, _)| visit(event)),
            Survivors::Named(named) => named.values().for_each(|inner| inner.each_event(visit)),
        }
    }

    /// Merges `other`. `ours` and `theirs` are the events that the two sides have seen. Shapes can
    /// only differ if a writer is faulty; then the higher shape wins on both sides.
    pub(super) fn join(&mut self, ours: &dyn Seen, other: &Survivors, theirs: &dyn Seen) {
        match (&mut *self, other) {
            (Survivors::Events(mine), Survivors::Events(other)) => {
                mine.retain(|event| other.contains(event) || !theirs.has_seen(event));
                for (event, bytes) in other.iter().filter(|(event, _)| !ours.has_seen(**event)) {
                    mine.insert(*event, Arc::clone(bytes));
                }
            }
            (Survivors::Named(mine), Survivors::Named(other)) => {
                join_named(mine, ours, other, theirs);
            }
            (Survivors::Events(_), Survivors::Named(_)) => {
                let mut kept = other.clone();
                kept.remove_seen(ours);
                *self = kept;
            }
            (Survivors::Named(_), Survivors::Events(_)) => self.remove_seen(theirs),
        }
    }

    /// Whether it has an event that `other` has removed, or differs from it in shape.
    pub(super) fn is_cut_by(&self, other: Option<&Survivors>, theirs: &Context) -> bool {
        match (self, other) {
            (Survivors::Events(mine), None) => mine.iter().any(|(&it, _)| theirs.covers(it)),
            (Survivors::Events(mine), Some(Survivors::Events(other))) => {
                mine.iter().any(|(&it, _)| !other.contains(it) && theirs.covers(it))
            }
            (Survivors::Named(mine), None) => mine.values().any(|it| it.is_cut_by(None, theirs)),
            (Survivors::Named(mine), Some(Survivors::Named(other))) => {
                let mut other = other.iter().peekable();
                mine.iter().any(|(name, inner)| {
                    inner.is_cut_by(advance_to(name, &mut other, drop), theirs)
                })
            }
            _ => true,
        }
    }

    /// Removes every event that was seen.
    pub(super) fn remove_seen(&mut self, seen: &dyn Seen) {
        match self {
            Survivors::Events(events) => events.retain(|event| !seen.has_seen(event)),
            Survivors::Named(named) => named.retain(|_, inner| {
                inner.remove_seen(seen);
                !inner.is_empty()
            }),
        }
    }

    /// Removes the events that `is_removed` chooses, given what `other` has in the same place.
    pub(super) fn remove_beside(
        &mut self,
        other: Option<&Survivors>,
        is_removed: &dyn Fn(ShortDot, Option<&Survivors>) -> bool,
    ) {
        match self {
            Survivors::Events(events) => events.retain(|event| !is_removed(event, other)),
            Survivors::Named(named) => named.retain(|name, inner| {
                inner.remove_beside(other.and_then(|other| other.get(name)), is_removed);
                !inner.is_empty()
            }),
        }
    }

    /// Adds an event with its bytes. Does nothing for named contents.
    pub(super) fn put_event(&mut self, event: ShortDot, bytes: &[u8]) {
        if let Survivors::Events(events) = self {
            events.insert(event, bytes.into());
        }
    }
}

/// Walks through both sides once, in the order of their names.
fn join_named(
    mine: &mut BTreeMap<Arc<[u8]>, Survivors>,
    ours: &dyn Seen,
    other: &BTreeMap<Arc<[u8]>, Survivors>,
    theirs: &dyn Seen,
) {
    let (mut other, mut only_theirs) = (other.iter().peekable(), Vec::new());
    mine.retain(|name, inner| {
        match advance_to(name, &mut other, |passed| only_theirs.push(passed)) {
            Some(same) => inner.join(ours, same, theirs),
            None => inner.remove_seen(theirs),
        }
        !inner.is_empty()
    });
    for (name, inner) in only_theirs.into_iter().chain(other) {
        let mut fresh = inner.clone();
        fresh.remove_seen(ours);
        if !fresh.is_empty() {
            mine.insert(Arc::clone(name), fresh);
        }
    }
}

/// Takes the entries up to a name. Returns the contents under it, and gives the others to `pass`.
fn advance_to<'a>(
    name: &[u8],
    entries: &mut Peekable<btree_map::Iter<'a, Arc<[u8]>, Survivors>>,
    mut pass: impl FnMut((&'a Arc<[u8]>, &'a Survivors)),
) -> Option<&'a Survivors> {
    loop {
        match entries.peek()?.0[..].cmp(name) {
            Ordering::Less => pass(entries.next()?),
            Ordering::Equal => return entries.next().map(|(_, inner)| inner),
            Ordering::Greater => return None,
        }
    }
}
