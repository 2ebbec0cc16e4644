//! Workers of the example `handover`, and a record of who really serves each shard.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tidings::testing::Network;
use tidings::{Config, Node};
use tidings_proto::base::rng::Rng;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use super::worker::{self, Shards};

pub(super) struct Fleet {
    pub(super) network: Network,
    pub(super) truth: Rc<RefCell<Truth>>,
    pub(super) client: Node,
    workers: BTreeMap<String, RunningWorker>,
}

/// What the programs do, whatever their keys say.
pub(super) struct Truth {
    pub(super) rng: Rng,
    pub(super) owners: Vec<Option<String>>,
    unowned_since: Vec<Instant>,
    pub(super) longest_gap: Duration,
    /// The tasks of workers cannot fail the test themselves.
    pub(super) violations: Vec<String>,
    pub(super) stop_time: Duration,
}

struct RunningWorker {
    shutdown: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

struct Program {
    name: String,
    truth: Rc<RefCell<Truth>>,
}

impl Fleet {
    /// Returns once five workers serve all shards.
    pub(super) async fn start(seed: u64, shards: usize) -> Fleet {
        let network = Network::seeded(seed);
        let mut config = Config::lan();
        config.split_policy = tidings::config::SplitPolicy::KeepMajority;
        let client = network.node("client").config(config).data_dir("data").start().await.unwrap();

        let truth = Rc::new(RefCell::new(Truth {
            rng: Rng::from_u64(seed),
            owners: vec![None; shards],
            unowned_since: vec![Instant::now(); shards],
            longest_gap: Duration::ZERO,
            violations: Vec::new(),
            stop_time: Duration::ZERO,
        }));
        let mut fleet = Fleet { network, truth, client, workers: BTreeMap::new() };
        for number in 0..5 {
            fleet.start_worker(&format!("w{number}")).await;
        }

        fleet.until_all_are_served().await;
        fleet.truth.borrow_mut().longest_gap = Duration::ZERO;
        fleet
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.workers.keys().cloned().collect()
    }

    pub(super) fn draw(&self, bound: u64) -> u64 {
        self.truth.borrow_mut().rng.below(bound)
    }

    pub(super) async fn start_worker(&mut self, name: &str) {
        let builder = worker::configure(self.network.node(name), Config::lan());
        let node = builder.data_dir("data").start().await.unwrap();
        let program = Program { name: name.to_owned(), truth: Rc::clone(&self.truth) };

        let (shutdown, signal) = oneshot::channel();
        let task = spawn_local(async move {
            if let Err(error) = program.run(&node, signal).await {
                program.truth.borrow_mut().violations.push(format!("{}: {error}", program.name));
            }
        });
        self.workers.insert(name.to_owned(), RunningWorker { shutdown, task });
    }

    /// The future completes when the worker has left.
    pub(super) fn shut_down(&mut self, name: &str) -> impl Future<Output = ()> + use<> {
        let RunningWorker { shutdown, task } = self.workers.remove(name).unwrap();
        shutdown.send(()).unwrap();
        async { timeout(PATIENCE, task).await.expect("the drain ends").unwrap() }
    }

    pub(super) async fn crash(&mut self, name: &str) {
        let RunningWorker { task, shutdown: _kept } = self.workers.remove(name).unwrap();
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled(), "{name} has ended by itself");
        self.network.crash(name);

        let mut truth = self.truth.borrow_mut();
        for owner in &mut truth.owners {
            owner.take_if(|owner| owner == name);
        }
    }

    pub(super) async fn until_all_are_served(&self) {
        let end = Instant::now() + PATIENCE;
        while self.truth.borrow().owners.contains(&None) {
            assert!(Instant::now() < end, "no owner: {:#?}", self.keys_of_unowned());
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn keys_of_unowned(&self) -> Vec<String> {
        let shard = self.truth.borrow().owners.iter().position(Option::is_none).unwrap();
        let keys = self.client.member_keys().snapshot();
        let describe = |member: &tidings::Member| {
            let value = |key: &str| keys.get(&member.name, key).map(String::from_utf8_lossy);
            let record = value(&format!("shard/{shard}"));
            format!("{} {:?} {record:?} {:?}", member.name, member.status, value("workers"))
        };
        self.client.members().iter().map(describe).collect()
    }
}

impl Program {
    async fn run(&self, node: &Node, signal: oneshot::Receiver<()>) -> Result<(), tidings::Error> {
        node.joined().await.unwrap();
        let shutdown = async { signal.await.unwrap_or_default() };
        tokio::select! {
            biased;
            drained = worker::hold_shards(node, self, shutdown) => drained?,
            () = self.answer(node) => return Err(tidings::Error::Stopped),
        }

        node.leave().await?;
        node.stop().await;
        Ok(())
    }

    async fn answer(&self, node: &Node) {
        let mut questions = node.questions().unwrap();
        while let Some(question) = questions.recv().await {
            let shard = usize::from(question.text[0]);
            if self.truth.borrow().owners[shard].as_ref() == Some(&self.name) {
                question.answer(Vec::new());
            }
        }
    }
}

impl Shards for Program {
    type Loaded = ();

    fn count(&self) -> usize {
        self.truth.borrow().owners.len()
    }

    async fn load(&self, _shard: usize) {
        let milliseconds = self.truth.borrow_mut().rng.below(5001);
        sleep(Duration::from_millis(milliseconds)).await;
    }

    async fn serve(&self, shard: usize, (): ()) {
        let mut truth = self.truth.borrow_mut();
        if let Some(other) = truth.owners[shard].replace(self.name.clone()) {
            truth.violations.push(format!("{} and {other} serve shard {shard}", self.name));
        }
        truth.longest_gap = truth.longest_gap.max(truth.unowned_since[shard].elapsed());
    }

    async fn stop(&self, shard: usize) {
        let stop_time = self.truth.borrow().stop_time;
        sleep(stop_time).await;

        let mut truth = self.truth.borrow_mut();
        truth.owners[shard].take_if(|owner| *owner == self.name);
        truth.unowned_since[shard] = Instant::now();
    }
}

const PATIENCE: Duration = Duration::from_secs(180);
