//! Finds the leader, and keeps in contact with it while this node has sessions or waiting requests.
//!
//! Each confirmed contact extends a lease, counted from the moment of sending. The leader ends the
//! sessions of a failed node only after a longer silence, so their holders notice first.
//!
//! If the leader cannot be reached but a follower can, the contact and all requests go through that
//! follower until the leader answers again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Shared;
use super::messages::{Answer, Refusal, Request, Task};
use super::times::{CONTACT_BEATS, DOUBT_BEATS, LEASE_BEATS};
use crate::machine::locked;
use crate::model::LogId;

#[derive(Default)]
pub(super) struct Contact {
    state: Mutex<State>,
    /// Wakes the task, because a request needs a leader now.
    needed: Notify,
    found: Notify,
    /// As `found`, but not if the known leader has only answered again.
    found_another: Notify,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    /// The voter that takes the requests.
    pub(super) name: Arc<str>,
    /// That voter does not lead, but passes them on.
    pub(super) is_relay: bool,
    pub(super) log: LogId,
    pub(super) term: u64,
}

/// How a voter is asked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Direct,
    /// A follower waits a little, in case that it is elected.
    Patient,
    Relayed,
}

/// Keeps the contact up.
pub(super) struct Interest<'a>(&'a Contact);

#[derive(Default)]
struct State {
    /// With the time of its last answer. `None` while the task searches.
    leader: Option<(Leader, Instant)>,
    /// When the lease began; `None` while no task runs.
    lease: Option<Instant>,
    interests: usize,
    /// The last time at which this node is known to have had sessions.
    had_sessions: Option<Instant>,
    /// When each voter last answered, or the leader vouched for it.
    answered: BTreeMap<String, Instant>,
}

impl Leader {
    pub(super) fn request(&self, task: Task) -> Request {
        match self.is_relay {
            true => Request::Relay { log: self.log, task, secret: Default::default() },
            false => Request::Leader { log: self.log, task, secret: Default::default() },
        }
    }
}

impl Contact {
    /// The leader has answered a request.
    pub(super) fn heard_from(&self, leader: &Leader) {
        if let Some((_, heard)) = locked(&self.state).leader.as_mut().filter(|it| it.0 == *leader) {
            *heard = Instant::now();
        }
    }

    /// The leader has refused a request, or could not be reached.
    pub(super) fn forget(&self, leader: &Leader) {
        locked(&self.state).leader.take_if(|(known, _)| known == leader);
    }

    /// Completes when a leader of a later term, or of a later log, is confirmed.
    pub(super) async fn replaced(&self, leader: &Leader) {
        self.next_instead(leader, false).await;
    }

    /// Also completes when the same leader is confirmed on another path.
    pub(super) async fn moved(&self, leader: &Leader) {
        self.next_instead(leader, true).await;
    }

    async fn next_instead(&self, leader: &Leader, path_counts: bool) {
        let began = Instant::now();
        let is_later = |(known, heard): &(Leader, Instant)| match known.log == leader.log {
            true if known.term == leader.term => path_counts && known != leader && *heard > began,
            true => known.term > leader.term,
            false => *heard > began,
        };
        loop {
            let found = match &locked(&self.state).leader {
                Some(known) if is_later(known) => return,
                // Otherwise every waiting read would be woken twice a second.
                Some((known, _)) if known == leader => self.found_another.notified(),
                _ => self.found.notified(),
            };
            found.await;
        }
    }

    /// The contact stays up until the leader says that this node has no sessions any more.
    pub(super) fn note_session(&self) {
        locked(&self.state).had_sessions = Some(Instant::now());
    }
}

impl Shared {
    /// Starts the contact if necessary. Its lease then counts from `since`.
    pub(super) fn keep_contact(self: &Arc<Self>, since: Instant) -> Interest<'_> {
        let mut state = locked(&self.contact.state);
        state.interests += 1;
        if state.lease.is_none() {
            state.lease = Some(since);
            self.tasks.spawn(self.clone().run_contact());
        }
        Interest(&self.contact)
    }

    /// The leader, if it has answered lately. A write to one that is long gone would have an unknown
    /// outcome.
    pub(super) fn recent_leader(&self) -> Option<Leader> {
        let log = self.knowledge.directory()?.founding.log;
        let state = locked(&self.contact.state);
        let (leader, heard) = state.leader.as_ref().filter(|(leader, _)| leader.log == log)?;
        (heard.elapsed() < self.beats(2 * CONTACT_BEATS)).then(|| leader.clone())
    }

    /// Needs an [`Interest`].
    pub(super) async fn next_leader(&self) -> Leader {
        loop {
            let found = self.contact.found.notified();
            if let Some(leader) = self.recent_leader() {
                return leader;
            }
            self.contact.needed.notify_one();
            found.await;
        }
    }

    /// Completes when the lease has run out. Needs an [`Interest`].
    pub(super) async fn lease_lost(&self) {
        let end = || locked(&self.contact.state).lease.map(|at| at + self.beats(LEASE_BEATS));
        while let Some(end) = end().filter(|end| *end > Instant::now()) {
            sleep_until(end).await;
        }
    }

    /// The voters that have not answered lately.
    pub(super) fn silent_voters(&self) -> Vec<String> {
        let (directory, state) = (self.knowledge.directory(), locked(&self.contact.state));
        let is_recent = |at: &Instant| at.elapsed() < self.beats(3 * CONTACT_BEATS);
        let voters = directory.iter().flat_map(|directory| &directory.voters);
        let silent = voters.filter(|voter| !state.answered.get(&voter.name).is_some_and(is_recent));
        let mut names: Vec<String> = silent.map(|voter| voter.name.clone()).collect();
        names.dedup();
        names
    }

    async fn run_contact(self: Arc<Self>) {
        loop {
            let (known, began) = (self.recent_leader(), Instant::now());
            let asked = async {
                let Leader { name, log, is_relay, .. } = known.as_ref()?;
                self.touch(name, *log, if *is_relay { Way::Relayed } else { Way::Direct }).await
            };
            if !matches!(timeout(self.beats(DOUBT_BEATS), asked).await, Ok(Some(()))) {
                locked(&self.contact.state).leader = None;
                self.search(&[Way::Patient, Way::Relayed]).await;
            }
            while let Some(leader) = self.recent_leader() {
                let direct = leader.is_relay.then(|| self.search(&[Way::Patient]));
                tokio::select! {
                    biased;
                    () = sleep_until(began + self.beats(CONTACT_BEATS)) => break,
                    () = self.contact.needed.notified() => {}
                    Some(()) = OptionFuture::from(direct) => {}
                }
            }
            let mut state = locked(&self.contact.state);
            // Without this task, a busy node would never go back to the direct path.
            let is_relayed = state.leader.as_ref().is_some_and(|(leader, _)| leader.is_relay);
            if state.interests == 0 && state.had_sessions.is_none() && !is_relayed {
                state.lease = None;
                return;
            }
        }
    }

    /// Asks all voters until one is confirmed as leader, the voters change, or a lease has passed.
    async fn search(&self, ways: &[Way]) {
        let changed = self.knowledge.next_change();
        let directory = self.knowledge.directory();
        let voters = directory.iter().flat_map(|it| it.voters.iter().map(|v| (v, it.founding.log)));
        let ask = async |name: &str, log, way| {
            let pause = if way == Way::Relayed { self.beats(DOUBT_BEATS) } else { self.heartbeat };
            // A leader that can be reached has answered before any voter is asked to relay.
            if way == Way::Relayed {
                sleep(pause).await;
            }
            while self.touch(name, log, way).await.is_none() {
                sleep(pause).await;
            }
        };
        let mut asking = FuturesUnordered::new();
        for (voter, log) in voters {
            let is_useful = |way: &&Way| **way != Way::Relayed || voter.name != self.cluster.name();
            asking.extend(ways.iter().filter(is_useful).map(|way| ask(&voter.name, log, *way)));
        }
        tokio::select! {
            biased;
            Some(()) = asking.next() => {}
            () = changed => {}
            () = sleep(self.beats(LEASE_BEATS)) => {}
        }
    }

    /// Returns something if a majority has confirmed this voter as leader, or the one that it follows.
    async fn touch(&self, name: &str, log: LogId, way: Way) -> Option<()> {
        let (patient, is_relay) = (way == Way::Patient, way == Way::Relayed);
        let task = Task::Contact { node: self.cluster.name().to_owned(), patient };
        let (leader, sent) = (Leader { name: name.into(), is_relay, log, term: 0 }, Instant::now());
        // A relay may be waiting for a leader that has died, and would find the next one sooner.
        let limit = self.beats(if is_relay { 2 * CONTACT_BEATS } else { LEASE_BEATS });
        let reply = self.ask(name, leader.request(task), limit).await;
        let (directory, now) = (self.knowledge.directory()?, Instant::now());
        let mut state = locked(&self.contact.state);
        if let Ok(Err(Refusal::NotLeader)) = reply {
            state.answered.insert(name.to_owned(), now);
        }
        let Ok(Ok(Answer::Contact { term, has_sessions, silent })) = reply else { return None };
        if directory.founding.log != log {
            return None;
        }
        let heard = directory.voters.iter().filter(|voter| !silent.contains(&voter.name));
        state.answered = heard.map(|voter| (voter.name.clone(), now)).collect();
        let leader = Leader { term, ..leader };
        if state.leader.as_ref().is_none_or(|(known, _)| *known != leader) {
            self.contact.found_another.notify_waiters();
        }
        state.leader = Some((leader, now));
        state.lease = state.lease.max(Some(sent));
        match has_sessions {
            true => state.had_sessions = state.had_sessions.max(Some(sent)),
            // A session that began meanwhile may be missing from this answer.
            false => drop(state.had_sessions.take_if(|at| *at < sent)),
        }
        self.contact.found.notify_waiters();
        Some(())
    }
}

impl Drop for Interest<'_> {
    fn drop(&mut self) {
        locked(&self.0.state).interests -= 1;
    }
}
