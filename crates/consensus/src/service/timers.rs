//! The leader's timers, which decide when sessions and lock delays end. They read no clock.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::times::NODE_SILENCE_BEATS;
use crate::cluster::Health;
use crate::model::{Command, Session, SessionId, SessionSpec};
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
    fn retires(&self, node: &str) -> bool;
    fn check_passes(&self, node: &str, check: &str) -> Option<bool>;
}

struct SessionTimer {
    began: Instant,
    renewed: Instant,
    /// Since when one of its checks has been critical or missing.
    failing: Option<Instant>,
    /// Since when its node has not been alive.
    absent: Option<Instant>,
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
        SessionTimer { began: now, renewed: now, failing: None, absent: None, ended: None }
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
        if silence < beat * NODE_SILENCE_BEATS {
            self.absent = None;
        } else if self.has_lost_node(spec, silence >= beat * UNKNOWN_NODE_BEATS, gossip, beat, now)
        {
            return true;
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

    /// For a silent node. Every session ends with a node that is no member any more, as in Consul,
    /// but one without `serfHealth` outlasts a failure and a restart.
    fn has_lost_node(
        &mut self,
        spec: &SessionSpec,
        is_long_silent: bool,
        gossip: &impl Gossip,
        beat: Duration,
        now: Instant,
    ) -> bool {
        let health = gossip.health(&spec.node);
        let is_absent = !matches!(health, Some(Health::Alive | Health::Suspect));
        self.absent = is_absent.then(|| self.absent.unwrap_or(now));
        let Some(absence) = self.absent.map(|since| now - since) else { return false };
        match health {
            _ if spec.follows_node => health.is_some() || is_long_silent,
            Some(Health::Failed) => false,
            // A node that has restarted is silent all the time, so its holders get their time now.
            _ if gossip.retires(&spec.node) => absence >= beat * NODE_SILENCE_BEATS,
            _ => absence >= RESTART_TIME,
        }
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
/// How long a node that has left without retiring may take to come back.
const RESTART_TIME: Duration = Duration::from_secs(60);
/// Further commands wait for the next turn, so that a mass expiry does not hold up other work.
const COMMANDS_PER_TURN: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Behavior, Bytes, Operation};

    const BEAT: Duration = Duration::from_millis(100);
    const ID: SessionId = SessionId([1; 16]);
    const EXPIRE: Command = Command::ExpireSession { id: ID, term: 1 };

    struct Leader {
        state: State,
        timers: Timers,
        now: Instant,
        says: Says,
    }

    struct Says(Option<Health>, Option<bool>);

    impl Gossip for Says {
        fn health(&self, _: &str) -> Option<Health> {
            self.0
        }

        fn retires(&self, _: &str) -> bool {
            false
        }

        fn check_passes(&self, _: &str, _: &str) -> Option<bool> {
            self.1
        }
    }

    impl Leader {
        fn with_session(change: impl FnOnce(&mut SessionSpec)) -> Leader {
            let mut spec = SessionSpec {
                name: String::new(),
                node: "n".to_owned(),
                follows_node: false,
                node_checks: Vec::new(),
                service_checks: Vec::new(),
                ttl: None,
                ttl_text: String::new(),
                lock_delay: Duration::from_secs(15),
                behavior: Behavior::Release,
            };
            change(&mut spec);
            let (mut timers, says) = (Timers::new(BEAT), Says(Some(Health::Alive), Some(true)));
            timers.of(1);
            let mut leader = Leader { state: State::new(0), timers, now: Instant::now(), says };
            leader.apply(Command::CreateSession { id: ID, spec });
            leader
        }

        fn apply(&mut self, command: Command) {
            self.state.apply(self.state.index() + 1, 1, Some(&command)).unwrap();
        }

        /// The first command within so many heartbeats, and the heartbeats that passed before it.
        fn run(&mut self, beats: u32) -> Option<(u32, Command)> {
            (0..beats).find_map(|beat| {
                let due = self.timers.turn(&self.state, &self.says, self.now);
                self.now += BEAT;
                due.into_iter().next().map(|command| (beat, command))
            })
        }
    }

    fn with_ttl() -> Leader {
        Leader::with_session(|spec| spec.ttl = Some(Duration::from_secs(10)))
    }

    #[test]
    fn a_session_lasts_twice_its_ttl_from_its_last_renewal() {
        let mut leader = with_ttl();
        assert_eq!(leader.run(199), None);
        assert!(leader.timers.renew(ID, leader.now));
        assert_eq!(leader.run(999), Some((200, EXPIRE)));
        assert!(!leader.timers.renew(ID, leader.now), "its end may commit at any time");
        assert_eq!(leader.run(999), Some((REPEAT_BEATS - 1, EXPIRE)));
    }

    #[test]
    fn a_new_term_and_a_time_without_a_majority_restart_the_timers() {
        let mut leader = with_ttl();
        assert_eq!(leader.run(150), None);
        leader.now += Duration::from_secs(60);
        assert_eq!(leader.run(150), None);
        leader.timers.of(2);
        assert_eq!(leader.run(999), Some((200, Command::ExpireSession { id: ID, term: 2 })));
        assert!(leader.timers.of(1).is_none());
    }

    #[test]
    fn a_session_follows_its_node_only_if_that_is_both_failed_and_silent() {
        let mut leader = Leader::with_session(|spec| spec.follows_node = true);
        leader.says.0 = Some(Health::Suspect);
        assert_eq!(leader.run(999), None, "silent, but not failed");
        leader.says.0 = Some(Health::Failed);
        for _ in 0..10 {
            assert!(leader.timers.hear("n", &leader.state, leader.now));
            assert_eq!(leader.run(NODE_SILENCE_BEATS - 1), None, "failed, but heard");
        }
        assert_eq!(leader.run(999), Some((1, EXPIRE)));
        assert!(!leader.timers.hear("other", &leader.state, leader.now));

        let mut without_checks = Leader::with_session(|_| {});
        without_checks.says = Says(Some(Health::Failed), Some(false));
        assert_eq!(without_checks.run(999), None);
    }

    #[test]
    fn gossip_may_lag_before_a_check_or_an_unknown_node_ends_a_session() {
        for (says, beats) in [
            (Says(Some(Health::Alive), Some(false)), CRITICAL_BEATS),
            (Says(Some(Health::Alive), None), MISSING_BEATS),
            (Says(None, Some(true)), UNKNOWN_NODE_BEATS),
        ] {
            let mut leader = Leader::with_session(|spec| {
                (spec.follows_node, spec.service_checks) = (true, vec!["web".to_owned()]);
            });
            leader.says = says;
            assert_eq!(leader.run(999), Some((beats, EXPIRE)));
        }
    }

    #[test]
    fn a_lock_delay_ends_after_its_time() {
        let (mut leader, key) = (with_ttl(), Bytes::default());
        leader.apply(Command::ClosePrefix { prefix: key.clone() });
        leader.apply(Command::OpenPrefix { prefix: key.clone(), withhold: None });
        let lock = Operation::Lock { key: b"k"[..].into(), value: key, flags: 0, session: ID };
        leader.apply(Command::Transact(vec![lock]));
        leader.apply(Command::DestroySession { id: ID });
        let began = leader.state.index();
        assert_eq!(leader.run(999), Some((150, Command::EndDelay { began, term: 1 })));
    }
}
