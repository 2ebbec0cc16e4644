//! Turns a history into reads and writes of cells, so that one set of rules fits all kinds of value.
//!
//! A cell is a plain value, an element of a set, a field of a hash, or one increment of a counter. The
//! keys of counters begin with `count`, and each increment is another power of four. So a count shows
//! which increments it includes, and how often. A `Set` or a `Delete` writes all cells of its key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use tidings_store::Bytes;
use tidings_store::io::Operation;
use tidings_store::record::{Edit, Value, integer};

use crate::bytes;
use crate::history::{Call, History};

/// What a read has shown of one cell.
pub(super) struct Sight<'a> {
    pub(super) history: &'a History,
    pub(super) read: &'a Call,
    pub(super) cell: Bytes,
    pub(super) content: Option<Bytes>,
    /// All writes of the cell, and all calls for its key.
    pub(super) writes: Rc<[Write<'a>]>,
    pub(super) calls: Rc<[&'a Call]>,
}

pub(super) struct Write<'a> {
    pub(super) call: &'a Call,
    pub(super) content: Option<Bytes>,
}

pub(super) fn sights(history: &History) -> Vec<Sight<'_>> {
    let mut keys = BTreeMap::<&Bytes, Vec<&Call>>::new();
    history.calls.values().for_each(|call| keys.entry(&call.key).or_default().push(call));
    let mut sights = Vec::new();
    for calls in keys.into_values().map(Rc::<[_]>::from) {
        let written: Vec<_> = calls.iter().map(|&call| (call, written(call))).collect();
        let reads: Vec<_> = calls.iter().filter_map(|&call| Some((call, shown(call)?))).collect();
        let all = written.iter().chain(&reads).flat_map(|(_, cells)| cells.keys());
        for cell in BTreeSet::from_iter(all) {
            let writes = written.iter().filter_map(|&(call, ref cells)| {
                let content = cells.get(cell).cloned().or(replaces(call).then_some(None))?;
                Some(Write { call, content })
            });
            let writes: Rc<[_]> = writes.collect();
            sights.extend(reads.iter().map(|&(read, ref cells)| Sight {
                history,
                read,
                cell: cell.clone(),
                content: cells.get(cell).cloned().flatten(),
                writes: Rc::clone(&writes),
                calls: Rc::clone(&calls),
            }));
        }
    }
    sights
}

/// Whether the call starts a generation.
pub(super) fn replaces(call: &Call) -> bool {
    matches!(call.operation, Operation::Set { .. } | Operation::Delete)
}

type Cells = BTreeMap<Bytes, Option<Bytes>>;

fn written(call: &Call) -> Cells {
    match &call.operation {
        Operation::Set { value, .. } => cells_of(&call.key, value),
        Operation::Edit(Edit::Add(step)) => digits(*step),
        Operation::Edit(Edit::Insert(all)) => cells_of(&call.key, &Value::Set(all.clone())),
        Operation::Edit(Edit::SetFields(all)) => cells_of(&call.key, &Value::Hash(all.clone())),
        Operation::Edit(Edit::Remove(all) | Edit::RemoveFields(all)) => {
            all.iter().map(|name| (name.clone(), None)).collect()
        }
        Operation::Get | Operation::Select(_) | Operation::Delete | Operation::Expire(_) => {
            Cells::new()
        }
    }
}

/// `None` if the reply says nothing about the whole value.
fn shown(call: &Call) -> Option<Cells> {
    let (_, done) = call.done()?;
    match call.operation {
        Operation::Delete if call.is_lone_delete && done.number == 1 => None,
        _ if done.entry.as_ref().is_some_and(|it| it.excerpt.is_some()) => None,
        Operation::Edit(Edit::Add(_)) => Some(digits(done.number)),
        Operation::Get | Operation::Delete | Operation::Expire(_) => {
            Some(done.entry.as_ref().map(|it| cells_of(&call.key, &it.value)).unwrap_or_default())
        }
        _ => None,
    }
}

fn cells_of(key: &[u8], value: &Value) -> Cells {
    match value {
        Value::Bytes(count) if key.starts_with(b"count") => digits(integer(count).unwrap()),
        Value::Bytes(all) => [(bytes("value"), Some(all.clone()))].into(),
        Value::Set(all) => all.iter().map(|it| (it.clone(), Some(it.clone()))).collect(),
        Value::Sorted(_) => unreachable!("these clients write no sorted sets"),
        Value::Hash(all) => all.iter().map(|(name, it)| (name.clone(), Some(it.clone()))).collect(),
    }
}

fn digits(count: i64) -> Cells {
    let digits = (0..32).map(|place| (place, count >> (2 * place) & 3));
    let cell = |(place, digit)| (bytes(&format!("4^{place}")), Some(bytes(&format!("{digit}"))));
    digits.filter(|(_, digit)| *digit != 0).map(cell).collect()
}

impl fmt::Display for Sight<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let content = self.content.as_ref().map(|it| it.escape_ascii().to_string());
        write!(f, "{}\n    shows {} as {content:?}", self.read, self.cell.escape_ascii())?;
        for (write, later) in self.sources().map(|it| (it, self.overrider(it))) {
            write!(f, "\n    written by {}", write.call)?;
            later.iter().try_for_each(|it| write!(f, "\n      but then {}", it.call))?;
        }
        Ok(())
    }
}
