//! Serves the tree for events of the releases before version 3 of the protocol.

use std::net::SocketAddr;

use super::GossipCx;
use crate::base::hash::domain;
use crate::dissemination::events::StoredEvent;
use crate::dissemination::tree::MemberRange;
use crate::membership::table::Slot;
use crate::node::env::BytesFor;
use crate::wire::codec::{put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};
use crate::wire::packet;

/// In that tree, the upper half of a place is the zone.
const ZONE: u64 = 0xFFFF_FFFF_0000_0000;

impl GossipCx<'_> {
    /// Confirms an event for a range. If it is new, each member of the range gets it as gossip.
    pub(crate) fn take_branch(
        &mut self,
        event: &StoredEvent,
        range: MemberRange,
        is_new: bool,
        from: SocketAddr,
    ) {
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::BRANCH_TAKEN, |out| {
            put_u64(out, event.origin.short());
            put_varint(out, event.seq);
            put_u64(out, range.first);
        });
        self.count_since(BytesFor::Gossip, start);
        self.send_bare(start, from);
        let (table, key) = (self.table, self.env.key);
        let is_in_range = |&slot: &Slot| {
            let (zone, id) = (table.facts(slot).zone(), table.id(slot).short());
            let zone = zone.map_or(0, |zone| key.checksum(domain::ZONE, &[zone.as_bytes()]));
            (range.first..=range.last).contains(&(zone & ZONE | (id >> 32 ^ id) & !ZONE))
        };
        let heard = |&slot: &Slot| table.last_heard(slot).is_some();
        let members = table.live().iter().copied().filter(is_in_range).filter(heard);
        let members: Vec<Slot> = members.filter(|_| is_new && self.env.config.gossip).collect();
        if !members.is_empty() {
            let start = self.env.begin();
            event.put(&mut self.env.out.bytes, &key, self.env.now.mono);
            packet::seal(&mut self.env.out.bytes, start, &key);
            self.env.stats.event_updates_sent += members.len() as u64;
            members.into_iter().for_each(|slot| self.send_to_peer(start, table.addr(slot)));
        }
    }
}
