//! Answers the roll calls of others.

use std::net::SocketAddr;

use super::MajorityCx;
use super::keeper::is_register_stored;
use crate::base::id::NodeId;
use crate::membership::call::{Call, Request, RollAnswer};
use crate::membership::record::Standing;
use crate::membership::roll::Roll;
use crate::membership::table::ME;
use crate::node::env::BytesFor;
use crate::wire::codec::{Decoded, Reader};
use crate::wire::frame::{Frames, kind};

/// An answer that waits for the disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owed {
    round: u32,
    caller: SocketAddr,
}

impl MajorityCx<'_> {
    /// Handles a call in a datagram.
    pub(crate) fn on_roll_call(&mut self, call: &Call, sender: NodeId, caller: SocketAddr) {
        if !self.follow_call(call, sender) {
            return;
        }

        let owed = Owed { round: call.round, caller };
        if call.request.is_vote() && !is_register_stored(self.env) {
            self.majority.keeper.owed = Some(owed);
        } else {
            self.send_roll_answer(owed);
        }
    }

    /// Handles a call over a stream. The response stays empty while a vote waits for the disk.
    pub(crate) fn serve_roll_call(&mut self, call: &Call, sender: NodeId, response: &mut Vec<u8>) {
        if self.follow_call(call, sender)
            && (!call.request.is_vote() || is_register_stored(self.env))
        {
            self.own_answer(call.round).put(response);
        }
    }

    /// Sends and counts the votes that have waited for the disk.
    pub(crate) fn on_persisted(&mut self) {
        if !is_register_stored(self.env) {
            return;
        }
        if let Some(owed) = self.majority.keeper.owed.take() {
            self.send_roll_answer(owed);
        }
        self.judge_round();
    }

    /// Takes the roll or the answer to a call from a response.
    pub(crate) fn on_roll_response(&mut self, body: &[u8], sender: NodeId) -> Decoded<()> {
        for frame in Frames::new(body) {
            match frame? {
                (kind::ROLL, body) => {
                    self.on_roll(Roll::read(&mut Reader::new(body))?);
                }
                (kind::ROLL_ANSWER, body) => {
                    self.on_roll_answer(&RollAnswer::decode(body)?, sender);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Promises or accepts what a caller with this node's edition asks for, if it may.
    pub(super) fn vote(&mut self, request: &Request) {
        let votes = &mut self.majority.keeper.register.votes;
        let before = votes.clone();
        match request {
            Request::Prepare(ballot) => votes.promise(*ballot),
            Request::Accept(proposal) => votes.accept(proposal),
            Request::Count | Request::Chosen => {}
        }
        if *votes != before {
            self.majority.keeper.store(self.env);
        }
    }

    pub(super) fn own_answer(&self, round: u32) -> RollAnswer {
        let register = &self.majority.keeper.register;
        let is_wanted = self.majority.keeper.is_exact();
        let confirmed = self.majority.confirming.age(self.env.now.mono).filter(|_| is_wanted);
        RollAnswer {
            round,
            edition: register.roll.edition(),
            votes: register.votes.clone(),
            origin: register.roll.origin(),
            confirmed,
        }
    }

    /// Does what the call asks for. Returns whether it deserves an answer.
    fn follow_call(&mut self, call: &Call, sender: NodeId) -> bool {
        let Some(caller) = self.swim.table().find(sender).filter(|&slot| slot != ME) else {
            return false;
        };

        // Where those who hear of a leave stop counting the node, it must not count elsewhere.
        let is_released =
            self.swim.table().standing(ME) != Standing::Alive && !self.majority.keeper.is_exact();
        if is_released {
            return false;
        }

        self.catch_up_with(call.edition, call.origin, caller);
        if call.edition != self.majority.keeper.roll().edition() {
            return true;
        }

        if call.seeks_newcomers() && !self.majority.keeper.roll().contains(self.env.id.short()) {
            // A caller that has missed the leave would put this node back on the roll.
            if self.swim.table().standing(ME) != Standing::Alive {
                return false;
            }
            self.majority.keeper.is_candidate = true;
        }

        if self.majority.keeper.roll().exists() {
            self.vote(&call.request);
        }
        if matches!(call.request, Request::Count | Request::Prepare(_)) {
            self.majority.confirming.on_counted_by(sender);
        }
        self.yield_to(&call.request);
        true
    }

    fn send_roll_answer(&mut self, owed: Owed) {
        let start = self.env.begin();
        self.own_answer(owed.round).put(&mut self.env.out.bytes);
        self.gossip().count_since(BytesFor::Probe, start);
        self.gossip().send_bare(start, owed.caller);
    }
}
