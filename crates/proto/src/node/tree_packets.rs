//! Dispatches the packets of the broadcast tree: their updates go to `swim`, `replica` and `signed`,
//! and then to `gossip`, which forwards them.

use std::net::SocketAddr;
use std::sync::Arc;

use super::Node;
use super::env::{Handled, Source};
use super::gossip::admission::Usefulness;
use super::signed::Route;
use crate::base::id::NodeId;
use crate::detection::message::Accusation;
use crate::dissemination::forwarded::Forwarding;
use crate::dissemination::link::Parcel;
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::dissemination::tree::{Handover, MemberRange, TreeAck};
use crate::membership::record;
use crate::membership::table::ME;
use crate::signed::collection::Collection;
use crate::state::entry::Entry;
use crate::wire::batch::unpacked_frames;
use crate::wire::codec::DecodeError;
use crate::wire::frame::{Frames, kind, put_frame};

impl Node {
    /// Handles a packet that begins with a handover, and acknowledges it.
    pub(super) fn on_tree_packet(
        &mut self,
        body: &[u8],
        sender: NodeId,
    ) -> Result<Usefulness, DecodeError> {
        let Some(from) = self.swim.address_of(sender) else {
            self.env.stats.drop_unproven += 1;
            return Ok(Usefulness::Nothing);
        };
        // A node that is still joining does not know all members.
        let can_forward = self.swim.is_synced() && self.gossip().can_forward(body.len());
        let (now, transit) = (self.env.now.mono, self.swim.one_way_delay(sender));
        let (mut handover, mut trail) = (None::<Handover>, Provenance::NONE);
        let (mut usefulness, mut declined) = (Usefulness::Nothing, false);
        for next in Frames::new(&unpacked_frames(body)?) {
            let (kind, body) = next?;
            match kind {
                kind::HANDOVER => handover = Some(Handover::decode(body)?),
                kind::TRAIL => trail = Provenance::decode(body, now, transit)?,
                kind::ACCUSATION
                | kind::MEMBER
                | kind::ENTRY
                | kind::ENTRY_DELTA
                | kind::EVENT
                | kind::EVENT_PART => {
                    let trail = std::mem::replace(&mut trail, Provenance::NONE);
                    let handled =
                        self.apply_relayed(kind, body, Source::Tree(sender, trail), from)?;
                    if handled == Handled::Limited {
                        continue; // the others would refuse it too
                    }

                    let is_stranger = kind == kind::MEMBER && self.may_be_unknown(body);
                    let can_forward = can_forward && !is_stranger;
                    let range = handover.and_then(|handover| handover.range);
                    let served = range.filter(|_| can_forward);
                    let forwarding = self.forward_frame((kind, body), trail, handled, served)?;
                    declined |=
                        range.is_some() && (!can_forward || forwarding == Forwarding::Declined);
                    usefulness = with_update(usefulness, forwarding);
                }
                kind::SIGNED_CHANGE | kind::SIGNED_ROOT | kind::MEMBER_KEYS => {
                    let (collection, frame) = Collection::open((kind, body))?;
                    let range = handover.and_then(|handover| handover.range);
                    let route = Route::Tree(range.filter(|_| can_forward));
                    let forwarding = match self.receiver_in(collection) {
                        Some(mut documents) => documents.on_pushed(frame, sender, route)?,
                        None => Forwarding::Declined,
                    };

                    declined |=
                        range.is_some() && (!can_forward || forwarding == Forwarding::Declined);
                    usefulness = with_update(usefulness, forwarding);
                }
                _ => self.env.stats.frame_unknown += 1,
            }
        }
        if let Some(Handover { packet, .. }) = handover {
            self.gossip().acknowledge(TreeAck { packet, declined }, from);
        }
        Ok(usefulness)
    }

    /// Whether the receivers of this record may lack that of this node, and so would drop its packet as
    /// a stranger's. Its own record can arrive long after the join, as a retransmission.
    fn may_be_unknown(&self, record: &[u8]) -> bool {
        let is_own = record::peek(record).is_some_and(|(member, _)| member == self.env.id.short());
        is_own || self.swim.is_newcomer()
    }

    pub(super) fn on_tree_ack(
        &mut self,
        body: &[u8],
        sender: NodeId,
    ) -> Result<Usefulness, DecodeError> {
        let (_, body) = Frames::new(body).next().ok_or(DecodeError::Truncated("frame"))??;
        let ack = TreeAck::decode(body)?;
        let slot = self.swim.slot_of(sender).filter(|&slot| slot != ME);
        let was_expected = slot.is_some_and(|slot| self.gossip().on_tree_ack(ack, slot));
        Ok(if was_expected { Usefulness::Acknowledged } else { Usefulness::Repeated })
    }

    fn forward_frame(
        &mut self,
        (kind, body): (u8, &[u8]),
        trail: Provenance,
        handled: Handled,
        range: Option<MemberRange>,
    ) -> Result<Forwarding, DecodeError> {
        if kind == kind::ACCUSATION {
            return Ok(self.swim().forward_accusation(&Accusation::decode(body)?, range));
        }

        let mut frame = Vec::with_capacity(Parcel::FRAME_BYTES_MAX);
        put_frame(&mut frame, kind, |out| out.extend_from_slice(body));
        if handled == Handled::Refused || frame.len() > Parcel::FRAME_BYTES_MAX {
            return Ok(Forwarding::Declined);
        }

        let parcel = Parcel {
            frame: Arc::from(frame),
            trail,
            topic: topic_of(kind, body),
            mode: self.replica.mode_of(kind, body),
            range,
            since: self.env.now.mono,
        };
        Ok(self.gossip().forward(parcel, handled == Handled::Fresh))
    }

    fn apply_relayed(
        &mut self,
        kind: u8,
        body: &[u8],
        via: Source,
        from: SocketAddr,
    ) -> Result<Handled, DecodeError> {
        let members = self.swim.table().index();
        let live = self.swim.table().size();
        let handled = self.on_update_frame(kind, body, via, from)?;
        if self.swim.table().size() > live {
            self.gossip().on_relayed_join();
        }
        if handled == Handled::Duplicate {
            self.env.stats.bytes_duplicate += body.len() as u64;
        }
        if kind == kind::MEMBER && self.env.requires_signatures() && !self.swim.vouches_for(body) {
            return Ok(Handled::Limited);
        }
        let is_unused = kind == kind::MEMBER && self.swim.table().index() == members;
        Ok(if is_unused && handled == Handled::Fresh { Handled::Ignored } else { handled })
    }
}

/// What a packet is worth after one more of its updates.
fn with_update(usefulness: Usefulness, forwarding: Forwarding) -> Usefulness {
    match (forwarding, usefulness) {
        (Forwarding::Due, _) => Usefulness::Acknowledged,
        (Forwarding::Done, Usefulness::Nothing) => Usefulness::Repeated,
        _ => usefulness,
    }
}

fn topic_of(frame: u8, body: &[u8]) -> Topic {
    match frame {
        kind::MEMBER => Topic::Member,
        kind::EVENT | kind::EVENT_PART => Topic::Event,
        kind::ENTRY => Entry::keyspace_in(body).map_or(Topic::State, Topic::of_keyspace),
        _ => Topic::State,
    }
}
