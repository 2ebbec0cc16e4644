//! Chooses the waiting commands for the next batch, so that a large key delays only its own clients.

use std::collections::BTreeMap;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::too_large;
use crate::ballot::Ordered;
use crate::io::{Error, Overload, Refusal};
use crate::limits::{TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX};
use crate::message::Answer;
use crate::node::{Node, REST_MIN, Ticket, Weight};
use crate::ring::Ring;
use crate::slot::Partition;

#[derive(Default)]
pub(super) struct Chosen {
    pub(super) tickets: Vec<Ticket>,
    /// The names of their keys, with the sizes of this node's copies.
    pub(super) keys: BTreeMap<Bytes, Weight>,
    /// When a command that was left for a resting or reserved key can run.
    pub(super) rests_until: Option<Time>,
    bytes: usize,
    /// Whether a busy key has held commands back. Otherwise a fault has delayed the last batch.
    is_crowded: bool,
}

/// What becomes of a waiting command.
enum Choice {
    Taken,
    Waits,
    Answered(Ordered),
}

/// A command waits for the next batch if it would take this one beyond that size. Smaller ones pass it.
const BATCH_BYTES: usize = 2 * VALUE_BYTES_MAX;

/// It also answers the commands that cannot run here.
pub(super) fn choose(node: &mut Node, ring: &Ring, partition: Partition) -> Chosen {
    let now = node.now.mono;
    let resting = &mut node.orders.of(partition).resting;
    let mut chosen = Chosen { is_crowded: !resting.is_empty(), ..Chosen::default() };
    resting.retain(|_, until| *until > now);
    node.orders.of(partition).reservations.begin_pass(now);

    for ticket in node.orders.take_queue(partition) {
        match chosen.consider(node, ring, &ticket) {
            Ok(Choice::Taken) => {
                let longest = node.config.timeout / 3;
                let reservations = &mut node.orders.of(partition).reservations;
                reservations.follow(&ticket.order.transaction, &ticket.names, now, longest);
                chosen.tickets.push(ticket);
            }
            Ok(Choice::Waits) => node.orders.push(ticket),
            Ok(Choice::Answered(answer)) => node.reply(ticket.caller, Ok(Answer::Ordered(answer))),
            Err(refusal) => node.reply(ticket.caller, Err(refusal)),
        }
    }
    chosen
}

impl Chosen {
    /// After the batch, its large keys rest if they have several clients, as in `node/lanes.rs`.
    pub(super) fn pace(&self, node: &mut Node, partition: Partition) {
        let now = node.now.mono;
        let longest = node.config.timeout / 8;
        let state = node.orders.of(partition);
        for (key, weight) in &self.keys {
            let rest = weight.rest(true, 1);
            let tickets = self.tickets.iter().chain(&state.queue);
            let mut clients = tickets.filter(|ticket| ticket.names.contains(key));
            if rest >= REST_MIN && clients.nth(1).is_some() {
                state.resting.insert(key.clone(), now + rest.min(longest));
            }
        }
    }

    fn consider(
        &mut self,
        node: &mut Node,
        ring: &Ring,
        ticket: &Ticket,
    ) -> Result<Choice, Refusal> {
        let partition = ticket.order.partition;
        if ticket.epoch != ring.epoch {
            return Err(Refusal::Epoch);
        }

        // The sender has not tried the leader in use. Competing with it would depose it for nothing.
        let known = node.leader_of(partition);
        if known > ticket.order.known && known.leader != node.id {
            return Ok(Choice::Answered(Ordered::redirect(known, false)));
        }
        if node.now.mono > ticket.overdue {
            let stalled = Error::NoQuorum(node.as_silent(Refusal::Busy));
            let is_crowded = self.is_crowded || ticket.was_put_back;
            let error = if is_crowded { Error::Busy(Overload::Batches) } else { stalled };
            return Ok(Choice::Answered(Ordered::Failed(error)));
        }
        node.admit_leading(partition)?;

        if let Some(until) = delay_of(node, ticket) {
            self.rests_until = Some(until.min(self.rests_until.unwrap_or(until)));
            return Ok(Choice::Waits);
        }
        self.add_keys(node, ticket)
    }

    /// Takes the command if its keys fit into the batch. The first one need not fit.
    fn add_keys(&mut self, node: &mut Node, ticket: &Ticket) -> Result<Choice, Refusal> {
        let command_bytes = ticket.order.transaction.bytes();
        let room = BATCH_BYTES.saturating_sub(self.bytes + command_bytes);
        let mut added = BTreeMap::new();
        let mut record_bytes = 0;

        for name in &ticket.names {
            if !self.keys.contains_key(name) && !added.contains_key(name) {
                let own = node.with_shelf(|shelf| shelf.get(name))?;
                let weight = own.as_ref().map(Weight::of).unwrap_or_default();
                record_bytes += weight.bytes;
                added.insert(name.clone(), weight);
            }
            if record_bytes >= room && !self.tickets.is_empty() {
                return Ok(Choice::Waits);
            }
            if record_bytes > TRANSACTION_BYTES_MAX && added.len() > 1 && !ticket.order.is_barrier {
                let error = too_large("keys", TRANSACTION_BYTES_MAX);
                return Ok(Choice::Answered(Ordered::Failed(error)));
            }
        }

        self.bytes += command_bytes + record_bytes;
        self.keys.extend(added);
        Ok(Choice::Taken)
    }
}

/// When to look at a command again, if one of its keys is reserved or rests.
fn delay_of(node: &mut Node, ticket: &Ticket) -> Option<Time> {
    let now = node.now.mono;
    let state = node.orders.of(ticket.order.partition);
    if now < ticket.impatient
        && let Some(until) = state.reservations.delay(&ticket.order.transaction, &ticket.names, now)
    {
        return Some(until.min(ticket.impatient));
    }

    ticket.names.iter().filter_map(|name| state.resting.get(name)).max().copied()
}
