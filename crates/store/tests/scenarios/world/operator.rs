//! What an operator and a patient client do in a world.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;
use tidings_store::io::{
    Command, Conflict, Done, Error, Input, Level, Lifetime, Operation, Reply, Room,
};
use tidings_store::key::KeyCounts;
use tidings_store::record::{Selection, Value};
use tidings_store::ring::{Layout, Member, Ring, StoreId};
use tidings_store::slot::{PARTITIONS, Partition, Position};
use tidings_store::{Bytes, Config};

use super::{Content, MemoryDisk, World, ms};

impl World {
    /// A world whose first machines are members, with three copies, and ready.
    pub(crate) fn cluster(seed: u64, config: Config, members: usize, spares: usize) -> World {
        let mut world = World::new(seed, config, members + spares);
        world.form(&Vec::from_iter(0..members), 3);
        world
    }

    pub(crate) fn key_counts(&mut self, node: usize) -> KeyCounts {
        match self.command(node, Command::Count) {
            Ok(Reply::Count(counts)) => *counts,
            other => panic!("{other:?} is no count"),
        }
    }

    /// Decides the first ring.
    pub(crate) fn form(&mut self, nodes: &[usize], copies: usize) {
        self.decide(Arc::new(Ring::first(1, self.layout(nodes, copies))));
        self.run(ms(500));
    }

    /// Each partition gets random owners, but a node has the same rank for it in every layout. So a
    /// change moves only some copies, as a planned one does.
    pub(crate) fn layout(&self, nodes: &[usize], copies: usize) -> Layout {
        let member = |&node: &usize| Member {
            id: self.machines[node].id.expect("the node has an id"),
            name: Arc::clone(&self.machines[node].name),
            zone: "".into(),
            weight: 1,
        };
        let members: Vec<_> = nodes.iter().map(member).collect();
        let (mut owners, mut order) = (Vec::new(), Vec::from_iter(0..nodes.len() as u8));
        for partition in 1..=PARTITIONS as u64 {
            let rank = |id: StoreId| (id.0 ^ partition.wrapping_mul(ODD)).wrapping_mul(ODD);
            order.sort_unstable_by_key(|&place| rank(members[usize::from(place)].id));
            owners.extend(order.iter().take(copies));
        }
        Layout::new(copies, members, owners).unwrap()
    }

    pub(crate) fn ring(&self) -> Arc<Ring> {
        self.ring.clone().expect("the log has a ring")
    }

    /// Begins a change, unless the ring is switching.
    pub(crate) fn change_to(&mut self, nodes: &[usize], copies: usize) -> bool {
        let next = self.ring().changed_to(self.layout(nodes, copies), Vec::new());
        self.trace(|| format!("a change to {nodes:?} with {copies} copies: {}", next.is_some()));
        next.map(|ring| self.decide(Arc::new(ring))).is_some()
    }

    /// Does what the status of the ring advises if members cannot repair their partitions: it gives
    /// up those that are damaged, and removes those that are down. Returns whether it was needed.
    pub(crate) fn force(&mut self) -> bool {
        let Ok(Reply::Survey(survey)) = self.command(self.guest(), Command::Survey) else {
            panic!("the guest has a ring");
        };
        let (impasse, ring) = (survey.impasse(), self.ring());
        let given_up = impasse.silent.iter().chain(&impasse.damaged).map(|it| it.id);
        let members = ring.layout.members().iter().filter(|it| !impasse.silent.contains(it));
        let nodes: Vec<_> = members.map(|it| self.node_of(it)).collect();
        let next =
            ring.changed_to(self.layout(&nodes, ring.layout.copies_wanted()), given_up.collect());
        let next = next.filter(|_| impasse.partitions > 0);
        self.trace(|| format!("the operator finds {impasse:?}"));
        next.map(|ring| self.decide(Arc::new(ring))).is_some()
    }

    /// What the members that run have to report.
    pub(crate) fn conflicts(&mut self) -> Result<BTreeMap<Bytes, Conflict>, Error> {
        let mut all = BTreeMap::new();
        for node in 0..self.guest() {
            let mut from = Position::default();
            while self.is_up(node) && from < Position::END {
                let reply = self.command(node, Command::Conflicts { from })?;
                let Reply::Conflicts { conflicts, next } = reply else { panic!("{reply:?}") };
                all.extend(conflicts.into_iter().map(|it| (it.key.clone(), it)));
                from = next;
            }
        }
        Ok(all)
    }

    /// The keys that have a shadow on some disk.
    pub(crate) fn shadowed(&self) -> BTreeSet<Bytes> {
        let mut keys = BTreeSet::new();
        for disk in self.machines.iter().filter_map(|it| it.disk.as_ref()) {
            let content = disk.content();
            keys.extend(
                content.keys().filter(|it| it.starts_with(b"\xFFs")).map(|it| it[8..].into()),
            );
        }
        keys
    }

    /// Starts a machine with an earlier state of its disk.
    pub(crate) fn roll_back(&mut self, node: usize, snapshot: Content) {
        self.crash(node);
        *self.disk(node).content() = snapshot;
        self.start(node);
    }

    /// Waits until the owners have written the records of the batches that were answered.
    pub(crate) fn finish_commits(&mut self) {
        self.run(ms(20));
    }

    pub(crate) fn snapshot(&self, node: usize) -> Content {
        self.disk(node).content().clone()
    }

    pub(crate) fn disk(&self, node: usize) -> MemoryDisk {
        self.machines[node].disk.clone().expect("the machine has a disk")
    }

    pub(crate) fn set_low(&mut self, node: usize, is_low: bool) {
        self.trace(|| format!("n{node} is low on room: {is_low}"));
        self.input(node, Input::Room(Room { is_low, ..Room::default() }));
    }

    /// The machine of a member, whether or not it still has that member's disk.
    pub(crate) fn node_of(&self, member: &Member) -> usize {
        self.machines.iter().position(|it| it.name == member.name).unwrap()
    }

    /// The owners of a key in the newest layout.
    pub(crate) fn owners(&self, key: &[u8]) -> Vec<usize> {
        self.ring().layout.owners(Partition::of(key)).map(|it| self.node_of(it)).collect()
    }

    pub(crate) fn splits_early(&self) -> bool {
        self.config.split_above < Config::default().split_above
    }

    /// The machine without a disk.
    pub(crate) fn guest(&self) -> usize {
        self.machines.len() - 1
    }

    /// Cuts these nodes off from the others, in both directions.
    pub(crate) fn isolate(&mut self, side: &[usize]) {
        self.trace(|| format!("{side:?} are cut off"));
        for other in (0..self.machines.len()).filter(|node| !side.contains(node)) {
            self.network.cuts.extend(side.iter().flat_map(|&it| [(it, other), (other, it)]));
        }
        side.iter().for_each(|&node| self.gossip_about(node));
    }

    pub(crate) fn reconnect(&mut self) {
        self.trace(|| "all links work".to_owned());
        self.network.cuts.clear();
        self.network.detours.clear();
        (0..self.machines.len()).for_each(|node| self.gossip_about(node));
    }

    /// Runs until the condition holds, and returns whether it did in time.
    pub(crate) fn run_until(&mut self, most: Duration, holds: impl Fn(&World) -> bool) -> bool {
        let end = self.now + most;
        while !holds(self) && self.now < end {
            self.run(ms(250));
        }
        holds(self)
    }

    pub(crate) fn wait_for(&mut self, id: u64) -> Result<Reply, Error> {
        let end = self.now + self.config.timeout;
        while !self.replies.contains_key(&id) && self.step(end) {}
        let (_, result): (Time, _) = self.replies.remove(&id).expect("a reply in time");
        result
    }

    pub(crate) fn command(&mut self, node: usize, command: Command) -> Result<Reply, Error> {
        let id = self.submit(node, command);
        self.wait_for(id)
    }

    pub(crate) fn request(
        &mut self,
        node: usize,
        key: &str,
        operation: Operation,
        level: Level,
    ) -> Result<Done, Error> {
        let key = Bytes::from(key.as_bytes()).into();
        match self.command(node, Command::Key { key, operation, level })? {
            Reply::Done(done) => Ok(done),
            other => panic!("{other:?} is no reply for a key"),
        }
    }

    pub(crate) fn strict(&mut self, node: usize, key: &str, it: Operation) -> Result<Done, Error> {
        self.request(node, key, it, Level::default())
    }

    pub(crate) fn set(&mut self, node: usize, key: &str, text: &str) -> Result<Done, Error> {
        let value = Value::Bytes(Bytes::from(text.as_bytes()));
        self.strict(node, key, Operation::Set { value, lifetime: Lifetime::Unlimited })
    }

    pub(crate) fn get(&mut self, node: usize, key: &str) -> Result<Option<Value>, Error> {
        let mut entry = self.strict(node, key, Operation::Get)?.entry;
        if entry.as_ref().is_some_and(|it| it.excerpt.is_some()) {
            entry = self.strict(node, key, Operation::Select(Selection::Whole))?.entry;
        }
        Ok(entry.map(|entry| entry.value))
    }
}

/// Multiplying by it mixes the bits of a number.
const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
