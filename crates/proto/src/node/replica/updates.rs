//! Encodes entries and events when gossip fills a packet.

use crate::base::hash::HashKey;
use crate::base::policy::Mode;
use crate::base::time::Time;
use crate::dissemination::queue::{Encoded, Topic};
use crate::dissemination::trail::Provenance;
use crate::limits::GOSSIP_BYTES_MAX;
use crate::node::env::Env;
use crate::node::gossip::{Update, Updates};
use crate::node::replica::Replica;
use crate::state::entry::{Advert, Entry};
use crate::state::store::EntrySlot;
use crate::wire::frame::{Frames, kind};

impl Replica {
    pub(super) fn topic_of(&self, slot: EntrySlot) -> Topic {
        Topic::of_keyspace(&self.store.kept(slot).entry.keyspace)
    }
}

impl Updates for Replica {
    fn encode(&self, update: Update, env: &Env, out: &mut Vec<u8>) -> Encoded {
        let (Update { topic, key, trail }, now) = (update, env.now.mono);
        if topic == Topic::Event {
            let Some((event, part)) = self.events.by_number(key) else { return Encoded::Gone };
            trail.put(out, now);
            event.put_part(*part, out, &env.key, now);
            return Encoded::Yes;
        }
        let Some(kept) = self.store.get(key as EntrySlot) else { return Encoded::Gone };
        let delta = self.writes.deltas.of(key as EntrySlot);
        if let Some(delta) = delta.filter(|delta| delta.can_replace(&kept.entry)) {
            let start = out.len();
            trail.put(out, now);
            let frame_start = out.len();
            delta.put(out, &env.key);

            // With a long key, it would fit into no packet, and only a sync would bring it.
            if out.len() - frame_start <= GOSSIP_BYTES_MAX {
                return Encoded::Yes;
            }
            out.truncate(start);
        }

        put_entry(out, &kept.entry, trail, &env.key, now);
        Encoded::Yes
    }

    fn is_outdated(&self, frame: &[u8], env: &Env) -> bool {
        let Some(Ok((kind::ENTRY, body))) = Frames::new(frame).next() else { return false };
        let Ok(Some(entry)) = Entry::decode(body, &env.key, env.now) else { return false };
        let standing = self.store.find(&entry.keyspace, &entry.key).map(|kept| &kept.entry);
        // A value that merges may be needed as the base of later changes.
        entry.merged.is_none()
            && standing.is_some_and(|it| it.dot != entry.dot && it.superseded.covers(entry.dot))
    }

    fn mode(&self, update: Update) -> Option<Mode> {
        let kept = self.store.get(update.key as EntrySlot).filter(|_| update.topic != Topic::Event);
        kept.map(|kept| self.pulling.mode(&kept.entry.keyspace))
    }
}

/// Encodes an entry or, if it is too large for gossip, an announcement that peers can fetch it
/// here.
pub(super) fn put_entry(
    out: &mut Vec<u8>,
    entry: &Entry,
    provenance: Provenance,
    key: &HashKey,
    now: Time,
) {
    let size = entry.value.as_ref().map_or(0, |v| v.len()) + entry.key.len();
    provenance.put(out, now);
    let start = out.len();
    if size <= GOSSIP_BYTES_MAX {
        entry.put(out, key, now);
    }
    if size > GOSSIP_BYTES_MAX || out.len() - start > GOSSIP_BYTES_MAX {
        out.truncate(start);
        let advert = Advert { keyspace: &entry.keyspace, key: &entry.key, dot: entry.dot };
        advert.put_with_size(out, size);
    }
}
