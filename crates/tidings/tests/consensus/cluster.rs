//! Nodes on a test network, with the alarms that they have raised and the disks of their voters.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings::testing::Network;
use tidings::watch::{Alarm, What};
use tidings::{Builder, Event, Node};
use tidings_consensus::model::{
    Behavior, Bytes, Operation, Role, Scope, SessionSpec, Status, Transacted, VoterId,
};
use tidings_consensus::raft::{Location, MemoryDisk};
use tidings_consensus::service::Consistency;
use tidings_consensus::{Consensus, Error};
use tokio::time::{Instant, sleep};

pub(crate) const VOTERS: [&str; 3] = ["a", "b", "c"];
pub(crate) const REPLACE_AFTER: Duration = Duration::from_secs(20);

pub(crate) struct Cluster {
    pub(crate) network: Network,
    nodes: BTreeMap<String, Node>,
    alarms: Arc<Mutex<Vec<(String, Alarm)>>>,
    disks: Arc<Mutex<BTreeMap<String, MemoryDisk>>>,
}

impl Cluster {
    pub(crate) fn empty(seed: u64) -> Cluster {
        let (nodes, alarms, disks) = Default::default();
        Cluster { network: Network::seeded(seed), nodes, alarms, disks }
    }

    /// The three voters and the node `x`, which is none, before `init`.
    pub(crate) async fn unfounded(seed: u64) -> Cluster {
        let mut cluster = Cluster::empty(seed);
        for name in ["a", "b", "c", "x"] {
            cluster.start(name).await;
        }
        pass(2).await;
        cluster
    }

    /// The same with a log, in which `s/kept` has the value `1`.
    pub(crate) async fn founded(seed: u64) -> Cluster {
        let cluster = Cluster::unfounded(seed).await;
        cluster.on("x").init(names(&VOTERS), false).await.unwrap();
        cluster.set("x", "s/kept", "1").await;
        pass(1).await;
        cluster
    }

    /// Starts a node with the strong prefix `s/`. Those before `x` can be voters.
    pub(crate) async fn start(&mut self, name: &str) {
        let builder = self.network.node(name).data_dir("data").strong("s/");
        self.start_with(name, if name < "x" { builder.voter() } else { builder }).await;
    }

    pub(crate) async fn start_with(&mut self, name: &str, builder: Builder) {
        let (disks, me) = (self.disks.clone(), name.to_owned());
        let builder = builder.tune_consensus(move |settings| {
            settings.replace_after = REPLACE_AFTER;
            if let Some(Location::Memory(disk)) = &settings.voter {
                disks.lock().unwrap().insert(me.clone(), disk.clone());
            }
        });
        let node = builder.start().await.unwrap();
        let (mut watch, alarms, me) = (node.watch(), self.alarms.clone(), name.to_owned());
        tokio::spawn(async move {
            while let Some(change) = watch.next().await {
                if let What::Event(Event::Alarm(alarm)) = change.what {
                    alarms.lock().unwrap().push((me.clone(), alarm));
                }
            }
        });
        self.nodes.insert(name.to_owned(), node);
    }

    pub(crate) fn node(&self, name: &str) -> &Node {
        &self.nodes[name]
    }

    pub(crate) fn on(&self, name: &str) -> &Consensus {
        self.node(name).consensus()
    }

    pub(crate) fn disk(&self, name: &str) -> MemoryDisk {
        self.disks.lock().unwrap()[name].clone()
    }

    pub(crate) fn has_raised(&self, node: &str, alarm: &str) -> bool {
        self.alarms.lock().unwrap().iter().any(|(by, it)| by == node && it.name() == alarm)
    }

    /// The alarms of consensus on all nodes so far.
    pub(crate) fn alarms(&self) -> Vec<Alarm> {
        let all = self.alarms.lock().unwrap();
        let alarms = all.iter().map(|(_, alarm)| alarm.clone());
        alarms.filter(|alarm| alarm.name().starts_with("consensus_")).collect()
    }

    pub(crate) async fn until_alarm(&self, wanted: Alarm) {
        until(&format!("the alarm {wanted}"), async || self.alarms().contains(&wanted)).await;
    }

    pub(crate) async fn status(&self) -> Status {
        self.on("x").status().await.unwrap()
    }

    /// Waits for the leader, and returns it with the other two of [`VOTERS`].
    pub(crate) async fn roles(&self) -> (&'static str, [&'static str; 2]) {
        until("a leader", async || self.status().await.leader.is_some()).await;
        let leader = self.status().await.leader.unwrap();
        let (leads, follow): (Vec<&str>, Vec<&str>) =
            VOTERS.into_iter().partition(|name| *name == leader);
        (leads[0], follow.try_into().unwrap())
    }

    /// The voters of the log with their ids, as `x` knows them.
    pub(crate) fn voters(&self) -> BTreeMap<String, VoterId> {
        let voters = self.on("x").directory().unwrap().voters.into_iter();
        voters.map(|voter| (voter.name, voter.id)).collect()
    }

    /// Waits until these are the voters, and each has applied all that the leader has.
    pub(crate) async fn until_healthy(&self, voters: &[&str]) {
        until(&format!("the healthy voters {voters:?}"), async || {
            let status = self.status().await;
            let rows: Vec<_> = status.voters.iter().filter(|row| row.role != Role::Spare).collect();
            status.leader.is_some()
                && rows.iter().map(|row| &*row.voter.name).eq(voters.iter().copied())
                && rows.iter().all(|row| row.trouble.is_none() && row.applied == rows[0].applied)
                && rows.iter().all(|row| row.role != Role::Learner)
        })
        .await;
    }

    pub(crate) async fn try_set(&self, on: &str, key: &str, value: &str) -> Result<(), Error> {
        let set = Operation::Set { key: bytes(key), value: bytes(value), flags: 0 };
        let transacted = self.on(on).transact(vec![set]).await?;
        assert!(matches!(transacted, Transacted::Done { .. }), "{transacted:?}");
        Ok(())
    }

    /// Repeats the write during an election.
    pub(crate) async fn set(&self, on: &str, key: &str, value: &str) {
        until("a write", async || match self.try_set(on, key, value).await {
            Ok(()) => true,
            Err(Error::NoQuorum { .. } | Error::OutcomeUnknown { .. }) => false,
            Err(other) => panic!("{other}"),
        })
        .await;
    }

    pub(crate) async fn get(&self, on: &str, key: &str) -> Result<Option<String>, Error> {
        let scope = Scope { key: bytes(key), is_prefix: false };
        let listing = self.on(on).read(scope, Consistency::Linearizable, None).await?;
        Ok(listing.entries.first().map(|entry| String::from_utf8_lossy(&entry.value).into_owned()))
    }

    /// Checks that the log has its first key and takes writes.
    pub(crate) async fn check_works(&self, on: &str) {
        self.set(on, "s/probe", on).await;
        assert_eq!(self.get(on, "s/kept").await.unwrap().as_deref(), Some("1"));
    }

    /// Acquires a key with a new session of `x`. Returns the token, or why it has failed.
    pub(crate) async fn acquire(&self, key: &str) -> Result<u64, Transacted> {
        let session = self.on("x").create_session(session("x")).await.unwrap().id;
        let lock = Operation::Lock { key: bytes(key), value: bytes(""), flags: 0, session };
        match self.on("x").transact(vec![lock]).await.unwrap() {
            Transacted::Done { results, .. } => Ok(results[0].holder.unwrap().token),
            failed => Err(failed),
        }
    }
}

pub(crate) fn session(node: &str) -> SessionSpec {
    SessionSpec {
        name: String::new(),
        node: node.to_owned(),
        follows_node: true,
        node_checks: Vec::new(),
        service_checks: Vec::new(),
        ttl: None,
        ttl_text: String::new(),
        lock_delay: Duration::ZERO,
        behavior: Behavior::Release,
    }
}

pub(crate) fn bytes(text: &str) -> Bytes {
    text.as_bytes().into()
}

pub(crate) fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

pub(crate) async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

/// Asks again until the answer is yes, for at most 90 s.
pub(crate) async fn until(what: &str, mut ask: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(90);
    while !ask().await {
        assert!(Instant::now() < end, "not in time: {what}");
        sleep(Duration::from_millis(250)).await;
    }
}

/// The text of a conflict.
#[track_caller]
pub(crate) fn conflict<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    match result {
        Err(Error::Conflict { reason }) => reason,
        other => panic!("expected a conflict: {other:?}"),
    }
}

/// Why an operation cannot go on.
#[track_caller]
pub(crate) fn blocked<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    match result {
        Err(Error::Blocked { reason }) => reason,
        other => panic!("expected an obstacle: {other:?}"),
    }
}
