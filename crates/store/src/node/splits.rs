//! What this node remembers about split values, in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::Node;
use crate::key::Family;
use crate::record::{Record, Value};

#[derive(Default)]
pub(crate) struct Splits {
    /// The names of the records on which unordered edits have left work for `upkeep/tidy.rs`.
    pub(crate) untidy: BTreeSet<Bytes>,
    /// The expired values whose pieces wait for `upkeep/bury.rs`, and when their heads went.
    pub(crate) buried: BTreeMap<Family, Time>,
    /// The values that were read whole, the latest first. Each write changes the revision of the
    /// head, so one that is read again and again costs only that record.
    wholes: VecDeque<Whole>,
}

struct Whole {
    name: Bytes,
    revision: u128,
    value: Value,
    bytes: usize,
    until: Time,
}

impl Node {
    pub(crate) fn note_edited(&mut self, name: &Bytes, record: &Record) {
        if (record.backlog() >= BACKLOG || record.is_oversized(self.config.split_above))
            && self.splits.untidy.len() < UNTIDY_MAX
            && self.splits.untidy.insert(name.clone())
        {
            self.tasks.rouse();
        }
    }

    /// Notes an expired head that a later generation has replaced.
    pub(super) fn note_replaced(&mut self, name: &[u8], old: &Record, new: &Record) {
        if let Some(family) = old.family(name)
            && new.generation() >= old.newest()
            && old.has_expired(self.owners_wall_ms(family.head.partition()))
            && self.splits.buried.len() < BURIED_MAX
        {
            self.splits.buried.insert(family, self.now.mono);
        }
    }

    /// Those whose heads no read can have seen any more.
    pub(crate) fn buried_families(&self) -> Vec<Family> {
        let all = self.splits.buried.iter();
        let unread = all.filter(|(_, at)| self.now.mono.since(**at) >= self.config.timeout);
        unread.map(|(&family, _)| family).collect()
    }

    pub(crate) fn known_whole(&self, name: &Bytes, head: &Record) -> Option<Value> {
        let known = self.splits.wholes.iter().find(|it| it.name == *name)?;
        (known.revision == head.revision() && self.now.mono < known.until)
            .then(|| known.value.clone())
    }

    pub(crate) fn note_whole(&mut self, name: &Bytes, revision: u128, value: Value) {
        let (bytes, until) = (value.bytes() + value.parts() * PART_BYTES, self.now.mono + LIFE);
        let (wholes, mut total) = (&mut self.splits.wholes, bytes);
        wholes.retain(|it| {
            total += it.bytes;
            it.name != *name && total <= WHOLES_BYTES_MAX
        });
        wholes.truncate(WHOLES_MAX - 1);
        wholes.push_front(Whole { name: name.clone(), revision, value, bytes, until });
    }
}

/// A shorter backlog waits for the next batch, or for the regular upkeep.
const BACKLOG: usize = 32;
/// Further records wait for their next edit.
const UNTIDY_MAX: usize = 256;
/// The pieces of further values stay until all members are up.
const BURIED_MAX: usize = 65_536;
/// Beyond these, the oldest are forgotten.
const WHOLES_MAX: usize = 128;
const WHOLES_BYTES_MAX: usize = 16 << 20;
/// About the memory of an element besides its bytes.
const PART_BYTES: usize = 80;
/// After a rollback, repair can bring a piece without changing its head.
const LIFE: Duration = Duration::from_secs(10);
