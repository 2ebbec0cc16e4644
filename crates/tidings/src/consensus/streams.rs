//! The protocol of consensus among the lasting streams: its number, its lanes and their budgets.

use std::io;
use std::sync::Arc;

use tidings_consensus::Consensus;
use tidings_consensus::cluster::{self, Lane, Later, Stream};
use tidings_consensus::limits::MESSAGE_BYTES_MAX;

use super::parties::{Rejections, Remote};
use crate::signatures::Role;
use crate::transport::lasting::{Handler, Protocol, Receiver, Sender};

/// Only voters open the first two lanes. Every member may open the third.
pub(super) const PROTOCOL: Protocol = Protocol {
    number: 1,
    budgets: &[64, 64, 16_384],
    roles: &[Role::Voter, Role::Voter],
    message_bytes_max: MESSAGE_BYTES_MAX,
};

pub(super) fn lane_number(lane: Lane) -> u8 {
    match lane {
        Lane::Heartbeats => 0,
        Lane::Replication => 1,
        Lane::Forwarding => 2,
    }
}

pub(super) fn handler(consensus: Consensus, rejections: Arc<Rejections>) -> Handler {
    Arc::new(move |sender, receiver| {
        let (consensus, stream) = (consensus.clone(), stream((sender, receiver), &rejections));
        Box::pin(async move { consensus.serve(stream).await })
    })
}

pub(super) fn stream(
    (sender, receiver): (Sender, Receiver),
    rejections: &Arc<Rejections>,
) -> Stream {
    let party = Arc::new(Remote { peer: receiver.peer(), rejections: rejections.clone() });
    Stream { sender: Box::new(sender), receiver: Box::new(receiver), party }
}

impl cluster::Sender for Sender {
    fn send<'a>(&'a mut self, messages: &'a [Vec<u8>]) -> Later<'a, io::Result<()>> {
        Box::pin(Sender::send(self, messages))
    }
}

impl cluster::Receiver for Receiver {
    fn receive(&mut self) -> Later<'_, io::Result<Option<Vec<u8>>>> {
        Box::pin(self.advance())
    }
}
