//! Workers of the example `handover`, and a record of who really serves each shard.
//!
//! They start with the lines of `examples/handover/README.md`, and there are no other members.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use tidings::testing::Network;
use tidings::{Config, Member, Node};
use tidings_proto::base::rng::Rng;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use super::watchdog::WorkerError;
use super::worker::{self, Shards};

pub(super) struct Fleet {
    pub(super) network: Network,
    pub(super) truth: Rc<RefCell<Truth>>,
    /// For the workers that start from now on, as are the seeds.
    pub(super) config: Config,
    pub(super) seeds: Vec<String>,
    workers: BTreeMap<String, RunningWorker>,
}

/// What the programs do, whatever their keys say.
pub(super) struct Truth {
    pub(super) rng: Rng,
    /// The nodes of the workers that have joined, until they are told to stop.
    pub(super) nodes: BTreeMap<String, Node>,
    pub(super) owners: Vec<BTreeSet<String>>,
    unowned_since: Vec<Instant>,
    pub(super) longest_gap: Duration,
    /// The tasks of workers cannot fail the test themselves.
    pub(super) errors: Vec<String>,
    pub(super) second_owners: Vec<String>,
    pub(super) stop_time: Duration,
}

struct RunningWorker {
    node: Node,
    shutdown: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

struct Program {
    name: String,
    truth: Rc<RefCell<Truth>>,
}

impl Fleet {
    /// No worker runs yet. Each of these names is a seed.
    pub(super) fn new(seed: u64, names: &[String], shards: usize) -> Fleet {
        let network = Network::seeded(seed);
        for name in names {
            drop(network.node(name)); // so that the name resolves before its worker starts
        }

        let truth = Rc::new(RefCell::new(Truth {
            rng: Rng::from_u64(seed),
            nodes: BTreeMap::new(),
            owners: vec![BTreeSet::new(); shards],
            unowned_since: vec![Instant::now(); shards],
            longest_gap: Duration::ZERO,
            errors: Vec::new(),
            second_owners: Vec::new(),
            stop_time: Duration::ZERO,
        }));
        let seeds = seeds_of(names);
        Fleet { network, truth, config: Config::lan(), seeds, workers: BTreeMap::new() }
    }

    /// Returns once the workers of a new cluster serve all shards.
    pub(super) async fn start(seed: u64, size: usize, shards: usize) -> Fleet {
        let names = names_of(size);
        let mut fleet = Fleet::new(seed, &names, shards);
        fleet.start_in_turn(&names).await;

        fleet.until_settled(PATIENCE).await;
        fleet.truth.borrow_mut().longest_gap = Duration::ZERO;
        fleet
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.workers.keys().cloned().collect()
    }

    pub(super) fn node(&self, name: &str) -> &Node {
        &self.workers[name].node
    }

    pub(super) fn owner_of(&self, shard: usize) -> String {
        self.truth.borrow().owners[shard].first().expect("the shard is served").clone()
    }

    pub(super) fn draw(&self, bound: u64) -> u64 {
        self.truth.borrow_mut().rng.below(bound)
    }

    /// Some start at the same moment, and some after the others have begun to serve.
    pub(super) async fn start_in_turn(&mut self, names: &[String]) {
        for name in names {
            self.start_worker(name).await;

            let longest = [1, 100, 8000][self.draw(3) as usize];
            sleep(Duration::from_millis(self.draw(longest))).await;
        }
    }

    pub(super) async fn start_worker(&mut self, name: &str) {
        let builder = worker::configure(self.network.node(name), self.config.clone());
        let node = builder.own_thread().data_dir("data").join(&self.seeds).start().await.unwrap();
        let program = Program { name: name.to_owned(), truth: Rc::clone(&self.truth) };

        let (shutdown, signal) = oneshot::channel();
        let own_node = node.clone();
        let task = spawn_local(async move {
            if let Err(error) = program.run(&own_node, signal).await {
                program.truth.borrow_mut().errors.push(format!("{}: {error}", program.name));
            }
        });
        self.workers.insert(name.to_owned(), RunningWorker { node, shutdown, task });
    }

    /// The future completes when the worker has left.
    pub(super) fn shut_down(&mut self, name: &str) -> impl Future<Output = ()> + use<> {
        let RunningWorker { shutdown, task, .. } = self.workers.remove(name).unwrap();
        self.truth.borrow_mut().nodes.remove(name);

        shutdown.send(()).unwrap();
        async { timeout(PATIENCE, task).await.expect("the drain ends").unwrap() }
    }

    pub(super) async fn crash(&mut self, name: &str) {
        let RunningWorker { task, shutdown: _kept, node: _running } =
            self.workers.remove(name).unwrap();
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled(), "{name} has ended by itself");
        self.network.crash(name);

        let mut truth = self.truth.borrow_mut();
        truth.nodes.remove(name);
        for owners in &mut truth.owners {
            owners.remove(name);
        }
    }

    pub(super) fn has_one_owner_each(&self) -> bool {
        self.truth.borrow().owners.iter().all(|owners| owners.len() == 1)
    }

    /// Waits until all workers see each other as ready, and each shard has had exactly one owner for
    /// longer than a load takes. That calm must begin within `limit`; returns when it has begun.
    pub(super) async fn until_settled(&self, limit: Duration) -> Duration {
        let began = Instant::now();
        let mut calm_since = began;

        while calm_since.elapsed() < CALM {
            let is_calm = self.has_one_owner_each() && self.are_all_ready();
            sleep(Duration::from_millis(100)).await;
            if !is_calm {
                calm_since = Instant::now();
                assert!(calm_since - began <= limit, "not settled: {:#?}", self.describe());
            }
        }
        calm_since - began
    }

    #[track_caller]
    pub(super) fn assert_no_second_owner(&self) {
        let truth = self.truth.borrow();
        assert_eq!(truth.second_owners, [""; 0]);
        assert_eq!(truth.errors, [""; 0]);
    }

    fn are_all_ready(&self) -> bool {
        let ready = |node: &Node| node.member_keys().snapshot().having("ready").count();
        self.workers.values().all(|worker| ready(&worker.node) == self.workers.len())
    }

    /// What each worker knows about a shard that lacks its single owner.
    fn describe(&self) -> Vec<String> {
        let truth = self.truth.borrow();
        let shard = truth.owners.iter().position(|owners| owners.len() != 1).unwrap_or(0);
        let mut lines =
            vec![format!("shard {shard}: {:?} {:?}", truth.owners[shard], truth.errors)];

        for (name, RunningWorker { node, .. }) in &self.workers {
            let keys = node.member_keys().snapshot();
            let line_of = |member: &Member| {
                let value = |key: &str| keys.get(&member.name, key).map(String::from_utf8_lossy);
                let values = [&format!("shard/{shard}"), "ready", "workers"].map(value);
                format!("{name} sees {} {:?} {values:?}", member.name, member.status)
            };
            lines.extend(node.members().iter().map(line_of));
        }
        lines
    }
}

pub(super) fn names_of(size: usize) -> Vec<String> {
    (0..size).map(|number| format!("w{number}")).collect()
}

pub(super) fn seeds_of(names: &[String]) -> Vec<String> {
    names.iter().map(|name| format!("{name}:7946")).collect()
}

impl Program {
    async fn run(&self, node: &Node, signal: oneshot::Receiver<()>) -> Result<(), WorkerError> {
        node.joined().await.unwrap();
        if signal.is_empty() {
            self.truth.borrow_mut().nodes.insert(self.name.clone(), node.clone());
        }

        let shutdown = async { signal.await.unwrap_or_default() };
        tokio::select! {
            biased;
            drained = worker::hold_shards(node, self, shutdown) => drained?,
            () = self.answer(node) => return Err(tidings::Error::Stopped.into()),
        }

        node.leave().await?;
        node.stop().await;
        Ok(())
    }

    async fn answer(&self, node: &Node) {
        let mut questions = node.questions().unwrap();
        while let Some(question) = questions.recv().await {
            let shard = usize::from(question.text[0]);
            if self.truth.borrow().owners[shard].contains(&self.name) {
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
        let truth = &mut *self.truth.borrow_mut();
        let owners = &mut truth.owners[shard];
        assert!(owners.insert(self.name.clone()), "{} serves shard {shard} twice", self.name);

        if owners.len() > 1 {
            truth.second_owners.push(format!("{owners:?} serve shard {shard}"));
        }
        truth.longest_gap = truth.longest_gap.max(truth.unowned_since[shard].elapsed());
    }

    async fn stop(&self, shard: usize) {
        let stop_time = self.truth.borrow().stop_time;
        sleep(stop_time).await;

        let mut truth = self.truth.borrow_mut();
        truth.owners[shard].remove(&self.name);
        truth.unowned_since[shard] = Instant::now();
    }
}

pub(super) const SIZES: [usize; 3] = [2, 3, 5];
pub(super) const PATIENCE: Duration = Duration::from_secs(120);
const CALM: Duration = Duration::from_secs(6);
