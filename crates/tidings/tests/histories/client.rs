//! A client, which sends random requests through the node on its machine and records the answers.

use std::sync::Arc;
use std::time::Duration;

use tidings_consensus::model::{
    Behavior, Bytes, Entry, Failure, Operation, Scope, SessionId, SessionSpec, Transacted,
};
use tidings_consensus::service::Consistency;
use tidings_consensus::{Consensus, Error};
use tidings_proto::base::rng::Rng;
use tokio::time::sleep;

use crate::cluster::{Cluster, NAMES};
use crate::model::{Answer, Call, Event, Holder, Session};

const GROUPS: usize = 2;
/// The keys of a group are its two registers and this one.
const LOCK: usize = 2;

pub(crate) struct Client {
    cluster: Arc<Cluster>,
    machine: usize,
    rng: Rng,
    written: u64,
    groups: [Group; GROUPS],
}

/// What a client believes about a group.
#[derive(Clone, Copy, Default)]
struct Group {
    /// The value and the index that it has last seen in each register.
    seen: [(u64, u64); 2],
    session: Option<Session>,
    holds: bool,
}

impl Client {
    pub(crate) fn new(cluster: &Arc<Cluster>, machine: usize) -> Client {
        let (rng, groups) = (cluster.rng(), Default::default());
        Client { cluster: cluster.clone(), machine, rng, written: 0, groups }
    }

    pub(crate) async fn work(mut self) -> Client {
        while self.pause().await {
            let group = self.rng.index(GROUPS);
            for _ in 0..=self.rng.below(3) {
                match self.choose(group) {
                    Some(call) => _ = self.request(group, call).await,
                    None => self.create_session(group).await,
                }
            }
        }
        self
    }

    /// Reads what has survived, and then writes. Returns when both have succeeded.
    pub(crate) async fn finish(&mut self) {
        let reads = (0..GROUPS).map(|group| (group, Call::List));
        for (group, mut call) in reads.chain([(0, Call::Set { key: 0, value: 0 })]) {
            loop {
                if let Call::Set { value, .. } = &mut call {
                    *value = self.next_value();
                }
                if self.request(group, call).await.is_some_and(|it| it != Answer::Unknown) {
                    break;
                }
                self.cluster.trace(&format!("{} gets no answer", NAMES[self.machine]));
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    async fn pause(&mut self) -> bool {
        self.cluster.pause_client(Duration::from_millis(self.rng.below(700))).await
    }

    /// `None`: it needs a session first.
    fn choose(&mut self, group: usize) -> Option<Call> {
        let Group { seen, session, holds } = self.groups[group];
        let (key, value) = (self.rng.index(2), self.next_value());
        Some(match self.rng.below(20) {
            0..3 => Call::Get { key },
            3..7 => Call::List,
            7..9 => Call::Set { key, value: if self.rng.chance(0.2) { 0 } else { value } },
            9..11 => Call::Cas { key, expected: seen[key].0, value },
            11..13 => Call::CasBoth { expected: seen.map(|(value, _)| value), value },
            13..16 if holds => Call::Release(session?),
            13..17 => Call::Acquire(session?),
            17 => Call::SetHolding { session: session?, key, value },
            18 => Call::Renew(session?),
            _ if holds => Call::Destroy(session?),
            _ => Call::Release(session?),
        })
    }

    /// Unique in the history.
    fn next_value(&mut self) -> u64 {
        self.written += 1;
        self.written * 10 + self.machine as u64
    }

    async fn create_session(&mut self, group: usize) {
        let Some(node) = self.cluster.consensus(self.machine) else { return };
        let expires = self.rng.chance(0.5);
        let spec = SessionSpec {
            name: String::new(),
            node: NAMES[self.machine].to_owned(),
            follows_node: expires,
            node_checks: Vec::new(),
            service_checks: Vec::new(),
            ttl: None,
            ttl_text: String::new(),
            lock_delay: Duration::from_millis(300 * self.rng.below(2)),
            behavior: if self.rng.chance(0.5) { Behavior::Release } else { Behavior::Delete },
        };
        // A session with an unknown outcome is never used, so it holds nothing.
        if let Ok(session) = node.create_session(spec).await {
            let id = u128::from_be_bytes(session.id.0);
            self.groups[group].session = Some(Session { id, expires });
        }
    }

    /// `None`: nothing has happened.
    async fn request(&mut self, group: usize, call: Call) -> Option<Answer> {
        let node = self.cluster.consensus(self.machine)?;
        let began = self.cluster.tick();
        let writes = !matches!(call, Call::Get { .. } | Call::List | Call::Renew(_));
        let answer = match self.send(&node, group, call).await {
            Ok(answer) => answer,
            Err(Error::UnknownSession { .. }) => Answer::NoSession,
            Err(Error::OutcomeUnknown { .. } | Error::Stopped) if writes => Answer::Unknown,
            Err(Error::NoQuorum { .. }) => {
                self.cluster.count("no quorum", 1);
                return None;
            }
            // A wiped node knows no log until gossip tells it.
            Err(Error::NoLog | Error::Stopped) => return None,
            Err(error) => panic!("{call:?} has failed: {error}"),
        };
        let (client, ended) = (self.machine as u32, self.cluster.tick());
        self.cluster.record(Event { client, group: group as u32, began, ended, call, answer });
        self.note(group, call, answer);
        Some(answer)
    }

    fn note(&mut self, group: usize, call: Call, answer: Answer) {
        let group = &mut self.groups[group];
        match (call, answer) {
            (Call::Destroy(_), _) | (_, Answer::NoSession) => {
                (group.session, group.holds) = (None, false);
            }
            (Call::Acquire(_), _) => group.holds = answer != Answer::Refused,
            (Call::Release(_), _) => group.holds = answer == Answer::Unknown,
            _ => {}
        }
        let what = match (call, answer) {
            (_, Answer::Unknown) => "unknown outcomes",
            (_, Answer::Refused) => "refusals",
            (_, Answer::NoSession) => "expired sessions",
            (Call::Get { .. } | Call::List, _) => "reads",
            (Call::Set { .. }, _) => "writes",
            (Call::Cas { .. }, _) => "compare-and-sets",
            (Call::CasBoth { .. } | Call::SetHolding { .. }, _) => "transactions",
            (Call::Acquire(_), _) => "acquisitions",
            (Call::Release(_) | Call::Renew(_) | Call::Destroy(_), _) => "releases and renewals",
        };
        self.cluster.count(what, 1);
        self.cluster.count("all requests", 1);
        self.cluster.leader();
    }

    async fn send(&mut self, node: &Consensus, group: usize, call: Call) -> Result<Answer, Error> {
        let (seen, lock) = (self.groups[group].seen, name(group, LOCK));
        let set =
            |key, value| Operation::Set { key: name(group, key), value: text(value), flags: 0 };
        let cas = |key: usize, value| {
            let index = seen[key].1;
            Operation::Cas { key: name(group, key), value: text(value), flags: 0, index }
        };
        let operations = match call {
            Call::Get { key } => {
                let scope = Scope { key: name(group, key), is_prefix: false };
                let entries = node.read(scope, Consistency::Linearizable, None).await?.entries;
                return Ok(Answer::Value(self.see(group, key, &entries)));
            }
            Call::List => return self.list(node, group).await,
            Call::Renew(session) => {
                return node.renew_session(id(session)).await.map(|_| Answer::Done);
            }
            Call::Destroy(session) => {
                return node.destroy_session(id(session)).await.map(|()| Answer::Done);
            }
            Call::Set { key, value: 0 } => vec![Operation::Delete { key: name(group, key) }],
            Call::Set { key, value } => vec![set(key, value)],
            Call::Cas { key, value, .. } => vec![cas(key, value)],
            Call::CasBoth { value, .. } => vec![cas(0, value), cas(1, value)],
            Call::Acquire(it) => {
                vec![Operation::Lock { key: lock, value: text(0), flags: 0, session: id(it) }]
            }
            Call::Release(it) => {
                vec![Operation::Unlock { key: lock, value: text(0), flags: 0, session: id(it) }]
            }
            Call::SetHolding { session, key, value } => {
                vec![Operation::CheckSession { key: lock, session: id(session) }, set(key, value)]
            }
        };
        Ok(match (node.transact(operations).await?, call) {
            (Transacted::Done { results, .. }, Call::Acquire(_)) => {
                Answer::Acquired { token: results[0].holder.unwrap().token }
            }
            (Transacted::Done { .. }, _) => Answer::Done,
            (Transacted::Failed(failed), _) if failed[0].why == Failure::UnknownSession => {
                Answer::NoSession
            }
            (Transacted::Failed(_), _) => Answer::Refused,
        })
    }

    /// By a listing, or by a transaction that only reads, which takes another way.
    async fn list(&mut self, node: &Consensus, group: usize) -> Result<Answer, Error> {
        let prefix: Bytes = format!("{group}/").as_bytes().into();
        let entries = if self.rng.chance(0.5) {
            let scope = Scope { key: prefix, is_prefix: true };
            node.read(scope, Consistency::Linearizable, None).await?.entries
        } else {
            match node.transact(vec![Operation::GetTree { prefix }]).await? {
                Transacted::Done { results, .. } => results,
                Transacted::Failed(failed) => panic!("a listing has failed: {failed:?}"),
            }
        };
        let lock = entries.iter().find(|entry| entry.key == name(group, LOCK));
        let holder = lock.and_then(|entry| entry.holder).map(|holder| Holder {
            session: u128::from_be_bytes(holder.session.0),
            token: holder.token,
        });
        Ok(Answer::Listed { values: [0, 1].map(|key| self.see(group, key, &entries)), holder })
    }

    /// Returns the value of a register, and keeps its index for a compare-and-set.
    fn see(&mut self, group: usize, key: usize, entries: &[Arc<Entry>]) -> u64 {
        let entry = entries.iter().find(|entry| entry.key == name(group, key));
        let value = |entry: &Entry| str::from_utf8(&entry.value).unwrap().parse().unwrap();
        let seen = entry.map_or((0, 0), |entry| (value(entry), entry.modify_index));
        self.groups[group].seen[key] = seen;
        seen.0
    }
}

fn name(group: usize, key: usize) -> Bytes {
    format!("{group}/{key}").as_bytes().into()
}

fn text(value: u64) -> Bytes {
    value.to_string().as_bytes().into()
}

fn id(session: Session) -> SessionId {
    SessionId(session.id.to_be_bytes())
}
