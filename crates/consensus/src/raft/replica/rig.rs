//! Replicas on disks in memory, and a network that passes their messages by calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep, timeout};

use super::{RaftError, Replica, Timing};
use crate::cluster::{Lane, Later};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::machine::locked;
use crate::model::{Command, Founding, LogId, Operation, Scope, Voter, VoterId};
use crate::raft::{Location, MemoryDisk, Peers, Store, Tasks};

pub(super) const HEARTBEAT: Duration = Duration::from_millis(100);

/// Five machines, numbered from 0, of which the first three found the log.
#[derive(Clone)]
pub(super) struct Rig(Arc<Shared>);

struct Shared {
    began: Instant,
    snapshot_entries: u64,
    disks: [MemoryDisk; 5],
    wires: Mutex<Wires>,
}

struct Wires {
    random: ChaCha8Rng,
    running: BTreeMap<u64, (Arc<Replica>, Tasks)>,
    /// Messages and replies from the first machine to the second are lost.
    cut: BTreeSet<(u64, u64)>,
    sent: Vec<Sent>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sent {
    pub(super) at: Duration,
    pub(super) to: u64,
    pub(super) lane: Lane,
    pub(super) message: Vec<u8>,
}

struct Port {
    rig: Rig,
    from: u64,
}

pub(super) fn voter(number: u64) -> Voter {
    Voter { name: format!("v{number}"), id: VoterId(number) }
}

pub(super) fn set(key: &str, value: &[u8]) -> Arc<Command> {
    let set = Operation::Set { key: key.as_bytes().into(), value: value.into(), flags: 0 };
    Arc::new(Command::Transact(vec![set]))
}

/// Waits for a condition, and returns how long that took.
pub(super) async fn until(mut holds: impl FnMut() -> bool) -> Duration {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < HEARTBEAT * 300, "the condition never held");
        sleep(HEARTBEAT / 10).await;
    }
    began.elapsed()
}

impl Rig {
    /// Returns when the log has a leader, and all keys are strong.
    pub(super) async fn found(seed: u64, snapshot_entries: u64) -> Rig {
        let random = ChaCha8Rng::seed_from_u64(seed);
        let wires = Wires { random, running: BTreeMap::new(), cut: BTreeSet::new(), sent: vec![] };
        let (began, disks, wires) = (Instant::now(), Default::default(), Mutex::new(wires));
        let rig = Rig(Arc::new(Shared { began, snapshot_entries, disks, wires }));
        for number in 0..3 {
            rig.start(number).await;
        }
        rig.replica(0).initialize(&[0, 1, 2].map(voter)).await.unwrap();
        let leader = rig.replica(rig.leader().await);
        let prefix = || b"".as_slice().into();
        let open = Command::OpenPrefix { prefix: prefix(), withhold: None };
        for command in [Command::ClosePrefix { prefix: prefix() }, open] {
            leader.propose(Arc::new(command)).await.unwrap().unwrap();
        }
        rig
    }

    pub(super) async fn start(&self, number: u64) {
        let tasks = Tasks::new(locked(&self.0.wires).random.random(), None);
        let starting = async {
            let location = Location::Memory(self.disk(number).clone());
            let store = Store::open(&location, VoterId(number), &tasks).await.unwrap();
            if store.founding().is_none() {
                let voters = [0, 1, 2].map(voter).into();
                let founding = Founding {
                    log: LogId(1),
                    base: 0,
                    voters,
                    predecessors: vec![],
                    inherited: vec![],
                };
                store.accept(founding).await.unwrap();
            }
            let timing = Timing { heartbeat: HEARTBEAT, snapshot_entries: self.0.snapshot_entries };
            let port = Arc::new(Port { rig: self.clone(), from: number });
            Replica::start(store, timing, port, &tasks).await.unwrap()
        };
        let replica = Arc::new(tasks.run(starting).await.unwrap());
        locked(&self.0.wires).running.insert(number, (replica, tasks));
    }

    pub(super) fn crash(&self, number: u64) {
        let (_, tasks) = locked(&self.0.wires).running.remove(&number).unwrap();
        tasks.end();
        self.disk(number).crash();
    }

    pub(super) fn disk(&self, number: u64) -> &MemoryDisk {
        &self.0.disks[number as usize]
    }

    pub(super) fn replica(&self, number: u64) -> Arc<Replica> {
        locked(&self.0.wires).running[&number].0.clone()
    }

    pub(super) fn cut(&self, from: u64, to: u64) {
        locked(&self.0.wires).cut.insert((from, to));
    }

    pub(super) fn isolate(&self, number: u64) {
        locked(&self.0.wires).cut.extend((0..5).flat_map(|it| [(number, it), (it, number)]));
    }

    pub(super) fn heal(&self) {
        locked(&self.0.wires).cut.clear();
    }

    /// The messages since the last call.
    pub(super) fn take_sent(&self) -> Vec<Sent> {
        std::mem::take(&mut locked(&self.0.wires).sent)
    }

    pub(super) fn leading(&self) -> Option<u64> {
        let wires = locked(&self.0.wires);
        let terms = wires.running.iter().filter_map(|(at, (it, _))| Some((it.leading()?, *at)));
        terms.max().map(|(_, number)| number)
    }

    pub(super) async fn leader(&self) -> u64 {
        until(|| self.leading().is_some()).await;
        self.leading().unwrap()
    }

    pub(super) async fn write(&self, key: &str, value: &[u8]) {
        for _ in 0..100 {
            match self.replica(self.leader().await).propose(set(key, value)).await {
                Err(RaftError::NotLeader) => sleep(HEARTBEAT).await,
                outcome => return drop(outcome.unwrap().unwrap()),
            }
        }
        panic!("no leader takes a write");
    }

    /// From the copy of this machine.
    pub(super) fn read(&self, number: u64, key: &str) -> Option<Vec<u8>> {
        let scope = Scope { key: key.as_bytes().into(), is_prefix: false };
        let entries = self.replica(number).machine().read(|state| state.entries(&scope));
        entries.first().map(|entry| entry.value.to_vec())
    }

    /// Takes some time, and never ends if the way is cut.
    async fn travel(&self, from: u64, to: u64) {
        let delay = locked(&self.0.wires).random.random_range(1..4);
        sleep(Duration::from_millis(delay)).await;
        if locked(&self.0.wires).cut.contains(&(from, to)) {
            std::future::pending::<()>().await;
        }
    }
}

impl Peers for Port {
    fn call<'a>(
        &'a self,
        to: &'a Voter,
        lane: Lane,
        message: Vec<u8>,
        limit: Duration,
    ) -> Later<'a, Option<Vec<u8>>> {
        assert!(message.len() <= MESSAGE_BYTES_MAX - 1024);
        let (rig, to) = (&self.rig, to.id.0);
        let sent = Sent { at: rig.0.began.elapsed(), to, lane, message: message.clone() };
        locked(&rig.0.wires).sent.push(sent);
        let exchange = async move {
            rig.travel(self.from, to).await;
            let (replica, tasks) = locked(&rig.0.wires).running.get(&to).cloned()?;
            let reply = tasks.run(replica.answer(&message, |_| true)).await?;
            rig.travel(to, self.from).await;
            reply
        };
        Box::pin(async move { timeout(limit, exchange).await.ok()? })
    }
}
