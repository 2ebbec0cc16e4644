//! Tells [`Silences`] and [`Isolation`] what changes in the member table, and reads from them how
//! well this node is connected.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::detection::connection::{ConnectionState, Isolation, Surroundings};
use crate::detection::connectivity::{
    Connectedness, Connectivity, CutSigns, LivePeer, Silenced, Silences,
};
use crate::flow::suspicion_min;
use crate::membership::facts::Facts;
use crate::membership::table::{ME, Slot};
use crate::node::env::Env;
use crate::node::swim::{Swim, SwimCx};

#[derive(Debug, Default)]
pub(super) struct SilenceFeed {
    silences: Silences,
    pub isolation: Isolation,
    /// The index of the table that `silences` reflects.
    index: u64,
    /// The lost members whose port is closed. Their evidence may lack that, or be dropped.
    closed: BTreeMap<Slot, NodeId>,
    /// When addresses last refused a packet. There are at most as many as members.
    refusals: BTreeMap<SocketAddr, Time>,
}

/// A refusal explains the silence of a member for this many of the shortest suspicions.
const REFUSAL_LASTS: u32 = 8;

impl SwimCx<'_> {
    /// A cluster that shrinks in quick steps can lose more members than remain. It needs no vote to
    /// go on, but if a majority has removed them all, it need not wait for replacements either.
    /// A newcomer is told of those members too, perhaps after that majority was lost.
    pub(super) fn dismiss_agreed_losses(&mut self) {
        let silences = &self.swim.silence_feed.silences;
        let table = &self.swim.table;
        let still_counts = |slot| table.in_use(slot) && self.counted.still_counts(self.swim, slot);
        if silences.is_outnumbered_in_company(table.size())
            && (silences.is_inherited() || self.counted.is_held(self.swim))
            && !silences.slots_together().any(still_counts)
        {
            self.swim.silence_feed.silences.dismiss(self.env.now.mono);
        }
    }

    pub(super) fn review_start(&mut self) {
        if self.swim.synced && self.swim.silence_feed.isolation.awaits_confirmation() {
            let around = self.swim.surroundings(self.env);
            self.swim.silence_feed.isolation.review_start(around);
        }
    }
}

impl Swim {
    #[inline] // once for each input
    pub(crate) fn follow_silences(&mut self, env: &Env) {
        if self.silence_feed.index != self.table.index() {
            self.review_silences(env);
        }
    }

    pub(super) fn on_any_answer(&mut self, now: Time) {
        self.silence_feed.silences.on_answer(now);
        self.silence_feed.isolation.on_answer(now);
    }

    pub(crate) fn on_state_synced(&mut self) {
        self.silence_feed.isolation.on_sync();
    }

    pub(crate) fn on_witness(&mut self, asked_at: Time, now: Time) {
        let (live, absent) = (self.table.size(), self.absent().count());
        self.silence_feed.isolation.on_witness(asked_at, live, absent, now);
    }

    /// As of the last [`Swim::follow_silences`]. O(1) while all is calm.
    pub(crate) fn connection(&self, env: &Env) -> ConnectionState {
        match self.synced {
            true => self.silence_feed.isolation.state(self.surroundings(env)),
            false => ConnectionState::Joining,
        }
    }

    fn surroundings(&self, env: &Env) -> Surroundings {
        let (now, live) = (env.now.mono, self.table.size());
        let SilenceFeed { silences, isolation, .. } = &self.silence_feed;
        let suspicion = suspicion_min(&env.config, live);
        Surroundings {
            now,
            live,
            remembered: if isolation.awaits_confirmation() { self.remembered(env.now) } else { 0 },
            unanswered_since: silences.isolated_since(&self.peers(env), now, suspicion),
        }
    }

    /// No accuser tells of this if a sweep gives up the member, or if only the disk has named it.
    pub(crate) fn on_closed_port(&mut self, addr: SocketAddr, env: &Env) {
        let now = env.now.mono;
        let lasts = self.refusal_lasts(env);
        let SilenceFeed { silences, closed, refusals, .. } = &mut self.silence_feed;
        if refusals.len() >= self.table.len() + self.unmet.len() {
            refusals.retain(|&other, &mut at| other != addr && now.since(at) < lasts);
        }
        if refusals.len() < self.table.len() + self.unmet.len() {
            refusals.insert(addr, now);
        }

        let is_there = |&slot: &Slot| self.table.in_use(slot) && self.table.addr(slot) == addr;
        for slot in Vec::from_iter(silences.slots().filter(is_there)) {
            silences.remove(slot);
            closed.insert(slot, self.table.id(slot));
        }
        silences.count(self.table.size(), now);
    }

    pub(super) fn cut_signs(&self) -> CutSigns {
        CutSigns {
            live: self.table.size(),
            suspects: self.judge.suspects(),
            has_given_up: self.table.has_unconfirmed(),
        }
    }

    pub(crate) fn connectivity(&self, env: &Env) -> Connectivity {
        // For a moment after a start, the members on disk are not in the table yet.
        let unmet = || {
            let all = self.absent().skip(self.table.lost().len());
            all.filter(|(facts, _)| !self.silence_feed.refusals.contains_key(&facts.addr))
        };
        if self.unmet.len() > self.table.size() && unmet().count() > self.table.size() {
            return Connectivity {
                state: Connectedness::CutOff,
                since: unmet().map(|(_, since)| since).next(),
                silent: unmet().map(|(facts, _)| facts.id).collect(),
                is_inherited: true,
                ..Connectivity::default()
            };
        }

        let suspicion = suspicion_min(&env.config, self.table.size());
        self.silence_feed.silences.connectivity(&self.peers(env), env.now.mono, suspicion)
    }

    fn peers(&self, env: &Env) -> impl Iterator<Item = LivePeer> + Clone {
        let peer = |slot| LivePeer {
            id: self.table.id(slot),
            last_heard: self.table.last_heard(slot),
            is_suspect: self.table.is_suspect(slot),
        };
        // The last sender comes first, so that a calm node reads no other member.
        let is_peer = |&slot: &Slot| slot != ME && self.table.is_live(slot);
        let others = self.table.live().iter().copied().filter(|&slot| slot != self.sender);
        let peers = [self.sender].into_iter().filter(is_peer).chain(others);
        peers.filter(|&slot| !self.has_refused(slot, env)).map(peer)
    }

    pub(crate) fn has_closed_port(&self, member: NodeId) -> bool {
        self.table.find(member).is_some_and(|slot| self.silence_feed.closed.contains_key(&slot))
    }

    pub(crate) fn unmet_facts(&self, member: NodeId) -> Option<&Facts> {
        self.unmet.get(member).filter(|_| self.table.find(member).is_none())
    }

    #[inline(never)]
    fn review_silences(&mut self, env: &Env) {
        let now = env.now.mono;
        let index = std::mem::replace(&mut self.silence_feed.index, self.table.index());
        for slot in Vec::from_iter(self.table.changed_since(index)) {
            let is_lost = self.table.in_use(slot) && self.table.is_lost(slot);
            let lost = is_lost.then(|| self.table.id(slot));
            let feed = &self.silence_feed;
            let known = feed.silences.member_in(slot).or_else(|| feed.closed.get(&slot).copied());

            if known != lost {
                let loss = lost.map(|member| (member, self.how_silenced(slot, env)));
                let suspicion = suspicion_min(&env.config, self.table.size());
                let SilenceFeed { silences, closed, .. } = &mut self.silence_feed;
                silences.remove(slot);
                closed.remove(&slot);
                match loss {
                    Some((member, Some(how))) => silences.add(slot, member, how, now, suspicion),
                    Some((member, None)) => closed.extend([(slot, member)]),
                    None => {}
                }
                self.note_failure(slot, lost, env);
            }
            if is_lost && self.table.is_forgotten(slot) {
                self.silence_feed.silences.unlist(slot);
                self.silence_feed.isolation.failures().unlist(slot);
            }
        }
        self.silence_feed.silences.count(self.table.size(), now);
        self.silence_feed.isolation.failures().count(self.table.size(), now);
    }

    fn note_failure(&mut self, slot: Slot, lost: Option<NodeId>, env: &Env) {
        self.silence_feed.isolation.failures().remove(slot);
        // Only a disk gives the incarnation 0. Those members count as remembered.
        let Some(member) = lost.filter(|_| self.table.incarnation(slot) > 0) else { return };

        let (now, last_heard) = (env.now.mono, self.table.last_heard(slot));
        let age = self.gone_for(slot, now);
        let how = match last_heard {
            None if self.is_reported(slot, env) => Silenced::Reported { age },
            _ if self.silence_feed.closed.contains_key(&slot) => Silenced::Closed { last_heard },
            _ => Silenced::Witnessed { last_heard },
        };
        let suspicion = suspicion_min(&env.config, self.table.size());
        self.silence_feed.isolation.on_loss((slot, member), how, now, suspicion);
    }

    fn has_refused(&self, slot: Slot, env: &Env) -> bool {
        self.silence_feed.refusals.get(&self.table.addr(slot)).is_some_and(|&at| {
            self.table.last_heard(slot) <= Some(at)
                && env.now.mono.since(at) < self.refusal_lasts(env)
        })
    }

    fn refusal_lasts(&self, env: &Env) -> Duration {
        suspicion_min(&env.config, self.table.size()) * REFUSAL_LASTS
    }

    /// `None` if the process of this lost member is known to have ended.
    fn how_silenced(&self, slot: Slot, env: &Env) -> Option<Silenced> {
        if self.has_refused(slot, env) || self.accusers_of(slot).refusals() > 0 {
            return None;
        }

        Some(match self.is_reported(slot, env) {
            true => Silenced::Reported { age: self.gone_for(slot, env.now.mono) },
            false => Silenced::Witnessed { last_heard: self.table.last_heard(slot) },
        })
    }

    fn is_reported(&self, slot: Slot, env: &Env) -> bool {
        // Only a disk gives the incarnation 0, and only a peer an age beyond that of the record.
        self.table.incarnation(slot) == 0
            || self.gone_for(slot, env.now.mono) > env.now.mono.since(self.table.since(slot))
            || self.judge.case(slot).is_some_and(|case| case.outcome() == "reported")
    }
}
