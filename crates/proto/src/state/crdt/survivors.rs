//! The merge function of all mergeable values.
//!
//! A write survives a merge if both sides have it, or if one side has it and the other has never
//! seen it. If one side has seen a write and no longer has it, it was removed there (Almeida,
//! Shoker and Baquero 2018, "Delta state replicated data types", figure 3).

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::context::{Context, ShortDot};
use crate::base::operation::Kind;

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
    Events(BTreeMap<ShortDot, Arc<[u8]>>),
    /// Elements of a set or fields of a map, none of them empty.
    Named(BTreeMap<Arc<[u8]>, Survivors>),
}

impl Survivors {
    pub(super) fn nothing(kind: Kind) -> Survivors {
        match kind {
            Kind::Set | Kind::Map => Survivors::Named(BTreeMap::new()),
            _ => Survivors::no_events(),
        }
    }

    pub(super) fn no_events() -> Survivors {
        Survivors::Events(BTreeMap::new())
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
                events.retain(|&held, _| held == event);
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
            Survivors::Events(events) => events.keys().for_each(|&event| visit(event)),
            Survivors::Named(named) => named.values().for_each(|inner| inner.each_event(visit)),
        }
    }

    /// Merges `other`. `ours` and `theirs` are the events that the two sides have seen. Shapes can
    /// only differ if a writer is faulty; then the higher shape wins on both sides.
    pub(super) fn join(&mut self, ours: &dyn Seen, other: &Survivors, theirs: &dyn Seen) {
        match (&mut *self, other) {
            (Survivors::Events(mine), Survivors::Events(other)) => {
                mine.retain(|event, _| other.contains_key(event) || !theirs.has_seen(*event));
                for (event, bytes) in other.iter().filter(|(event, _)| !ours.has_seen(**event)) {
                    mine.insert(*event, Arc::clone(bytes));
                }
            }
            (Survivors::Named(mine), Survivors::Named(other)) => {
                mine.retain(|name, inner| {
                    if !other.contains_key(name) {
                        inner.remove_seen(theirs);
                    }
                    !inner.is_empty()
                });
                for (name, inner) in other {
                    join_named(mine, ours, name, inner, theirs);
                }
            }
            (Survivors::Events(_), Survivors::Named(_)) => {
                let mut kept = other.clone();
                kept.remove_seen(ours);
                *self = kept;
            }
            (Survivors::Named(_), Survivors::Events(_)) => self.remove_seen(theirs),
        }
    }

    /// Removes every event that was seen.
    pub(super) fn remove_seen(&mut self, seen: &dyn Seen) {
        match self {
            Survivors::Events(events) => events.retain(|event, _| !seen.has_seen(*event)),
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
            Survivors::Events(events) => events.retain(|&event, _| !is_removed(event, other)),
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

fn join_named(
    mine: &mut BTreeMap<Arc<[u8]>, Survivors>,
    ours: &dyn Seen,
    name: &Arc<[u8]>,
    other: &Survivors,
    theirs: &dyn Seen,
) {
    if let Some(inner) = mine.get_mut(name) {
        inner.join(ours, other, theirs);
        if inner.is_empty() {
            mine.remove(name);
        }
        return;
    }
    let mut fresh = other.clone();
    fresh.remove_seen(ours);
    if !fresh.is_empty() {
        mine.insert(Arc::clone(name), fresh);
    }
}
