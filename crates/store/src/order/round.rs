//! One round of a leader. Unlike that of a request, it needs the leader's own vote and a majority in
//! each layout, ends with its epoch, and gives up early, because another owner may do better.

use std::time::Duration;

use tidings_proto::Time;

use super::Leader;
use crate::ballot::{Motion, Vote};
use crate::config::Fault;
use crate::io::{Copies, Refusal, Silent};
use crate::message::{Answer, Outcome, Question, Trust};
use crate::node::{Ask, Node};
use crate::ring::{Member, Ring};
use crate::slot::Partition;

pub(super) struct Votes {
    pub(super) all: Vec<Vote>,
    pub(super) copies: Copies,
    /// See `node/shadows.rs`.
    pub(super) is_blind: bool,
    /// Whether a quorum has room for additions, and the voters that have none.
    pub(super) has_room: bool,
    pub(super) full: Vec<Silent>,
    /// Whether a quorum has the records of the batch that a read has named as decided.
    pub(super) has_written: bool,
}

/// Why a round has ended without a quorum.
pub(super) enum Halt {
    /// Tombstones were removed meanwhile, so what the leader has read may be void.
    Fenced,
    /// An owner has promised a later ballot, or the epoch has ended.
    Deposed,
    Silent(Vec<Silent>),
}

struct Poll<'a> {
    ring: &'a Ring,
    partition: Partition,
    motion: Motion,
    /// In the order in which they are asked.
    voters: Vec<Voter<'a>>,
    began: Time,
    /// Set once the others are a quorum: when this node's own disk counts as stalled.
    own_due: Option<Time>,
}

struct Voter<'a> {
    member: &'a Member,
    state: State,
}

enum State {
    Unasked,
    Asked { at: Time },
    Voted(Vote),
    Refused { why: Refusal, again: Time },
}

/// The place of this node among the voters.
const LEADER: usize = 0;
/// The least pause before an owner that has refused is asked again.
const RETRY: Duration = Duration::from_millis(2);

impl Leader<'_> {
    pub(super) async fn round(&self, motion: Motion) -> Result<Votes, Halt> {
        let Leader { task, ring, scope, .. } = *self;
        let mut poll = Poll::new(&task.node(), ring, scope.partition, motion);
        let settled = task.node().fence(scope.partition).settled;
        let mut until = Time::ZERO;
        task.begin_round();

        loop {
            while let Some((place, outcome)) = task.next(until).await {
                poll.take(&mut task.node(), place, outcome)?;
                until = Time::ZERO;
            }
            until = Time::ZERO;

            // An earlier answer may be from an owner that was rolled back to before this fence.
            let mut node = task.node();
            let has_settled = node.fence(scope.partition).settled > settled;
            if node.is_fenced(scope) || poll.reads() && has_settled {
                return Err(Halt::Fenced);
            }
            // B9: a ballot ends with its epoch.
            if node.epoch() != ring.epoch {
                return Err(Halt::Deposed);
            }
            // B6: no other owner hears of a motion that the leader has refused.
            if let State::Refused { why, .. } = poll.voters[LEADER].state {
                return Err(Halt::Silent(node.as_silent(why)));
            }

            if let Some(place) = poll.next_to_ask(&node) {
                let question = poll.ask(place, node.now.mono);
                let to = poll.voters[place].member;
                drop(node);
                task.call(place, Ask { to, epoch: ring.epoch, scope: Some(scope), question });
            } else if poll.is_met(&node) {
                return Ok(poll.end(&mut node));
            } else {
                until = poll.watch(&mut node)?;
            }
        }
    }
}

impl<'a> Poll<'a> {
    fn new(node: &Node, ring: &'a Ring, partition: Partition, motion: Motion) -> Poll<'a> {
        let unasked = |member| Voter { member, state: State::Unasked };
        let mut voters = Vec::from_iter(ring.owners(partition).map(unasked));
        voters.sort_by_key(|Voter { member, .. }| {
            let health = node.peers.health(&member.name);
            let distance = health.rtt.map(|rtt| rtt.as_millis());
            let has_slow_disk = node.speeds.is_slow(&member.name);
            (member.id != node.id, health.has_failed, health.is_slow, has_slow_disk, distance)
        });

        assert_eq!(voters[LEADER].member.id, node.id, "B6: the leader handles each call first");
        Poll { ring, partition, motion, voters, began: node.now.mono, own_due: None }
    }

    fn reads(&self) -> bool {
        matches!(self.motion, Motion::Read { .. })
    }

    fn ask(&mut self, place: usize, now: Time) -> Question {
        // A batch that may be decided has to end, or no delete could follow it.
        let state = &mut self.voters[place].state;
        let insists = place == LEADER || matches!(state, State::Refused { why: Refusal::Full, .. });
        *state = State::Asked { at: now };
        Question::Vote { motion: self.motion.clone(), insists }
    }

    fn take(&mut self, node: &mut Node, place: usize, outcome: Outcome) -> Result<(), Halt> {
        let again = node.now.mono + node.now.mono.since(self.began).max(RETRY);
        self.voters[place].state = match outcome {
            Ok(Answer::Outbid(ballot)) => {
                node.note_leader(self.partition, ballot);
                return Err(Halt::Deposed);
            }
            Ok(Answer::Voted(vote)) if node.config.has(Fault::VotesUnheard) => {
                State::Voted(Vote { trust: Trust::Whole, ..vote })
            }
            Ok(Answer::Voted(vote)) => State::Voted(vote),
            Ok(_) => State::Refused { why: Refusal::Invalid, again },
            Err(why) => State::Refused { why, again },
        };
        Ok(())
    }

    /// B9: a quorum is a majority in each layout that takes writes.
    fn are_enough(&self, counts: impl Fn(&Voter<'_>) -> bool) -> bool {
        self.ring.write_layouts().all(|layout| {
            let counted = self.voters.iter().filter(|voter| counts(voter));
            let owners = counted.filter(|voter| layout.owns(voter.member.id, self.partition));
            owners.count() >= layout.majority()
        })
    }

    /// B7: an owner that may have forgotten a vote counts only if no better one can be had. The
    /// same goes for a full one in a read, which would make the batch refuse additions.
    fn is_good(&self, voter: &Voter<'_>) -> bool {
        let is_good = |vote: &Vote| vote.trust == Trust::Whole && !(vote.is_full && self.reads());
        voter.vote().is_some_and(is_good)
    }

    /// A read asks only as many as it needs.
    fn next_to_ask(&self, node: &Node) -> Option<usize> {
        let lacks_votes =
            |wait| !self.are_enough(|voter| self.is_good(voter) || voter.is_awaited(node, wait));
        let unasked = self.voters.iter().position(|voter| matches!(voter.state, State::Unasked));
        if unasked.is_some() && (!self.reads() || lacks_votes(node.config.hedge)) {
            return unasked;
        }

        let is_due = |voter: &Voter<'_>| voter.retry().is_some_and(|again| again <= node.now.mono);
        self.voters.iter().position(is_due).filter(|_| lacks_votes(node.config.patience))
    }

    fn is_met(&self, node: &Node) -> bool {
        // B6: every quorum includes the leader, where a vote that another has forgotten is found.
        if self.voters[LEADER].vote().is_none() {
            return false;
        }
        if self.are_enough(|voter| self.is_good(voter)) {
            return true;
        }

        let patience = node.config.patience;
        let may_still_vote = |voter: &Voter<'_>| {
            voter.is_awaited(node, patience)
                || voter.retry().is_some_and(|again| again < self.began + patience)
        };
        self.are_enough(|voter| voter.vote().is_some()) && !self.voters.iter().any(may_still_vote)
    }

    /// Returns when to look again, unless that is of no use.
    fn watch(&mut self, node: &mut Node) -> Result<Time, Halt> {
        let now = node.now.mono;
        if self.is_own_disk_stalled(node) {
            node.orders.stalled_commit = node.shelf.journal.last_commit();
            return Err(Halt::Silent(node.as_silent(Refusal::Busy)));
        }

        for voter in &self.voters {
            if matches!(voter.state, State::Asked { at } if now >= at + node.config.heartbeat) {
                node.ping(voter.member);
            }
        }

        if !self.are_enough(|voter| self.failure_of(voter, node).is_none()) {
            let blame = |voter: &Voter<'_>| {
                Some(Silent { name: voter.member.name.clone(), why: self.failure_of(voter, node)? })
            };
            return Err(Halt::Silent(self.voters.iter().filter_map(blame).collect()));
        }

        let retries = self.voters.iter().filter_map(Voter::retry).filter(|&again| again > now);
        Ok(retries.fold(now + node.config.hedge, Time::min))
    }

    /// Whether one commit hangs, for which the verdict of `node/speeds.rs` would come too late.
    ///
    /// The wait grows with that for the others. Where all disks are slow, no leader would be faster.
    fn is_own_disk_stalled(&mut self, node: &mut Node) -> bool {
        if self.voters[LEADER].vote().is_some() || !self.are_enough(|voter| voter.vote().is_some())
        {
            return false;
        }

        let now = node.now.mono;
        let grace = 4 * node.config.heartbeat + 8 * now.since(self.began);
        if now < *self.own_due.get_or_insert(now + grace) {
            return false;
        }

        // If this node lacks CPU, its commits seem to be late, and so do the answers to its pings.
        let extra = self.voters.iter().map(|voter| node.extra_patience(voter.member)).max();
        let mut limit = 2 * node.config.heartbeat + extra.unwrap_or_default();

        // The others have done no better, so a disk that is merely slow would restart their duel.
        if node.orders.of(self.partition).contest.is_in_truce(now) {
            limit = limit.max(node.config.timeout / 4);
        }
        node.speeds.own.stalled_for() >= limit
    }

    /// Why no vote can be expected from this owner, if so.
    fn failure_of(&self, voter: &Voter<'_>, node: &Node) -> Option<Refusal> {
        // A large batch keeps its owners busy, and the next leader would have to repeat it.
        let leniency = match self.motion {
            Motion::Prepare(_) | Motion::Read { .. } => 1,
            Motion::Accept(_) | Motion::AcceptAbridged(_) | Motion::Write { .. } => 4,
        };
        let is_late = node.now.mono.since(self.began) >= node.config.timeout / 2;
        match voter.state {
            State::Asked { .. } if node.is_mute(voter.member, leniency) => Some(Refusal::Silent),
            State::Refused { why, .. } if is_late || voter.retry().is_none() => Some(why),
            _ => None,
        }
    }

    fn end(self, node: &mut Node) -> Votes {
        assert!(self.are_enough(|voter| voter.vote().is_some()), "B9: a round needs a quorum");
        let has_quorum =
            |test: fn(&Vote) -> bool| self.are_enough(|voter| voter.vote().is_some_and(test));
        let is_whole = has_quorum(|vote| vote.trust == Trust::Whole);
        let has_room = has_quorum(|vote| !vote.is_full);
        let has_written = has_quorum(|vote| vote.has_written);
        let owners = self.voters.len();

        let mut all = Vec::new();
        let mut full = Vec::new();
        for Voter { member, state } in self.voters {
            match state {
                State::Voted(vote) => {
                    if vote.is_full {
                        full.push(Silent { name: member.name.clone(), why: Refusal::Full });
                    }
                    all.push(vote);
                }
                State::Asked { at } if at + node.config.hedge <= node.now.mono => {
                    node.peers.note_slow(&member.name);
                }
                _ => {}
            }
        }

        // B7: all owners together include the leader of any vote that one of them has forgotten.
        let is_blind = !is_whole && all.len() < owners;
        let copies = Copies { epoch: self.ring.epoch, owners: all.len(), hints: 0 };
        Votes { all, copies, is_blind, has_room, full, has_written }
    }
}

impl Votes {
    pub(super) fn has_shadows(&self) -> bool {
        self.all.iter().any(|vote| vote.has_shadows)
    }
}

impl Voter<'_> {
    fn vote(&self) -> Option<&Vote> {
        if let State::Voted(vote) = &self.state { Some(vote) } else { None }
    }

    /// When to ask again, after a refusal that may pass.
    fn retry(&self) -> Option<Time> {
        match self.state {
            State::Refused { why: Refusal::Epoch | Refusal::Full, again } => Some(again),
            _ => None,
        }
    }

    fn is_awaited(&self, node: &Node, wait: Duration) -> bool {
        matches!(self.state, State::Asked { at } if node.now.mono < at + wait)
            && !node.suspects(self.member)
    }
}
