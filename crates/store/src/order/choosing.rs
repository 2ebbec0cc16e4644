//! Chooses the waiting commands for the next batch, so that a large key delays only its own clients.

use std::collections::BTreeMap;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::too_large;
use crate::ballot::Ordered;
use crate::io::{Error, Refusal};
use crate::limits::{TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX};
use crate::message::{Answer, Outcome};
use crate::node::{Node, REST_MIN, Ticket, Weight};
use crate::ring::Ring;
use crate::slot::Partition;

#[derive(Default)]
pub(super) struct Chosen {
    pub(super) tickets: Vec<Ticket>,
    /// The names of their keys, with the sizes of this node's copies.
    pub(super) keys: BTreeMap<Bytes, Weight>,
    /// When a command that was left for a resting key can run.
    pub(super) rests_until: Option<Time>,
    bytes: usize,
    /// Whether a busy key has held commands back. Otherwise a fault has delayed the last batch.
    is_crowded: bool,
}

/// A command waits for the next batch if it would take this one beyond that size. Smaller ones pass it.
const BATCH_BYTES: usize = 2 * VALUE_BYTES_MAX;

/// It also answers the commands that cannot run here.
pub(super) fn choose(node: &mut Node, ring: &Ring, partition: Partition) -> Chosen {
    let is_crowded = !node.orders.of(partition).resting.is_empty();
    let (mut chosen, now) = (Chosen { is_crowded, ..Chosen::default() }, node.now.mono);
    node.orders.of(partition).resting.retain(|_, until| *until > now);
    for ticket in node.orders.take_queue(partition) {
        match chosen.admit(node, ring, &ticket) {
            Ok(true) => chosen.tickets.push(ticket),
            Ok(false) => node.orders.push(ticket),
            Err(outcome) => node.reply(ticket.caller, *outcome),
        }
    }
    chosen
}

impl Chosen {
    /// After the batch, its large keys rest if they have several clients, as in `node/lanes.rs`.
    pub(super) fn pace(&self, node: &mut Node, partition: Partition) {
        let (now, most) = (node.now.mono, node.config.timeout / 8);
        let state = node.orders.of(partition);
        for (key, weight) in self.keys.iter().filter(|(_, it)| it.rest(true, 1) >= REST_MIN) {
            let all = self.tickets.iter().chain(&state.queue);
            if all.filter(|ticket| ticket.names.contains(key)).nth(1).is_some() {
                state.resting.insert(key.clone(), now + weight.rest(true, 1).min(most));
            }
        }
    }

    /// Returns whether the command is in this batch.
    fn admit(&mut self, node: &mut Node, ring: &Ring, it: &Ticket) -> Result<bool, Box<Outcome>> {
        let answer = |answer| Err(Box::new(Ok(Answer::Ordered(answer))));
        let (order, known) = (&it.order, node.leader_of(it.order.partition));
        if it.epoch != ring.epoch {
            return Err(Box::new(Err(Refusal::Epoch)));
        } else if known > order.known && known.leader != node.id {
            return answer(Ordered::Declined { known, silent: Vec::new(), may_have_run: false });
        } else if node.now.mono > it.overdue {
            let stalled = Error::NoQuorum(node.as_silent(Refusal::Busy));
            let is_crowded = self.is_crowded || it.was_put_back;
            return answer(Ordered::Failed(if is_crowded { Error::Busy } else { stalled }));
        }
        node.admit_leading(order.partition).map_err(Err)?;
        let resting = &node.orders.of(order.partition).resting;
        if let Some(&until) = it.names.iter().filter_map(|name| resting.get(name)).max() {
            self.rests_until = Some(until.min(self.rests_until.unwrap_or(until)));
            return Ok(false);
        }
        let (mut new, mut records) = (BTreeMap::new(), 0);
        let room = BATCH_BYTES.saturating_sub(self.bytes + order.transaction.bytes());
        for name in &it.names {
            if !self.keys.contains_key(name) && !new.contains_key(name) {
                let own = node.with_shelf(|shelf| shelf.get(name)).map_err(Err)?;
                let weight = own.as_ref().map(Weight::of).unwrap_or_default();
                records += weight.bytes;
                new.insert(name.clone(), weight);
            }
            if records >= room && !self.tickets.is_empty() {
                return Ok(false);
            } else if records > TRANSACTION_BYTES_MAX && new.len() > 1 && !order.is_barrier {
                return answer(too_large("keys", TRANSACTION_BYTES_MAX));
            }
        }
        self.bytes += order.transaction.bytes() + records;
        self.keys.extend(new);
        Ok(true)
    }
}
