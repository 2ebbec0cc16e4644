//! The store of one node: it takes inputs, and resumes the tasks that wait for them.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use tidings_proto::base::rng::Rng;
use tidings_proto::{Now, Time};

use crate::config::Config;
use crate::io::{
    Command, Disk, Error, Input, Output, Overload, Refusal, Reply, Report, Rights, Stats,
};
use crate::limits::REQUESTS_MAX;
use crate::message::Answer;
use crate::node::{Node, Shared, Task, TaskId, drain, reservation_of};
use crate::record::Encoded;
use crate::ring::{Ring, StoreId};
use crate::upkeep::{
    alarms, bury, collect, compare, conduct, conflicts, copy, hints, settle, strays, survey, sweep,
    tidy, vouch,
};
use crate::{order, request};

pub struct Store {
    shared: Shared,
    suspended: BTreeMap<TaskId, Pin<Box<dyn Future<Output = ()> + Send>>>,
    bundles: request::Bundles,
}

impl Store {
    /// `name` is that of the node, and `seed` has to be new at every start. Without a disk, the store
    /// only coordinates requests.
    pub fn open(
        config: Config,
        name: &str,
        seed: [u8; 32],
        disk: Option<Box<dyn Disk>>,
        now: Now,
    ) -> io::Result<Store> {
        let has_disk = disk.is_some();
        let shared = Shared::new(Node::open(config, name, Rng::from_seed(seed), disk, now)?);
        let mut store = Store { shared, suspended: BTreeMap::new(), bundles: Default::default() };
        store.spawn(hints::run);
        store.spawn(alarms::run);
        if has_disk {
            store.spawn(sweep::run);
            store.spawn(compare::run);
            store.spawn(copy::run);
            store.spawn(strays::run);
            store.spawn(bury::run);
            store.spawn(collect::run);
            store.spawn(vouch::run);
            store.spawn(conduct::run);
            store.spawn(conflicts::run);
            store.spawn(tidy::run);
        }
        store.resume();
        Ok(store)
    }

    pub fn handle(&mut self, now: Now, input: Input<'_>) {
        let mut node = self.shared.node();
        node.now = now;
        match input {
            Input::Tick => node.run_timers(),
            Input::Packet(packet) => node.take_packet(packet, Rights::ALL),
            Input::Restricted(packet, rights) => node.take_packet(packet, rights),
            Input::SpreadsRings(spreads) => node.spreads_rings = spreads,
            Input::Broken { peer } => node.lose_calls_to(peer),
            Input::Arriving { peer } => node.peers.note_arriving(peer, now.mono),
            Input::Peer { name, is_alive, rtt } => {
                if !is_alive && !node.peers.health(name).has_failed {
                    node.note_failure(name);
                }
                if node.peers.learn(name, is_alive, rtt) {
                    node.tasks.rouse();
                }
            }
            Input::Ring(ring) => node.adopt(ring),
            Input::Persisted(result) => node.end_commit(result),
            Input::Fetched(fetch) => node.end_fetch(&fetch),
            Input::Room(room) => node.set_room(room),
            Input::NoFiles(reason) => node.lose_files(reason),
            Input::Command { id, command }
                if self.bundles.add(&mut node, id, &command).is_some() =>
            {
                return;
            }
            Input::Command { id, command } => {
                let is_busy = node.tasks.len() >= REQUESTS_MAX;
                drop(node);
                self.spawn(|task| reply(task, id, command, now.mono, is_busy));
                return self.resume();
            }
        }
        drop(node);
        self.resume();
    }

    /// Appends what the inputs since the last call have caused.
    pub fn outputs(&mut self, outputs: &mut Vec<Output>) {
        for bundle in self.bundles.take() {
            self.spawn(|task| bundle.run(task));
            self.resume();
        }
        let mut node = self.shared.node();
        node.end_turn();
        outputs.append(&mut node.outputs);
    }

    /// Call it after [`Store::outputs`].
    pub fn next_deadline(&self) -> Time {
        self.shared.node().next_deadline()
    }

    pub fn id(&self) -> StoreId {
        self.shared.node().id
    }

    pub fn ring(&self) -> Option<Arc<Ring>> {
        self.shared.node().ring.clone()
    }

    pub fn stats(&self) -> Stats {
        self.shared.node().stats
    }

    pub fn report(&self) -> Report {
        self.shared.node().own_report()
    }

    /// This node's copy of a key, whether or not it is durable yet.
    pub fn record(&self, key: &[u8]) -> io::Result<Option<Encoded>> {
        self.shared.node().shelf.get(key)
    }

    /// Runs a procedure until it waits.
    fn spawn<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        procedure: impl FnOnce(Task) -> F,
    ) {
        let task = self.shared.task();
        self.poll(task.id(), Box::pin(procedure(task)));
    }

    fn resume(&mut self) {
        loop {
            let mut node = self.shared.node();
            let (ready, is_busy) = (node.tasks.next_ready(), node.tasks.len() >= REQUESTS_MAX);
            if let Some(id) = ready {
                drop(node);
                let future = self.suspended.remove(&id).expect("only suspended tasks are woken");
                self.poll(id, future);
            } else if let Some((id, future)) = node.tasks.spawned.pop_front() {
                drop(node);
                self.poll(id, future);
            } else if let Some((id, command, began)) = node.unconfirmed.pop_front() {
                drop(node);
                self.spawn(|task| reply(task, id, command, began, is_busy));
            } else if let Some((caller, asked)) = node.orders.arrived.pop_front() {
                let partition = asked.partition;
                if let Some(outcome) = request::refusal_of(&mut node, &asked) {
                    node.reply(caller, outcome);
                } else if node.enqueue(caller, asked) {
                    drop(node);
                    self.spawn(|task| order::lead(task, partition));
                }
            } else if let Some((partition, interruption)) = node.interruptions.found.pop_front() {
                drop(node);
                self.spawn(|task| settle::settle(task, partition, interruption));
            } else if let Some((caller, key, edit, level)) = node.forwarded.pop() {
                node.begin_passed_edit();
                drop(node);
                self.spawn(|task| async move {
                    let outcome = match is_busy {
                        true => Err(Refusal::Busy),
                        false => Ok(Answer::Edited(
                            request::serve_edit(&task, key, edit, level, caller.deadline).await,
                        )),
                    };
                    task.node().reply(caller, outcome);
                    task.node().end_passed_edit();
                });
            } else if let Some((caller, asked)) = node.delegated.pop_front() {
                node.begin_passed_edit();
                drop(node);
                self.spawn(|task| async move {
                    let outcome = match is_busy {
                        true => Err(Refusal::Busy),
                        false => request::serve_delegated(&task, &asked, caller.deadline).await,
                    };
                    task.node().reply(caller, outcome);
                    task.node().end_passed_edit();
                });
            } else {
                return;
            }
        }
    }

    fn poll(&mut self, id: TaskId, mut future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        if future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.suspended.insert(id, future);
        } else {
            self.shared.node().tasks.end(id);
        }
    }
}

async fn reply(task: Task, id: u64, command: Command, began: Time, is_busy: bool) {
    // A survey is for people, who would rather see a member as silent than wait for it.
    let soon = task.now() + 2 * { task.node().config.patience };
    let is_request = !matches!(command, Command::Survey | Command::Drain | Command::Glance(_));
    let (bytes, timeout) = (reservation_of(&command), task.node().config.timeout);
    let is_admitted = !is_busy && task.reserve(bytes, began + timeout / 2).await;
    let result = match command {
        Command::Drain => {
            drain(&task).await;
            Ok(Reply::Drained)
        }
        _ if !is_admitted => Err(Error::Busy(Overload::Requests)),
        _ if is_request && task.node().awaits_migration() => Err(Error::OrderingOff),
        Command::Key { key, operation, level } => {
            request::run(&task, key, operation, level, began).await.map(Reply::Done)
        }
        Command::Scan { from, limit, level } => {
            request::scan(&task, from, limit, level, None).await.map(Reply::Page)
        }
        Command::Names { from, limit, level, filter } => {
            Box::pin(request::names(&task, from, limit, level, &filter)).await.map(Reply::Page)
        }
        Command::Transact(it) => {
            Box::pin(request::transact(&task, it, began + timeout)).await.map(Reply::Transacted)
        }
        Command::Glance(keys) => Ok(Reply::Glanced(Box::pin(request::glance(&task, &keys)).await)),
        Command::Delegated(asked) => {
            Box::pin(request::delegate(&task, asked, began + timeout)).await
        }
        Command::Count => survey::count(&task, soon).await.map(Box::new).map(Reply::Count),
        Command::Survey => survey::survey(&task, soon).await.map(Reply::Survey),
        Command::Conflicts { from } => Box::pin(conflicts::list(&task, from)).await,
        Command::Dismiss { key } => Box::pin(conflicts::dismiss(&task, key)).await,
    };
    let mut node = task.node();
    if is_admitted {
        node.release(bytes);
    }
    node.stats.requests += u64::from(is_request);
    match result {
        Err(Error::NoQuorum(_)) => node.stats.no_quorum += 1,
        Err(Error::Unknown(_)) => node.stats.outcome_unknown += 1,
        Err(Error::Busy(_)) => node.stats.busy += 1,
        _ => {}
    }
    node.outputs.push(Output::Reply { id, result });
}
