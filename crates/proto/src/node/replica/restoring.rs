//! Copies entries from a backup into a cluster that does not know them.
//!
//! Members of the cluster that was saved may join later, and what they have done since has to win:
//!
//! 1. A copy is older than the saved write, so it loses to every later write and tombstone.
//! 2. A value that merges keeps the writes that made it, so nothing counts twice.
//! 3. A copy names the saved write. A member that has applied that write and no longer holds it has
//!    collected a tombstone, and deletes the key again.

use std::borrow::Cow;

use crate::base::clocks::Dot;
use crate::base::policy::{ACL, POLICIES, is_reserved};
use crate::io::{CommandError, CommandId, Reply, SavedEntry, SavedValue};
use crate::node::env::INTERNAL;
use crate::node::replica::ReplicaCx;
use crate::node::replica::applying::Applied;
use crate::node::replica::writes::check_lifetime;
use crate::state::crdt::Merged;
use crate::state::entry::{Entry, read_merged};
use crate::state::fields::{Lifetime, Original};

impl ReplicaCx<'_> {
    pub(crate) fn restore(&mut self, command: CommandId, saved: SavedEntry) {
        let is_held = self.replica.latest(&saved.keyspace, &saved.key).is_some();
        if is_held || self.has_applied_saved(saved.dot) {
            return self.env.reply(command, Ok(Reply::Done));
        }

        match self.copy_of(saved) {
            Ok(copy) => self.make_durable(command, vec![copy], None),
            Err(error) => {
                self.count_refusal(&error);
                self.env.reply(command, Err(error));
            }
        }
    }

    /// Answers a received copy with a write, if this node has collected a delete that the copy
    /// would undo. `None` if the entry is to be applied as usual.
    pub(super) fn repeat_delete(&mut self, copy: &Entry) -> Option<Applied> {
        let original = copy.original()?;
        // A record that was corrupt on disk is missing too, but nobody has deleted it.
        if self.replica.lacks_records() {
            return None;
        }

        let held = self.replica.latest(&copy.keyspace, &copy.key).map(Cow::into_owned);
        let is_applied = self.has_applied_saved(original);
        let mut generation = copy.fields.generation();
        let content = match held {
            None if copy.merged.is_some() => self.replica.store.without_collected(copy)?,
            None if is_applied && copy.is_live() => Entry { value: None, ..copy.clone() },
            // The key has another kind by now, which the copy would outrank.
            Some(held) if is_applied && held.rank() < copy.rank() => {
                generation = generation.saturating_add(1);
                held
            }
            Some(mut held) if held.merges_with(copy) => {
                held.join(&self.replica.store.without_collected(copy)?);
                held
            }
            _ => return None,
        };
        if self.replica.has_disk_failed() {
            return Some(Applied::Full);
        }

        let mut entry = self.write_again(&content, generation);
        if copy.merged.is_none() {
            // With the present time, it would also delete what was written after the restore.
            entry.timestamp = copy.timestamp.next();
        }
        entry.superseded.add(copy.dot);
        self.make_durable(INTERNAL, vec![entry], None);
        Some(Applied::Stale)
    }

    fn has_applied_saved(&self, write: Dot) -> bool {
        let store = &self.replica.store;
        store.vector().covers(write) || store.pruned(write.origin) >= Some(write.seq)
    }

    fn copy_of(&mut self, saved: SavedEntry) -> Result<Entry, CommandError> {
        let timestamp = saved.timestamp_of_copy();
        let SavedEntry { keyspace, key, value, dot, .. } = saved;
        let is_closed = is_reserved(&keyspace) && !matches!(&*keyspace, POLICIES | ACL);
        if is_closed || self.env.is_signed(&keyspace) {
            return Err(CommandError::Reserved { keyspace });
        }

        let (value, merged, lifetime, client_flags) = match value {
            SavedValue::Plain { value, lifetime, client_flags } => {
                (value, None, lifetime, client_flags)
            }
            SavedValue::Merging(encoded) => {
                let unreadable = |_| CommandError::Kind { holds: "corrupt value" };
                let merged = read_merged(&encoded).map_err(unreadable)?;
                (encoded, Some(merged), None, 0)
            }
        };
        let writes = vec![(key, Some(value))];
        check_lifetime(lifetime)?;
        self.may_accept(&keyspace, &writes)?;

        let mut copy = self.number(&keyspace, writes, merged.as_ref().map(Merged::kind)).remove(0);
        copy.timestamp = copy.timestamp.min(timestamp);
        copy.fields.set_original(Original { dot, copy: copy.timestamp });
        copy.fields.set_lifetime(lifetime.map(|whole| Lifetime::from(self.env.now.mono, whole)));
        copy.fields.set_client_flags(client_flags);
        if let Some(merged) = merged {
            copy.set_merged(merged.rewritten(copy.dot.into()));
        }
        Ok(copy)
    }

    /// A write of this node with the content of an entry.
    fn write_again(&mut self, content: &Entry, generation: u64) -> Entry {
        let writes = vec![(content.key.to_vec(), content.value.as_deref().map(<[u8]>::to_vec))];
        let mut entry = self.number(&content.keyspace, writes, content.kind()).remove(0);
        entry.fields.set_generation(generation);
        if content.value.is_some() {
            entry.fields.set_lifetime(content.fields.lifetime());
            entry.fields.set_client_flags(content.fields.client_flags());
        }
        if let Some(merged) = &content.merged {
            entry.set_merged(merged.rewritten(entry.dot.into()));
        }
        entry
    }
}
