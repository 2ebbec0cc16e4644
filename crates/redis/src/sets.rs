//! Combines sets, one after the other.

use std::collections::BTreeSet;

use tidings_store::Bytes;
use tidings_store::io::Entry;

use super::arguments::{counted_keys, integer, keyword};
use super::errors::{Outcome, SYNTAX, plain};
use super::shape::members;
use super::table::Combination;

/// About what an element takes in memory besides its bytes.
const ELEMENT_BYTES: usize = 48;

pub(super) struct Combined {
    pub(super) members: BTreeSet<Bytes>,
    how: Combination,
    is_first: bool,
    bytes: usize,
}

impl Combined {
    pub(super) fn new(how: Combination) -> Combined {
        Combined { members: BTreeSet::new(), how, is_first: true, bytes: 0 }
    }

    /// Returns the most bytes that the result has had.
    pub(super) fn add(&mut self, entry: Option<Entry>) -> Outcome<usize> {
        let next = members(entry.as_ref().map(|entry| &entry.value))?;
        if std::mem::take(&mut self.is_first) || self.how == Combination::Union {
            let added = next.iter().filter(|&member| self.members.insert(member.clone()));
            self.bytes += added.map(|member| member.len() + ELEMENT_BYTES).sum::<usize>();
        } else if self.how == Combination::Intersection {
            self.members.retain(|member| next.binary_search(member).is_ok());
        } else {
            next.iter().for_each(|member| _ = self.members.remove(member));
        }
        Ok(self.bytes)
    }
}

/// The keys, what combines them, and the limit.
pub(super) fn sintercard(arguments: &[Bytes]) -> Outcome<(&[Bytes], Combined, usize)> {
    let ((keys, options), mut limit) = (counted_keys(arguments)?, 0);
    for pair in options.chunks(2) {
        let [name, value] = pair else { return Err(SYNTAX) };
        keyword(name, &["limit"]).ok_or(SYNTAX)?;
        let given = integer(value).ok().and_then(|it| usize::try_from(it).ok());
        limit = given.ok_or(plain("LIMIT can't be negative"))?;
    }
    let limit = if limit == 0 { usize::MAX } else { limit };
    Ok((keys, Combined::new(Combination::Intersection), limit))
}
