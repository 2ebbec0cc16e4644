//! Sets a call aside while its keys or its page are fetched.
//!
//! The call has had no effect yet, and all checks are repeated afterwards. So for the protocol it
//! is a packet that has arrived late.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::base::shares;
use tidings_proto::wire::record::Wire;

use super::fetching::{WaitId, Waiter};
use super::{Caller, Needs, Node};
use crate::io::{Fetch, Refusal, Rights};
use crate::limits::PARKED_CALLS_MAX;
use crate::message::{Call, Question};
use crate::slot::Partition;

#[derive(Default)]
pub(super) struct Parking {
    /// They become overdue in this order.
    calls: BTreeMap<WaitId, Parked>,
    /// The votes of a partition keep their order. A batch that the next one has overtaken would be
    /// acknowledged without being written, and only a comparison would bring its records.
    votes: BTreeMap<Partition, BTreeSet<WaitId>>,
    bytes: usize,
}

struct Parked {
    peer: Option<Arc<str>>,
    rights: Rights,
    call: Call,
    bytes: usize,
    /// It is refused by then, so that its caller can still try another owner.
    overdue: Time,
}

impl Parking {
    pub(super) fn next_deadline(&self) -> Time {
        self.calls.values().next().map_or(Time::NEVER, |parked| parked.overdue)
    }

    fn has_room(&self) -> bool {
        self.calls.len() < PARKED_CALLS_MAX && self.bytes < shares::PARKED.bytes()
    }

    fn first_vote(&self, partition: Partition) -> Option<WaitId> {
        self.votes.get(&partition)?.first().copied()
    }

    fn insert(&mut self, id: WaitId, parked: Parked) {
        if let Some(partition) = voted_in(&parked.call) {
            self.votes.entry(partition).or_default().insert(id);
        }
        self.bytes += parked.bytes;
        self.calls.insert(id, parked);
    }

    fn remove(&mut self, id: WaitId) -> Parked {
        let parked = self.calls.remove(&id).expect("a call leaves once");
        self.bytes -= parked.bytes;

        if let Some(partition) = voted_in(&parked.call) {
            let votes = self.votes.get_mut(&partition).expect("a parked vote is listed");
            votes.remove(&id);
            if votes.is_empty() {
                self.votes.remove(&partition);
            }
        }
        parked
    }
}

impl Node {
    /// Serves a call, now or when the memory has what it reads. `peer` is `None` for this node.
    pub(super) fn serve_when_warm(&mut self, peer: Option<Arc<str>>, rights: Rights, call: Call) {
        // B6: the leader has voted before any other owner hears of a motion. It fetches beforehand.
        let vote = voted_in(&call);
        let is_own_vote = vote.is_some() && peer.is_none();
        if is_own_vote || call.to != self.id || call.epoch != self.epoch() {
            return self.serve(peer, rights, call);
        }

        let partition = call.scope.map(|(partition, _)| partition);
        let cold = Needs::of(self, |needs| needs.question(partition, &call.question));
        let earlier_vote = vote.and_then(|partition| self.parking.first_vote(partition));
        if cold.is_empty() && earlier_vote.is_none() {
            return self.serve(peer, rights, call);
        }

        // A peer that may not ask a question must not keep the disk busy with it.
        let screened = peer.as_ref().and_then(|peer| self.screen(peer, rights, &call.question));
        if screened.is_some() || !self.parking.has_room() {
            return self.reply(Caller::new(peer, call.id), screened.unwrap_or(Err(Refusal::Busy)));
        }

        let id = self.fetching.add(Waiter::Call, cold, self.now.mono + self.config.timeout / 3);
        let overdue = self.now.mono + self.config.timeout / 2;
        let bytes = call.encode().len();
        self.parking.insert(id, Parked { peer, rights, call, bytes, overdue });
    }

    pub(crate) fn end_fetch(&mut self, fetch: &Fetch) {
        for (id, waiter) in self.fetching.end(fetch) {
            match (waiter, self.parking.calls.get(&id).map(|parked| voted_in(&parked.call))) {
                (Waiter::Task(task), _) => self.tasks.wake(task),
                (Waiter::Call, Some(Some(partition))) => self.unpark_votes(partition),
                (Waiter::Call, Some(None)) => self.unpark(id),
                // It has just followed an earlier vote that needed the same key.
                (Waiter::Call, None) => {}
            }
        }
    }

    pub(super) fn refuse_overdue_calls(&mut self) {
        while let Some((&id, parked)) = self.parking.calls.first_key_value()
            && parked.overdue <= self.now.mono
        {
            let Parked { peer, call, .. } = self.parking.remove(id);
            self.fetching.cancel(id);
            self.reply(Caller::new(peer, call.id), Err(Refusal::Busy));
            voted_in(&call).into_iter().for_each(|partition| self.unpark_votes(partition));
        }
    }

    fn unpark_votes(&mut self, partition: Partition) {
        while let Some(id) = self.parking.first_vote(partition)
            && !self.fetching.is_waiting(id)
        {
            self.unpark(id);
        }
    }

    fn unpark(&mut self, id: WaitId) {
        let Parked { peer, rights, call, .. } = self.parking.remove(id);
        self.serve(peer, rights, call);
    }
}

/// The partition, if the call asks for a vote.
fn voted_in(call: &Call) -> Option<Partition> {
    let (partition, _) = call.scope?;
    matches!(call.question, Question::Vote { .. }).then_some(partition)
}
