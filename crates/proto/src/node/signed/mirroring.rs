//! Lets members in `warn` and in `require` see the same services, logs and rings.
//!
//! In `warn`, a node reads and writes the unsigned entries, as the members with signatures off do, and
//! signs those that its roles cover. In `require`, it reads and writes signed ones, and copies its own
//! writes to the unsigned entries for as long as some member is in `warn`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::base::clocks::Hlc;
use crate::base::policy::{ACL, BOOTSTRAPPED, SERVICES};
use crate::base::time::Time;
use crate::limits::WRITES_PER_COMMAND_MAX;
use crate::node::signed::{Signed, SignedCx};
use crate::signed::SHADOWED;
use crate::signed::content::{Edits, SignedItem};
use crate::trust::certificate::TIME_MAX;

impl Signed {
    pub(crate) fn mirror_soon(&mut self, now: Time) {
        self.mirror_at = self.mirror_at.min(now + MIRROR_DELAY);
    }

    /// The node no longer requires signatures.
    pub(crate) fn go_back(&mut self) {
        self.is_going_back = true;
    }
}

impl SignedCx<'_> {
    pub(super) fn run_mirror(&mut self) {
        let now = self.env.now.mono;
        if self.signed.mirror_at > now {
            return;
        }
        self.signed.mirror_at = Time::NEVER;
        if !self.countersign() {
            self.signed.mirror_at = now + RETRY_DELAY;
        }
        self.review_revoked();

        let table = self.swim.table();
        let warns = |&slot| table.facts(slot).proof.as_ref().is_some_and(|proof| !proof.requires);
        let requires = self.env.requires_signatures();
        if requires && !table.live().iter().any(warns) {
            return;
        }
        let mut is_done = true;
        for keyspace in SHADOWED {
            is_done &= match requires || self.signed.is_going_back {
                true => self.copy_to_unsigned(keyspace),
                false => self.copy_to_signed(keyspace),
            };
        }
        // What was written while the node went back has yet to be signed.
        if !is_done || std::mem::take(&mut self.signed.is_going_back) {
            self.signed.mirror_at = now + RETRY_DELAY;
        }
    }

    /// The keys that this node may sign begin with this.
    fn own_prefix(&self, keyspace: &str) -> Vec<u8> {
        if keyspace == SERVICES { self.env.id.0.to_vec() } else { Vec::new() }
    }

    /// The unsigned entry of a key, as an item.
    fn unsigned(&self, keyspace: &str, key: &[u8]) -> Option<SignedItem> {
        let entry = &self.replica.store().find(keyspace, key)?.entry;
        let value = entry.value.clone().filter(|_| entry.is_live() && entry.merged.is_none());
        Some(SignedItem { written_ms: entry.timestamp.wall_ms().min(TIME_MAX - 1), value })
    }

    /// The keys of this node's document, and those of the unsigned entries that could be in it.
    fn mirrored_keys(&self, keyspace: &str) -> BTreeSet<Arc<[u8]>> {
        let prefix = self.own_prefix(keyspace);
        let unsigned = self.replica.store().with_prefix(keyspace, &prefix).map(|it| &it.entry.key);
        let unsigned = unsigned.filter(|key| keyspace != ACL || ***key != *BOOTSTRAPPED);
        let own = self.signed.document(&self.own_subject(keyspace));
        unsigned.chain(own.into_iter().flat_map(|it| it.content.keys())).cloned().collect()
    }

    /// Returns false if it has to be tried again.
    fn copy_to_signed(&mut self, keyspace: &str) -> bool {
        // Becoming synced, and a new certificate, start another attempt.
        if self.may_sign(keyspace).is_err() {
            return !self.replica.has_disk_failed() && self.swim.is_synced();
        }
        let mut changes = Edits::new();
        for key in self.mirrored_keys(keyspace) {
            let signed = self.signed.item(keyspace, &key).map(|(_, shown)| &shown.item);
            let unsigned = match self.unsigned(keyspace, &key) {
                None if keyspace == SERVICES => SignedItem { written_ms: 0, value: None },
                None => continue,
                Some(unsigned) => unsigned,
            };
            let at = signed.map_or(0, |item| item.written_ms);
            let is_later = keyspace == SERVICES || unsigned.written_ms >= at;
            if is_later && signed.and_then(|item| item.value.as_ref()) != unsigned.value.as_ref() {
                let written_ms = unsigned.written_ms.max(at + 1);
                changes.insert(key, Some(SignedItem { written_ms, ..unsigned }));
            }
        }
        if changes.is_empty() {
            return true;
        }
        let signed = self.sign(keyspace, changes);
        signed.inspect_err(|error| self.replica().count_refusal(error)).is_ok()
    }

    /// Returns false if it has to look again.
    fn copy_to_unsigned(&mut self, keyspace: &str) -> bool {
        // In `warn`, the program offers its services as unsigned entries again by itself.
        if keyspace == SERVICES && !self.env.requires_signatures() {
            return true;
        }
        let own = self.signed.document(&self.own_subject(keyspace)).map(|it| &it.content);
        let differing = self.mirrored_keys(keyspace).into_iter().filter_map(|key| {
            let (item, unsigned) = (own.and_then(|it| it.get(&key)), self.unsigned(keyspace, &key));
            let is_later = |item: &SignedItem| {
                self.signed.latest(keyspace, &key) == Some(item)
                    && unsigned.as_ref().is_none_or(|it| it.written_ms <= item.written_ms)
            };
            let counts = keyspace == SERVICES || item.is_some_and(is_later);
            let value = item.and_then(|item| item.value.as_deref());
            let differs = unsigned.as_ref().and_then(|it| it.value.as_deref()) != value;
            (counts && differs).then(|| (key.to_vec(), value.map(<[u8]>::to_vec)))
        });
        let writes: Vec<_> = differing.take(WRITES_PER_COMMAND_MAX).collect();
        let is_done = writes.is_empty();
        // An earlier copy that still waits for the disk would look like a difference.
        if !is_done && self.replica.unpublished().all(|entry| *entry.keyspace != *keyspace) {
            // Nobody else writes the services of this node.
            let shared = own.filter(|_| keyspace != SERVICES).cloned();
            let written = |key: &[u8]| Some(Hlc::new(shared.as_ref()?.get(key)?.written_ms, 0));
            self.replica().write_copies(keyspace, writes, written);
        }
        is_done
    }
}

const MIRROR_DELAY: Duration = Duration::from_millis(20);
const RETRY_DELAY: Duration = Duration::from_millis(200);
