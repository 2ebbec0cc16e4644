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

/// All clients share one group of keys: its two registers, and this one.
const LOCK: usize = 2;

pub(crate) struct Client {
    cluster: Arc<Cluster>,
    machine: usize,
    /// The number of its group of keys.
    number: u32,
    rng: Rng,
    written: u64,
    group: Group,
}

/// What a client believes about the keys.
#[derive(Clone, Copy, Default)]
struct Group {
    /// The value and the index that it has last seen in each register.
    seen: [(u64, u64); 2],
    session: Option<Session>,
    holds: bool,
}

impl Client {
    pub(crate) fn new(cluster: &Arc<Cluster>, machine: usize, number: u32) -> Client {
        let (rng, group) = (cluster.rng(), Default::default());
        Client { cluster: cluster.clone(), machine, number, rng, written: 0, group }
    }

    pub(crate) async fn work(mut self) -> Client {
        self.create_session().await;
        while self.pause(700).await {
            match self.choose() {
                Some(call) => _ = self.request(call).await,
                None => self.create_session().await,
            }
        }
        self
    }

    /// Only reads, so it goes on while a write of the same machine waits for a quorum.
    pub(crate) async fn watch(mut self) {
        while self.pause(5000).await {
            self.request(Call::List).await;
        }
    }

    /// Reads what has survived, and then writes. Returns when both have succeeded.
    pub(crate) async fn finish(mut self) {
        if self.cluster.is_lost(self.machine) {
            return;
        }
        for mut call in [Call::List, Call::Set { key: 0, value: 0 }] {
            loop {
                if let Call::Set { value, .. } = &mut call {
                    *value = self.next_value();
                }
                if self.request(call).await.is_some_and(|it| it != Answer::Unknown) {
                    break;
                }
                self.cluster.trace(&format!("{} gets no answer", NAMES[self.machine]));
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    async fn pause(&mut self, most_ms: u64) -> bool {
        self.cluster.pause_client(Duration::from_millis(self.rng.below(most_ms))).await
    }

    /// `None`: it needs a session first.
    fn choose(&mut self) -> Option<Call> {
        let Group { seen, session, holds } = self.group;
        let (key, value) = (self.rng.index(2), self.next_value());
        Some(match self.rng.below(20) {
            0..2 => Call::Get { key },
            2..4 => Call::List,
            4..7 => Call::Set { key, value: if self.rng.chance(0.2) { 0 } else { value } },
            7..10 => Call::Cas { key, expected: seen[key].0, value },
            10..12 => Call::CasBoth { expected: seen.map(|(value, _)| value), value },
            12..15 if holds => Call::Release(session?),
            12..17 => Call::Acquire(session?),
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

    async fn create_session(&mut self) {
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
            self.group.session = Some(Session { id, expires });
        }
    }

    /// `None`: nothing has happened.
    async fn request(&mut self, call: Call) -> Option<Answer> {
        let node = self.cluster.consensus(self.machine)?;
        let began = self.cluster.tick();
        let writes = !matches!(call, Call::Get { .. } | Call::List | Call::Renew(_));
        let answer = match self.send(&node, call).await {
            Ok(answer) => answer,
            Err(Error::UnknownSession { .. }) => Answer::NoSession,
            Err(Error::OutcomeUnknown { .. } | Error::Stopped) if writes => Answer::Unknown,
            Err(Error::NoQuorum { .. }) => {
                self.cluster.count("no quorum", 1);
                return None;
            }
            // A wiped node knows no log until gossip brings its record.
            Err(Error::NoLog | Error::Stopped) => return None,
            Err(error) => panic!("{call:?} has failed: {error}"),
        };
        let (client, ended) = (self.machine as u32, self.cluster.tick());
        self.cluster.record(Event { client, group: self.number, began, ended, call, answer });
        self.note(call, answer);
        Some(answer)
    }

    fn note(&mut self, call: Call, answer: Answer) {
        let group = &mut self.group;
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

    async fn send(&mut self, node: &Consensus, call: Call) -> Result<Answer, Error> {
        let number = self.number;
        let name = |key| name(number, key);
        let (seen, lock) = (self.group.seen, name(LOCK));
        let set = |key, value| Operation::Set { key: name(key), value: text(value), flags: 0 };
        let cas = |key: usize, value| {
            let index = seen[key].1;
            Operation::Cas { key: name(key), value: text(value), flags: 0, index }
        };
        let operations = match call {
            Call::Get { key } => {
                let scope = Scope { key: name(key), is_prefix: false };
                let entries = node.read(scope, Consistency::Linearizable, None).await?.entries;
                return Ok(Answer::Value(self.see(key, &entries)));
            }
            Call::List => return self.list(node).await,
            Call::Renew(session) => {
                return node.renew_session(id(session)).await.map(|_| Answer::Done);
            }
            Call::Destroy(session) => {
                return node.destroy_session(id(session)).await.map(|()| Answer::Done);
            }
            Call::Set { key, value: 0 } => vec![Operation::Delete { key: name(key) }],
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
            (Transacted::Done { results, .. }, _) => {
                self.keep_indexes(call, &results);
                Answer::Done
            }
            (Transacted::Failed(failed), _) if failed[0].why == Failure::UnknownSession => {
                Answer::NoSession
            }
            (Transacted::Failed(_), _) => Answer::Refused,
        })
    }

    /// By a listing, or by a transaction that only reads, which takes another way.
    async fn list(&mut self, node: &Consensus) -> Result<Answer, Error> {
        let prefix: Bytes = format!("keys/{}/", self.number).as_bytes().into();
        let entries = if self.rng.chance(0.5) {
            let scope = Scope { key: prefix, is_prefix: true };
            node.read(scope, Consistency::Linearizable, None).await?.entries
        } else {
            match node.transact(vec![Operation::GetTree { prefix }]).await? {
                Transacted::Done { results, .. } => results.into(),
                Transacted::Failed(failed) => panic!("a listing has failed: {failed:?}"),
            }
        };
        let lock = entries.iter().find(|entry| entry.key == name(self.number, LOCK));
        let holder = lock.and_then(|entry| entry.holder).map(|holder| Holder {
            session: u128::from_be_bytes(holder.session.0),
            token: holder.token,
        });
        Ok(Answer::Listed { values: [0, 1].map(|key| self.see(key, &entries)), holder })
    }

    /// A client that has written a register can use its index for a compare-and-set.
    fn keep_indexes(&mut self, call: Call, results: &[Arc<Entry>]) {
        let (Call::Set { value, .. } | Call::Cas { value, .. } | Call::CasBoth { value, .. }) =
            call
        else {
            return;
        };
        for (key, seen) in self.group.seen.iter_mut().enumerate() {
            if let Some(entry) = results.iter().find(|entry| entry.key == name(self.number, key)) {
                *seen = (value, entry.modify_index);
            }
        }
    }

    /// Returns the value of a register, and keeps its index for a compare-and-set.
    fn see(&mut self, key: usize, entries: &[Arc<Entry>]) -> u64 {
        let entry = entries.iter().find(|entry| entry.key == name(self.number, key));
        let value = |entry: &Entry| u64::from_le_bytes(*entry.value.first_chunk().unwrap());
        let seen = entry.map_or((0, 0), |entry| (value(entry), entry.modify_index));
        self.group.seen[key] = seen;
        seen.0
    }
}

fn name(group: u32, key: usize) -> Bytes {
    format!("keys/{group}/{key}").as_bytes().into()
}

/// Some values are so long that readers share the lists that contain them.
fn text(value: u64) -> Bytes {
    let padding = vec![0; if value % 8 == 1 { 16 * 1024 } else { 0 }];
    [&value.to_le_bytes()[..], &padding].concat().into()
}

fn id(session: Session) -> SessionId {
    SessionId(session.id.to_be_bytes())
}
