//! The task that runs the store. Each turn handles all that has arrived, and then the outputs.

use std::future::poll_fn;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tidings_consensus::Consensus;
use tidings_consensus::raft::Gate;
use tidings_proto::{Now, Time};
use tidings_store::io::{Error, Input, Output, Refusal, Silent, Trouble};
use tidings_store::ring::Step;
use tidings_store::{Disk, Store};
use tokio::time::{Instant, Sleep, sleep};

use super::Attached;
use super::deciding::{Decider, Proposals};
use super::files::{self, Jobs, Opened, Thread};
use super::gossip::Gossip;
use super::inbox::{Arrival, Replier};
use super::links::{Links, Network};
use crate::consensus;
use crate::driver::Handle;
use crate::driver::WeakHandle;
use crate::host::clock::Clock;
use crate::mutex::locked;

/// What the store needs of its node. It holds no handle, so it does not keep the node running.
pub(super) struct Parts {
    name: String,
    /// The data directory and the weight.
    offer: Option<(PathBuf, u64)>,
    attached: Arc<Attached>,
    consensus: Consensus,
    link: WeakHandle,
    network: Network,
    gate: Option<Gate>,
}

pub(super) struct Driver {
    name: String,
    store: Store,
    /// `None` while the store has no disk.
    jobs: Option<Jobs>,
    /// It is dropped after the store and its jobs, so that the files are free afterwards.
    _thread: Option<Thread>,
    /// That of the present store.
    seed: [u8; 32],
    attached: Arc<Attached>,
    links: Links,
    gossip: Gossip,
    proposals: Proposals,
    gate: Option<Gate>,
    clock: Clock,
    timer: Pin<Box<Sleep>>,
    /// The time for which the timer is set.
    armed: Time,
    /// The earliest time for the next copy of the report.
    next_report: Time,
    /// The id of a command is its place here.
    repliers: Vec<Option<Replier>>,
    free_ids: Vec<usize>,
    arrivals: Vec<Arrival>,
    outputs: Vec<Output>,
}

impl Parts {
    pub(super) fn new(node: &Handle, offer: Option<(PathBuf, u64)>) -> Parts {
        let shared = node.shared();
        Parts {
            name: shared.name.clone(),
            offer,
            attached: Attached::of(shared).clone(),
            consensus: consensus::of(node).clone(),
            link: shared.downgrade(),
            network: Network::new(shared),
            gate: shared.host.gate(),
        }
    }
}

impl Driver {
    pub(super) fn open(parts: Parts) -> io::Result<Driver> {
        let Parts { name, offer, attached, consensus, link, network, gate } = parts;
        let (host, (dir, weight)) = (network.streams.host.clone(), offer.unzip());
        // The store receives no ages, and its simulations begin near zero.
        let clock = Clock::starting_at(Time::from_secs(1), host.clone());
        let mut is_first_try = true;
        let (thread, store, jobs, no_files) = loop {
            let (thread, opened) =
                dir.as_ref().map(|dir| files::open(&host, dir, &attached)).transpose()?.unzip();
            let (disk, jobs, no_files) = match opened {
                Some(Ok(Opened { disk, jobs })) => (Some(disk), Some(jobs), None),
                Some(Err(reason)) => (None, None, Some(Arrival::Files(Err(reason)))),
                None => (None, None, None),
            };
            let config = attached.config.get().cloned().unwrap_or_default();
            match Store::open(config, &name, attached.seed, disk, clock.now()) {
                // A note may lie in a decayed table, which only the next check reads and salvages.
                Err(_) if is_first_try => is_first_try = false,
                store => break (thread, store?, jobs, no_files),
            }
        };
        *locked(&attached.shown) = Some((store.stats(), store.report()));
        let arrivals = attached.ring().map(Arrival::Ring).into_iter().chain(no_files).collect();
        store.ring().inspect(|ring| attached.follow(ring));
        let rejections = network.rejections.clone();
        Ok(Driver {
            name,
            store,
            jobs,
            _thread: thread.flatten(),
            seed: attached.seed,
            links: Links::new(network),
            gossip: Gossip::start(consensus.clone(), link, attached.clone(), rejections, weight),
            proposals: Decider { consensus, attached: attached.clone() }.start(),
            attached,
            gate,
            clock,
            timer: Box::pin(sleep(Duration::ZERO)),
            armed: Time::ZERO,
            next_report: Time::ZERO,
            repliers: Vec::new(),
            free_ids: Vec::new(),
            arrivals,
            outputs: Vec::new(),
        })
    }

    pub(super) async fn run(mut self) {
        poll_fn(|cx| self.turn(cx)).await;
    }

    /// Ready when the node has ended.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.attached.inbox.take(cx, &mut self.arrivals) {
            return Poll::Ready(());
        }
        ready!(self.gate.as_ref().map_or(Poll::Ready(()), |gate| gate(cx)));
        let (now, mut arrivals) = (self.clock.now(), std::mem::take(&mut self.arrivals));
        arrivals.drain(..).for_each(|arrival| self.handle(now, arrival));
        self.arrivals = arrivals;
        if self.store.next_deadline() <= now.mono {
            self.store.handle(now, Input::Tick);
        }
        let mut outputs = std::mem::take(&mut self.outputs);
        self.store.outputs(&mut outputs);
        let report_due = self.show(now.mono);
        outputs.drain(..).for_each(|output| self.dispatch(output));
        self.outputs = outputs;
        self.wake_at(cx, now.mono, self.store.next_deadline().min(report_due));
        Poll::Pending
    }

    fn handle(&mut self, now: Now, arrival: Arrival) {
        match arrival {
            Arrival::Command(command, replier) => {
                let id = self.free_ids.pop().unwrap_or_else(|| {
                    self.repliers.push(None);
                    self.repliers.len() - 1
                });
                self.repliers[id] = Some(replier);
                self.store.handle(now, Input::Command { id: id as u64, command });
            }
            Arrival::Packet(packet, rights, _room) => {
                self.store.handle(now, Input::Restricted(&packet, rights));
            }
            Arrival::Persisted(result) => self.store.handle(now, Input::Persisted(result)),
            Arrival::Fetched(fetch) => self.store.handle(now, Input::Fetched(fetch)),
            Arrival::Room(room) => self.store.handle(now, Input::Room(room)),
            Arrival::Files(Ok(Opened { disk, jobs })) => {
                match self.replace_store(now, Some(disk)) {
                    Ok(()) => {
                        self.jobs = Some(jobs);
                        self.gossip.report(Trouble::DiskRecovered);
                    }
                    Err(error) => self.lose_files(now, error.to_string()),
                }
            }
            Arrival::Files(Err(reason)) => self.lose_files(now, reason),
            Arrival::Ring(ring) => self.store.handle(now, Input::Ring(ring)),
            Arrival::Members => self.review_peers(now),
            Arrival::RoundTrips(times) => {
                self.links.set_round_trips(times);
                self.review_peers(now);
            }
            Arrival::Stream(halves) => self.links.accept(*halves),
            Arrival::Linked(peer, link) => self.links.add(peer, link),
            Arrival::Progress(peer) => self.store.handle(now, Input::Arriving { peer: &peer }),
            Arrival::Broken(peer, link) => {
                link.into_iter().for_each(|link| self.links.remove(&peer, link));
                self.store.handle(now, Input::Broken { peer: &peer });
            }
        }
    }

    /// The node goes on coordinating requests, with a store that has no disk.
    fn lose_files(&mut self, now: Now, reason: String) {
        if self.jobs.take().is_some() {
            self.replace_store(now, None).expect("a store without a disk reads nothing");
        }
        self.store.handle(now, Input::NoFiles(reason));
    }

    /// For the other nodes, this looks like a restart.
    fn replace_store(&mut self, now: Now, disk: Option<Box<dyn Disk>>) -> io::Result<()> {
        self.seed = blake3::derive_key("tidings 2026 next store seed", &self.seed);
        let config = self.attached.config.get().cloned().unwrap_or_default();
        self.store = Store::open(config, &self.name, self.seed, disk, now)?;
        let silent = vec![Silent { name: self.name.as_str().into(), why: Refusal::Disk }];
        for replier in self.repliers.drain(..).flatten() {
            let _ = replier.send(Err(Error::Unknown(silent.clone()))); // the caller gave up
        }
        self.free_ids.clear();
        let known = self.attached.ring();
        self.store.ring().inspect(|ring| self.attached.follow(ring));
        known.into_iter().for_each(|ring| self.store.handle(now, Input::Ring(ring)));
        self.review_peers(now);
        Ok(())
    }

    fn review_peers(&mut self, now: Now) {
        self.store.handle(now, Input::SpreadsRings(self.links.spreads_rings()));
        let ring = self.store.ring();
        self.links.review(ring.as_deref(), |input| self.store.handle(now, input));
    }

    fn dispatch(&mut self, output: Output) {
        match output {
            Output::Send { to, packet } => self.links.send(to, packet),
            Output::Persist(changes) => {
                (self.jobs.as_ref().expect("only a store with a disk commits").commit)(changes);
            }
            Output::Fetch(fetches) => {
                (self.jobs.as_ref().expect("only a store with a disk fetches").fetch)(fetches);
            }
            Output::Reply { id, result } => {
                let replier = self.repliers[id as usize].take().expect("a command has one reply");
                self.free_ids.push(id as usize);
                let _ = replier.send(result); // the caller gave up
            }
            Output::Opened(id) => self.gossip.offer(id),
            Output::Adopted(ring) => {
                let step = match ring.step() {
                    Some(Step::Copying) => "new owners copy their partitions",
                    Some(Step::Switching) => "reads switch to the new owners",
                    Some(Step::Releasing) => "old owners release their partitions",
                    None => "no change is under way",
                };
                tracing::info!("the store follows epoch {}: {step}", ring.epoch);
                self.attached.follow(&ring);
                self.attached.inbox.push(Arrival::Members);
                if !ring.is_linearizable() {
                    self.gossip.migrate(
                        ring.clone(),
                        self.attached.clone(),
                        self.proposals.clone(),
                    );
                }
                self.gossip.spread(ring);
            }
            Output::Propose(ring) => self.proposals.propose(ring),
            Output::Trouble(trouble) => self.gossip.report(trouble),
        }
    }

    /// Copies the counters, and the report unless that is too soon. Returns when to call it again.
    fn show(&mut self, now: Time) -> Time {
        let report = (now >= self.next_report).then(|| self.store.report());
        let mut shown = locked(&self.attached.shown);
        let shown = shown.get_or_insert_default();
        shown.0 = self.store.stats();
        let Some(report) = report else { return self.next_report };
        (shown.1, self.next_report) = (report, now + REPORT_PAUSE);
        Time::NEVER
    }

    /// A timer that fires too early does no harm, so most requests leave it as it is.
    fn wake_at(&mut self, cx: &mut Context<'_>, now: Time, due: Time) {
        let due = due.min(now + SLEEP_MAX);
        if due < self.armed || self.timer.is_elapsed() {
            self.armed = due;
            self.timer.as_mut().reset(self.clock.instant(due).unwrap_or_else(Instant::now));
        }
        if self.timer.as_mut().poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
    }
}

impl Drop for Driver {
    /// After a panic too, requests fail and do not wait.
    fn drop(&mut self) {
        self.attached.inbox.close();
        *locked(&self.attached.shown) = None;
    }
}

/// The report sums up all partitions, which is too slow for every turn.
const REPORT_PAUSE: Duration = Duration::from_millis(100);
const SLEEP_MAX: Duration = Duration::from_secs(3600);
