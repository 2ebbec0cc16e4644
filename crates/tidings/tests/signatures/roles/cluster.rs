//! Nodes with roles on a test network. A liar is a node in `warn`, which checks nothing that it
//! sends.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use tidings::signatures::{Role, Signatures, SigningError};
use tidings::store::Change;
use tidings::watch::Alarm;
use tidings::{Builder, Node};
use tidings_consensus::Consensus;
use tokio::time::sleep;

use crate::signatures::fixture::{Alarms, Fixture, until};

pub(super) const VOTERS: [&str; 3] = ["a", "b", "c"];
pub(super) const BOTH: &[Role] = &[Role::Voter, Role::Store];

pub(super) struct Cluster {
    pub(super) fixture: Fixture,
    nodes: BTreeMap<String, Node>,
    alarms: RefCell<BTreeMap<String, Alarms>>,
}

impl Cluster {
    pub(super) fn empty(seed: u64) -> Cluster {
        Cluster { fixture: Fixture::new(seed), nodes: BTreeMap::new(), alarms: RefCell::default() }
    }

    /// Three voters with stores, a log, a ring, and the node `x` without roles. The strong key
    /// `s/kept` and the store's key `kept` have the value `1`.
    pub(super) async fn founded(seed: u64, mode: Signatures) -> Cluster {
        let mut cluster = Cluster::empty(seed);
        for name in VOTERS {
            cluster.start(name, mode, BOTH).await;
        }
        cluster.start("x", mode, &[]).await;
        cluster.found("a", &VOTERS).await;
        cluster
    }

    pub(super) async fn found(&self, on: &str, voters: &[&str]) {
        pass(2).await;
        let node = self.node(on);
        node.strong().init(voters.iter().copied()).await.unwrap();
        self.change(on, Change::new()).await;
        node.strong().set("s/kept", "1").await.unwrap();
        node.store().set("kept", "1").await.unwrap();
        pass(2).await;
    }

    pub(super) fn issue(&self, name: &str, roles: &[Role]) {
        self.fixture.issue(name, |terms| roles.iter().fold(terms, |it, role| it.role(*role)));
    }

    /// A node whose certificate has `roles`, and which is set up for those that it `offers`.
    pub(super) fn builder(
        &self,
        name: &str,
        mode: Signatures,
        roles: &[Role],
        offers: &[Role],
    ) -> Builder {
        self.issue(name, roles);
        let builder = self.fixture.node(name, mode).data_dir("data");
        offers.iter().fold(builder, |builder, role| match role {
            Role::Voter => builder.voter().strong("s/"),
            Role::Store => builder.store(),
            _ => builder,
        })
    }

    pub(super) async fn start(&mut self, name: &str, mode: Signatures, roles: &[Role]) {
        self.start_with(self.builder(name, mode, roles, roles)).await;
    }

    /// Starts a node in `warn`, and waits until it knows the log and the ring.
    pub(super) async fn start_liar(&mut self, name: &str, roles: &[Role]) {
        self.start_with(self.builder(name, Signatures::Warn, roles, &[])).await;
        self.until_informed(name).await;
    }

    pub(super) async fn start_with(&mut self, builder: Builder) {
        let node = builder.start().await.unwrap();
        self.alarms.get_mut().insert(node.name().to_owned(), Alarms::of(&node));
        self.nodes.insert(node.name().to_owned(), node);
    }

    pub(super) async fn reload(
        &self,
        name: &str,
        mode: Signatures,
        force: bool,
    ) -> Result<(), SigningError> {
        self.node(name).reload_signatures(&self.fixture.signing(name, mode), force).await
    }

    pub(super) fn node(&self, name: &str) -> &Node {
        &self.nodes[name]
    }

    pub(super) fn on(&self, name: &str) -> &Consensus {
        self.node(name).consensus()
    }

    pub(super) fn epoch(&self, name: &str) -> Option<u64> {
        self.node(name).ring().current().map(|ring| ring.epoch)
    }

    /// Waits for a leader, and returns it with the other two of [`VOTERS`].
    pub(super) async fn voters(&self) -> (&'static str, [&'static str; 2]) {
        let mut leader = None;
        until("a leader", async || {
            leader = self.on("x").status().await.unwrap().leader;
            leader.is_some()
        })
        .await;
        let (leads, follow): (Vec<&str>, Vec<&str>) =
            VOTERS.into_iter().partition(|name| Some(*name) == leader.as_deref());
        (leads[0], follow.try_into().unwrap())
    }

    /// Plans and commits, and waits for the end of the change.
    pub(super) async fn change(&self, on: &str, change: Change) {
        let ring = self.node(on).ring();
        ring.commit(&ring.plan(change).await.unwrap()).await.unwrap();
        until("the end of the change", async || {
            let Ok(status) = ring.status().await else { return false };
            let mut reports = status.members.iter().map(|member| member.report.as_ref());
            let is_ready =
                reports.all(|it| it.is_ok_and(|it| it.epoch == status.epoch && it.is_ready));
            status.step.is_none() && is_ready
        })
        .await;
    }

    pub(super) async fn until_informed(&self, name: &str) {
        let knows = async || self.on(name).directory().is_some() && self.epoch(name).is_some();
        until("the log and the ring", knows).await;
    }

    /// Uses a lock, strong keys and the store. It waits for an election.
    pub(super) async fn check_works(&self, on: &str) {
        let (strong, store) = (self.node(on).strong(), self.node(on).store());
        until("a write", async || strong.set("s/probe", on).await.is_ok()).await;
        assert_eq!(*strong.get("s/kept").await.unwrap().unwrap().value, *b"1");
        strong.lock("s/lock").await.unwrap().release().await.unwrap();
        assert_eq!(store.get("kept").await.unwrap().unwrap(), b"1");
        store.set("probe", on).await.unwrap();
        assert!(store.delete("probe").await.unwrap().outcome);
        let count = store.counter("count").await.unwrap();
        assert_eq!(store.add("count", 1).await.unwrap().outcome, count + 1);
    }

    /// What each node has rejected since the last call, and from whom. It waits until a further
    /// rejection would raise an alarm again.
    pub(super) async fn take_rejections(&self) -> Vec<(String, &'static str, String)> {
        pass(1).await;
        let mut rejections = Vec::new();
        for (by, alarms) in self.alarms.borrow_mut().iter_mut() {
            for alarm in std::mem::replace(alarms, Alarms::of(self.node(by))).all() {
                if let Alarm::Rejected { what, sender, .. } = alarm {
                    rejections.push((by.clone(), what, sender.unwrap_or_default()));
                }
            }
        }
        rejections
    }

    pub(super) async fn check_rejected(&self, by: &str, what: &'static str, from: &str) {
        let all = self.take_rejections().await;
        assert!(all.contains(&(by.to_owned(), what, from.to_owned())), "{what}: {all:?}");
    }
}

pub(super) async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}
