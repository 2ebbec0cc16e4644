//! Answers the roll calls of others, and catches up with later editions of the roll.

use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::flow::SYNC_TIMEOUT;
use crate::membership::call::{Call, Request, RollAnswer};
use crate::membership::facts::ROLL_SINCE;
use crate::membership::record::Standing;
use crate::membership::roll::{Edition, Roll};
use crate::membership::table::{ME, Slot};
use crate::node::env::BytesFor;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::swim::SwimCx;
use crate::wire::codec::{Decoded, Reader};
use crate::wire::frame::{Frames, kind, put_frame};

/// An answer that waits for the disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owed {
    round: u32,
    caller: SocketAddr,
}

impl SwimCx<'_> {
    /// Handles a call in a datagram.
    pub(crate) fn on_roll_call(&mut self, call: &Call, sender: NodeId, caller: SocketAddr) {
        if !self.follow_call(call, sender) {
            return;
        }

        let owed = Owed { round: call.round, caller };
        if call.request.is_vote() && !self.is_register_stored() {
            self.swim.keeper.owed = Some(owed);
        } else {
            self.send_roll_answer(owed);
        }
    }

    /// Handles a call over a stream. The response stays empty while a vote waits for the disk.
    pub(crate) fn serve_roll_call(&mut self, call: &Call, sender: NodeId, response: &mut Vec<u8>) {
        if self.follow_call(call, sender) && (!call.request.is_vote() || self.is_register_stored())
        {
            self.own_answer(call.round).put(response);
        }
    }

    /// Sends and counts the votes that have waited for the disk.
    pub(crate) fn on_persisted(&mut self) {
        if !self.is_register_stored() {
            return;
        }
        if let Some(owed) = self.swim.keeper.owed.take() {
            self.send_roll_answer(owed);
        }
        self.judge_round();
    }

    /// Writes the whole roll, if there is one.
    pub(crate) fn put_roll(&self, out: &mut Vec<u8>) {
        let roll = self.swim.keeper.roll();
        if roll.exists() {
            put_frame(out, kind::ROLL, |out| roll.put(out));
        }
    }

    /// Takes the roll or the answer to a call from a response.
    pub(crate) fn on_roll_response(&mut self, body: &[u8], sender: NodeId) -> Decoded<()> {
        for frame in Frames::new(body) {
            match frame? {
                (kind::ROLL, body) if self.swim.me().protocol >= ROLL_SINCE => {
                    let roll = Roll::read(&mut Reader::new(body))?;
                    if roll.edition() > self.swim.keeper.roll().edition() {
                        self.adopt_roll(roll);
                    }
                }
                (kind::ROLL_ANSWER, body) => {
                    self.on_roll_answer(&RollAnswer::decode(body)?, sender);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Goes on to the edition of this member, if it is a later one.
    pub(super) fn catch_up_with(&mut self, edition: Edition, member: Slot) {
        if edition <= self.swim.keeper.roll().edition() {
            return;
        }
        if let Some(roll) = self.swim.keeper.register.successor(edition) {
            return self.adopt_roll(roll);
        }

        self.drop_call_for_later_roll();
        if self.env.asked.values().any(|asked| matches!(asked.ask, RequestKind::Roll)) {
            return;
        }
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::ROLL_REQUEST, |_| {});
        let peer = Some(self.swim.table.id(member));
        let asked =
            PendingRequest { ask: RequestKind::Roll, peer, addr: self.swim.table.addr(member) };
        self.gossip().ask(start, asked, SYNC_TIMEOUT);
    }

    /// Promises or accepts what a caller with this node's edition asks for, if it may.
    pub(super) fn vote(&mut self, request: &Request) {
        let votes = &mut self.swim.keeper.register.votes;
        let before = votes.clone();
        match request {
            Request::Prepare(ballot) => votes.promise(*ballot),
            Request::Accept(proposal) => votes.accept(proposal),
            Request::Count | Request::Chosen | Request::Counted(_) => {}
        }
        if *votes != before {
            self.store_register();
        }
    }

    pub(super) fn own_answer(&self, round: u32) -> RollAnswer {
        let register = &self.swim.keeper.register;
        RollAnswer { round, edition: register.roll.edition(), votes: register.votes.clone() }
    }

    /// Does what the call asks for. Returns whether it deserves an answer.
    fn follow_call(&mut self, call: &Call, sender: NodeId) -> bool {
        let Some(caller) = self.swim.table.find(sender).filter(|&slot| slot != ME) else {
            return false;
        };

        // Where those who hear of a leave stop counting the node, it must not count elsewhere.
        let is_released =
            self.swim.table.standing(ME) != Standing::Alive && !self.swim.keeper.is_exact();
        if self.swim.me().protocol < ROLL_SINCE || is_released {
            return false;
        }

        self.catch_up_with(call.edition, caller);
        if call.edition != self.swim.keeper.roll().edition() {
            return true;
        }

        if call.seeks_newcomers() && !self.swim.keeper.roll().contains(self.env.id.short()) {
            // A caller that has missed the leave would put this node back on the roll.
            if self.swim.table.standing(ME) != Standing::Alive {
                return false;
            }
            self.swim.keeper.is_candidate = true;
        }

        if self.swim.keeper.roll().exists() {
            self.vote(&call.request);
        }
        if let Request::Counted(age) = call.request {
            self.on_majority_reported(self.env.now.mono - age);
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
