//! Delivers the last version of this node's keys before it leaves.
//!
//! Peers drop the keys of a member that has left, so no later repair could bring that version.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::record::Standing;
use crate::membership::table::Slot;
use crate::node::env::BytesFor;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::signed::answering::{put_blob_request, read_root, root_frame};
use crate::node::signed::{Signed, SignedCx, takes_part};
use crate::signed::SignedDocument;
use crate::signed::collection::Collection;
use crate::signed::content::BlobHash;
use crate::signed::run::MemberRun;
use crate::wire::codec::Decoded;
use crate::wire::frame::{Frames, kind};

/// How far the last keys of a leaving node have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyDelivery {
    UnderWay,
    /// A member has confirmed them, or there was none to ask.
    Done,
    Unconfirmed,
}

pub(super) struct LastKeys {
    /// The members that have not confirmed, and when to ask each. `NEVER` while a request is pending.
    readers: BTreeMap<NodeId, Time>,
    is_confirmed: bool,
    ends_at: Time,
}

impl LastKeys {
    pub(super) fn next_deadline(&self) -> Time {
        let due = self.readers.values().copied().filter(|&ask_at| ask_at < self.ends_at);
        due.min().unwrap_or(Time::NEVER)
    }
}

impl Signed {
    pub(crate) fn key_delivery(&self, now: Time) -> KeyDelivery {
        match &self.last_keys {
            Some(last) if !last.readers.is_empty() && now < last.ends_at => KeyDelivery::UnderWay,
            Some(last) if !last.readers.is_empty() && !last.is_confirmed => {
                KeyDelivery::Unconfirmed
            }
            _ => KeyDelivery::Done,
        }
    }
}

impl SignedCx<'_> {
    /// From now on, writes are refused.
    pub(crate) fn deliver_last_keys(&mut self) {
        if self.signed.last_keys.is_some() || self.own_keys().is_none() {
            return;
        }

        let table = self.swim.table();
        let mut readers = table.live().to_vec();
        readers.retain(|&slot| self.is_reader(slot));
        self.gossip.peer_rng().shuffle(&mut readers);
        readers.truncate(READERS_MAX);

        let now = self.env.now.mono;
        let readers = readers.into_iter().map(|slot| (table.id(slot), now)).collect();
        let ends_at = now + DELIVERY_MAX;
        self.signed.last_keys = Some(LastKeys { readers, is_confirmed: false, ends_at });
    }

    pub(super) fn run_last_keys(&mut self) {
        let now = self.env.now.mono;
        let is_published = self.signed.own_keys.is_published();
        let is_due = |last: &mut LastKeys| is_published && last.next_deadline() <= now;
        let Some(mut last) = self.signed.last_keys.take_if(is_due) else { return };

        last.readers.retain(|&reader, ask_at| {
            let slot = self.swim.slot_of(reader).filter(|&slot| self.is_reader(slot));
            if let Some(slot) = slot.filter(|_| *ask_at <= now) {
                *ask_at = self.ask_for_version(slot);
            }
            slot.is_some()
        });
        self.signed.last_keys = Some(last);
    }

    /// `None` stands for a request that has failed.
    pub(crate) fn on_reader_response(
        &mut self,
        reader: NodeId,
        body: Option<&[u8]>,
    ) -> Decoded<()> {
        let has_last = body.map(|body| self.shows_last_version(body));
        let ask_at = self.env.now.mono + AGAIN;
        // A node that has taken a new identity meanwhile delivers nothing.
        let Some(last) = &mut self.signed.last_keys else { return Ok(()) };

        match has_last {
            Some(Ok(true)) => {
                last.is_confirmed = true;
                last.readers.remove(&reader);
            }
            // A dead member would hold up every leave until the verdict.
            None if last.is_confirmed => drop(last.readers.remove(&reader)),
            None | Some(Err(_)) => drop(last.readers.insert(reader, ask_at)),
            Some(Ok(false)) => {
                last.readers.insert(reader, ask_at);
                self.offer_last_version(reader);
            }
        }
        has_last.transpose().map(drop)
    }

    fn is_reader(&self, slot: Slot) -> bool {
        let table = self.swim.table();
        table.is_live(slot)
            && table.standing(slot) != Standing::Leaving
            && takes_part(Collection::MemberKeys, slot, self.swim, self.env)
    }

    fn last_version(&self) -> Option<&SignedDocument> {
        self.signed.document(&MemberRun::of(self.swim.me()).subject())
    }

    /// Returns when to ask again.
    fn ask_for_version(&mut self, slot: Slot) -> Time {
        let subject = MemberRun::of(self.swim.me()).subject();
        let start = self.env.begin();
        Collection::MemberKeys.put(&mut self.env.out.bytes, |out| {
            put_blob_request(out, &subject, &[NO_BLOB]);
        });

        let table = self.swim.table();
        let reader = table.id(slot);
        let ask = RequestKind::LastKeys { reader };
        let asked = PendingRequest { ask, peer: Some(reader), addr: table.addr(slot) };
        match self.gossip().ask(start, asked, SILENT_AFTER) {
            Some(_) => Time::NEVER,
            None => self.env.now.mono + AGAIN,
        }
    }

    fn shows_last_version(&self, body: &[u8]) -> Decoded<bool> {
        let Some((kind::SIGNED_ROOT, root)) = Frames::new(body).next().transpose()? else {
            return Ok(false);
        };

        let (root, _) = read_root(Collection::MemberKeys, root)?;
        Ok(self.last_version().is_some_and(|last| last.root.print == root.print))
    }

    /// The reader then fetches it from this node, even if the tree has lost it.
    fn offer_last_version(&mut self, reader: NodeId) {
        let Some(frame) = self.last_version().map(root_frame) else { return };
        let Some(slot) = self.swim.slot_of(reader) else { return };
        let addr = self.swim.table().addr(slot);

        let start = self.env.begin();
        self.env.out.bytes.extend_from_slice(&frame);
        self.gossip().count_since(BytesFor::Tree, start);
        self.gossip().send_bare(start, addr);
    }
}

/// No version has this blob, so the peer answers with the root that it holds.
const NO_BLOB: BlobHash = [0; 32];
/// In a larger cluster, the broadcast tree serves the others while the leave is announced.
const READERS_MAX: usize = 16;
const DELIVERY_MAX: Duration = Duration::from_secs(3);
const SILENT_AFTER: Duration = Duration::from_secs(1);
const AGAIN: Duration = Duration::from_millis(50);
