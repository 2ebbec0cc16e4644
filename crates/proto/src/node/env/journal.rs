//! The transactions that were sent to the disk, and the numbers that are reserved on it.

use std::collections::{BTreeMap, VecDeque};

use super::Env;
use super::status_tags::is_status_tag;
use crate::base::hash::content_address;
use crate::base::id::NodeId;
use crate::io::{Output, Persist};
use crate::membership::facts::Facts;
use crate::state::disk::{self, Reserved};
use crate::state::unsaved::Unsaved;
use crate::wire::codec::{put_addr, put_bytes, put_id};

/// Numbers are reserved on disk in blocks of this size, so that a refutation or an event need not
/// wait for the disk.
pub(crate) const RESERVED_BLOCK: u64 = 1024;
/// Incarnations reserved at a start. The block is small because a process in a restart loop uses up
/// one block per start, and peers reject an incarnation that jumps too far.
pub(crate) const RESERVED_AT_START: u64 = 16;

/// What was sent to the disk, and how much of it is durable.
#[derive(Debug)]
pub(crate) struct Journal {
    pub persist_seq: u64,
    /// All transactions up to this one are on disk.
    pub durable_upto: u64,
    /// Numbers below `durable` are reserved on disk. `asked` includes reservations that are still
    /// being written.
    pub durable: Reserved,
    pub asked: Reserved,
    pub reservations: VecDeque<(u64, Reserved)>,
    /// Changes of member records and of signed state for the next transaction.
    pub member_changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// For each member on disk, the hash of what a later start needs of its record.
    stored_members: BTreeMap<NodeId, u64>,
    pub unsaved: Unsaved,
    /// The pairs that could not be read at the start.
    pub unreadable: usize,
}

impl Journal {
    pub(super) fn new(recovered: &disk::Recovered) -> Journal {
        let reserved = recovered.reserved.unwrap_or_default();
        let members = recovered.members.iter();
        Journal {
            persist_seq: 0,
            durable_upto: 0,
            durable: reserved,
            asked: reserved,
            reservations: VecDeque::new(),
            member_changes: BTreeMap::new(),
            stored_members: members.map(|facts| (facts.id, lasting_hash(facts))).collect(),
            unsaved: Unsaved::default(),
            unreadable: recovered.unreadable,
        }
    }

    /// Stores a member, unless the disk has it from another run. Otherwise each restart would make
    /// all other members flush.
    pub(crate) fn store_member(&mut self, facts: &Facts) {
        let hash = lasting_hash(facts);
        if self.stored_members.insert(facts.id, hash) != Some(hash) {
            self.member_changes.extend([disk::member_change(facts, true)]);
        }
    }

    pub(crate) fn delete_member(&mut self, id: NodeId) {
        self.stored_members.remove(&id);
        self.member_changes.extend([disk::member_removed(id)]);
    }
}

impl Env {
    pub(crate) fn persist(&mut self, changes: Vec<disk::DiskChange>) -> u64 {
        self.journal.persist_seq += 1;
        let seq = self.journal.persist_seq;
        self.journal.unsaved.sent(seq, &changes);
        self.out.items.push(Output::Persist(Persist { seq, changes }));
        seq
    }

    /// Reserves more incarnations on disk before the current block is used up.
    pub(crate) fn reserve(&mut self, incarnation: u64) {
        let asked = self.journal.asked;
        let incarnation = reserved_ahead(incarnation, asked.incarnation);
        self.reserve_numbers(Reserved { incarnation, ..asked });
    }

    /// How many incarnations after this one can be used without waiting for the disk.
    pub(crate) fn incarnations_after(&self, incarnation: u64) -> u64 {
        match self.config.durable {
            true => self.journal.durable.incarnation.saturating_sub(incarnation),
            false => u64::MAX,
        }
    }

    pub(crate) fn reserve_events(&mut self, next_event: u64) {
        let asked = self.journal.asked;
        let event = reserved_ahead(next_event, asked.event);
        self.reserve_numbers(Reserved { event, ..asked });
    }

    pub(crate) fn reserve_numbers(&mut self, wanted: Reserved) {
        if !self.config.durable || wanted == self.journal.asked {
            return;
        }
        self.journal.asked = wanted;
        let seq = self.persist(vec![disk::reserved_change(wanted)]);
        self.journal.reservations.push_back((seq, wanted));
    }
}

/// Covers all facts but the run, its signature and the status tags.
fn lasting_hash(facts: &Facts) -> u64 {
    let mut bytes = vec![facts.protocol];
    put_bytes(&mut bytes, facts.name.as_bytes());
    put_addr(&mut bytes, facts.addr);
    put_id(&mut bytes, facts.replaces.unwrap_or_default());

    let proof = facts.proof.as_ref();
    put_bytes(&mut bytes, proof.map_or(&[], |proof| proof.certificate.bytes()));
    bytes.extend(proof.map(|proof| u8::from(proof.requires)));

    for (name, value) in facts.tags.iter().filter(|(name, _)| !is_status_tag(name)) {
        put_bytes(&mut bytes, name.as_bytes());
        put_bytes(&mut bytes, value.as_bytes());
    }
    content_address(&bytes) as u64
}

/// Returns the new end of the reserved block: extended once less than a quarter of a block is left.
fn reserved_ahead(used: u64, reserved: u64) -> u64 {
    if used + RESERVED_BLOCK / 4 > reserved { used + RESERVED_BLOCK } else { reserved }
}
