//! The leader's timers, which decide when sessions and lock delays end. They read no clock.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::times::NODE_SILENCE_BEATS;
use crate::cluster::Health;
use crate::model::{Command, Session, SessionId};
use crate::state::State;

/// Valid for one term. A timer starts when this leader first sees its session or delay.
pub(super) struct Timers {
    heartbeat: Duration,
    term: u64,
    sessions: BTreeMap<SessionId, SessionTimer>,
    /// The nodes that have sessions, and when each was last heard.
    nodes: BTreeMap<String, Instant>,
    /// When each lock delay is due, by the index at which it began.
    delays: BTreeMap<u64, Instant>,
    /// The index of the sessions that `nodes` reflects.
    seen: Option<u64>,
    last_turn: Option<Instant>,
}

/// What gossip says.
pub(super) trait Gossip {
    fn health(&self, node: &str) -> Option<Health>;
    fn check_passes(&self, node: &str, check: &str) -> Option<bool>;
}

struct SessionTimer {
    began: Instant,
    renewed: Instant,
    /// Since when one of its checks has been critical or missing.
    failing: Option<Instant>,
    /// When its end was last proposed. From then on, it cannot be renewed.
    ended: Option<Instant>,
}

impl Timers {
    pub(super) fn new(heartbeat: Duration) -> Timers {
        let (sessions, nodes, delays) = Default::default();
        Timers { heartbeat, term: 0, sessions, nodes, delays, seen: None, last_turn: None }
    }

    /// The timers of this term; `None` if a later one has begun.
    pub(super) fn of(&mut self, term: u64) -> Option<&mut Timers> {
        if term > self.term {
            *self = Timers { term, ..Timers::new(self.heartbeat) };
        }
        (term == self.term).then_some(self)
    }

    /// Returns false if the end of the session has been proposed.
    pub(super) fn renew(&mut self, id: SessionId, now: Instant) -> bool {
        let timer = self.sessions.entry(id).or_insert(SessionTimer::new(now));
        timer.renewed = now;
        timer.ended.is_none()
    }

    /// Notes a contact, and returns whether the node has sessions.
    pub(super) fn hear(&mut self, node: &str, state: &State, now: Instant) -> bool {
        if !self.nodes.contains_key(node) {
            self.follow(state, now);
        }
        self.nodes.get_mut(node).map(|heard| *heard = now).is_some()
    }

    /// The commands that are due. Call it every heartbeat while this leader has a majority.
    pub(super) fn turn(
        &mut self,
        state: &State,
        gossip: &impl Gossip,
        now: Instant,
    ) -> Vec<Command> {
        let (beat, term) = (self.heartbeat, self.term);
        // Nobody could renew while this leader was paused or had no majority.
        if self.last_turn.replace(now).is_some_and(|last| now - last > beat * GAP_BEATS) {
            self.sessions.values_mut().for_each(|timer| timer.restart(now));
        }
        self.follow(state, now);
        let mut due = Vec::new();
        for session in state.sessions() {
            let timer = self.sessions.entry(session.id).or_insert(SessionTimer::new(now));
            let heard = self.nodes.get(&session.spec.node).copied();
            let ends = match timer.ended {
                Some(proposed) => now - proposed >= beat * REPEAT_BEATS,
                None => timer.has_run_out(session, heard, gossip, beat, now),
            };
            if ends && due.len() < COMMANDS_PER_TURN {
                timer.ended = Some(now);
                due.push(Command::ExpireSession { id: session.id, term });
            }
        }
        let before = std::mem::take(&mut self.delays);
        for (began, delay) in state.delays() {
            let mut end = before.get(&began).copied().unwrap_or(now + delay);
            if end <= now && due.len() < COMMANDS_PER_TURN {
                end = now + beat * REPEAT_BEATS;
                due.push(Command::EndDelay { began, term });
            }
            self.delays.insert(began, end);
        }
        due
    }

    fn follow(&mut self, state: &State, now: Instant) {
        if self.seen.replace(state.sessions_index()) == Some(state.sessions_index()) {
            return;
        }
        self.sessions.retain(|id, _| state.session(*id).is_some());
        let before = std::mem::take(&mut self.nodes);
        for node in state.sessions().map(|session| &session.spec.node) {
            if !self.nodes.contains_key(node) {
                self.nodes.insert(node.clone(), before.get(node).copied().unwrap_or(now));
            }
        }
    }
}

impl SessionTimer {
    fn new(now: Instant) -> SessionTimer {
        SessionTimer { began: now, renewed: now, failing: None, ended: None }
    }

    fn restart(&mut self, now: Instant) {
        *self = SessionTimer { ended: self.ended, ..SessionTimer::new(now) };
    }

    fn has_run_out(
        &mut self,
        Session { spec, .. }: &Session,
        heard: Option<Instant>,
        gossip: &impl Gossip,
        beat: Duration,
        now: Instant,
    ) -> bool {
        // Twice the TTL, as in Consul. Patroni relies on that.
        if spec.ttl.is_some_and(|ttl| now - self.renewed >= 2 * ttl) {
            return true;
        }
        let silence = now - heard.map_or(self.began, |heard| heard.max(self.began));
        if spec.follows_node && silence >= beat * NODE_SILENCE_BEATS {
            match gossip.health(&spec.node) {
                Some(Health::Failed | Health::Left) => return true,
                None if silence >= beat * UNKNOWN_NODE_BEATS => return true,
                _ => {}
            }
        }
        let checks = spec.node_checks.iter().chain(&spec.service_checks);
        let patience = checks.filter_map(|check| match gossip.check_passes(&spec.node, check) {
            Some(true) => None,
            Some(false) => Some(CRITICAL_BEATS),
            None => Some(MISSING_BEATS),
        });
        let patience = patience.min();
        self.failing = patience.map(|_| self.failing.unwrap_or(now));
        self.failing.zip(patience).is_some_and(|(since, beats)| now - since >= beat * beats)
    }
}

/// A longer gap between two turns restarts the timers of sessions.
const GAP_BEATS: u32 = 10;
/// A command that has had no effect is proposed again after this time.
const REPEAT_BEATS: u32 = 10;
// Gossip may bring a node or a check to the leader later than its session.
const UNKNOWN_NODE_BEATS: u32 = 100;
const CRITICAL_BEATS: u32 = 5;
const MISSING_BEATS: u32 = 30;
/// Further commands wait for the next turn, so that a mass expiry does not hold up other work.
const COMMANDS_PER_TURN: usize = 512;
