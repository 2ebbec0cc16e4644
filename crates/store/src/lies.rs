//! Packets that no honest node sends, for the tests of who may send what.

use std::sync::Arc;

use tidings_proto::wire::record::{Bytes, Wire};

use crate::ballot::{Ballot, Motion};
use crate::message::{self, Call, Fence, Mark, Message, Question};
use crate::record::{Encoded, Intent, Record, Stamp};
use crate::ring::{Ring, StoreId};
use crate::slot::Partition;

#[derive(Clone, Debug)]
pub enum Lie {
    Ring(Arc<Ring>),
    /// A read with a fence by which all records of the key's partition are outdated.
    Fence,
    /// A delete with the last timestamp that there is.
    LastDelete,
    Hand,
    DropShadow,
    Sums,
    Digests,
    /// The first round of a removal of tombstones.
    Check,
    /// The last ballot that there is, and a look at the pending batch.
    Prepare,
    Pending,
}

impl Lie {
    /// A packet with one call about a key, which follows the ring of [`Lie::Ring`].
    pub fn packet(self, sender: &str, (to, epoch): (StoreId, u64), key: &[u8]) -> Vec<u8> {
        let (mut packet, mut fence) = (message::begin(sender), Fence::default());
        let (partition, key) = (Partition::of(key), Bytes::from(key));
        let delete = |time| Encoded::new(Record::tombstone(Stamp { time, tie: 0 }));
        let question = match self {
            Lie::Ring(ring) => {
                Message::Ring(ring).put(&mut packet);
                Question::read_of(&key)
            }
            Lie::Fence => {
                let mark = Mark { epoch, time: u64::MAX };
                fence = Fence { promised: mark, settled: mark };
                Question::read_of(&key)
            }
            Lie::LastDelete => {
                let (is_repair, intent) = (false, Intent::default().into());
                Question::Write { key, record: delete(u64::MAX), is_repair, intent }
            }
            Lie::Hand => Question::Hand { key, record: delete(1), is_late: false },
            Lie::DropShadow => Question::Shadow { key, shadow: None },
            Lie::Prepare => {
                let ballot = Ballot { epoch, counter: u64::MAX, random: u64::MAX, leader: to };
                Question::Vote { motion: Motion::Prepare(ballot), insists: true }
            }
            Lie::Pending => Question::Pending,
            Lie::Sums => Question::Slots,
            Lie::Digests => Question::Digests(vec![(key, 0)]),
            Lie::Check => Question::Check { pass: 1, dead: Vec::new() },
        };
        let scope = Some((partition, fence));
        Message::Call(Call { id: 0, to, epoch, scope, question, deadline_ms: Default::default() })
            .put(&mut packet);
        packet
    }

    /// Whether a packet has an answer that is no refusal.
    pub fn is_served(packet: &[u8]) -> bool {
        let Ok((_, mut from)) = message::open(packet) else { return false };
        let mut messages = std::iter::from_fn(|| Message::read(&mut from).ok());
        messages.any(|message| matches!(message, Message::Reply { result: Ok(_), .. }))
    }
}
