//! Stores on a simulated network, with their disks, clocks, gossip and log. A seed decides all.

mod cache;
mod disk;
mod operator;
pub(crate) mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::{Now, Time};
use tidings_store::io::{Command, Error, Fetch, Input, Output, Reply, Rights, Stats, Trouble};
use tidings_store::ring::{Ring, StoreId};
use tidings_store::{Config, Disk, Store};

use self::cache::{Cache, CachedDisk};
use self::disk::Changes;
pub(crate) use self::disk::{Content, MemoryDisk};

/// The true time of day when a world begins.
pub(crate) const START_MS: u64 = 1_800_000_000_000;

pub(crate) struct World {
    pub(crate) rng: Rng,
    pub(crate) now: Time,
    pub(crate) config: Config,
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: Network,
    /// What the log has decided last.
    pub(crate) ring: Option<Arc<Ring>>,
    /// The replies that nobody has taken yet, by the id of the command.
    pub(crate) replies: BTreeMap<u64, (Time, Result<Reply, Error>)>,
    pub(crate) troubles: Vec<Trouble>,
    pub(crate) bytes_sent: u64,
    pub(crate) bytes_committed: u64,
    pub(crate) commits: u64,
    /// Of the packets that have been sent so far.
    pub(crate) last_arrival: Time,
    /// If present, it receives each packet.
    pub(crate) tap: Option<Vec<(usize, Vec<u8>)>>,
    pub(crate) is_traced: bool,
    /// The counters of the processes that have ended.
    past_stats: Vec<Stats>,
    unanswered: BTreeSet<u64>,
    events: BTreeMap<(Time, u64), (usize, Event)>,
    last_number: u64,
}

#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) name: Arc<str>,
    pub(crate) store: Option<Store>,
    pub(crate) disk: Option<MemoryDisk>,
    /// Known once it is on the disk.
    pub(crate) id: Option<StoreId>,
    pub(crate) clock_error_ms: i64,
    pub(crate) paused_until: Time,
    pub(crate) is_full: bool,
    pub(crate) assumes_restore: bool,
    /// It has a certificate without roles.
    pub(crate) is_restricted: bool,
    /// Each commit takes at least so long.
    pub(crate) least_commit: Duration,
    /// The longest further time that a commit takes.
    pub(crate) disk_delay: Duration,
    pub(crate) cache: Cache,
    /// Counts its starts.
    pub(crate) life: u64,
    commit: Option<Changes>,
    deadline: Time,
}

#[derive(Default)]
pub(crate) struct Network {
    /// Packets from the first machine to the second are lost.
    pub(crate) cuts: BTreeSet<(usize, usize)>,
    /// Packets from the first machine to the second take so much longer.
    pub(crate) detours: BTreeMap<(usize, usize), Duration>,
    pub(crate) loss: f64,
    /// The share of packets that take up to half a second. One in eight of them takes up to 6 s.
    pub(crate) late: f64,
    /// The longest further time until gossip or the log has reached a node.
    pub(crate) lag: Duration,
    /// The log does not reach this machine, so it learns of rings only from other stores.
    pub(crate) uninformed: Option<usize>,
}

enum Event {
    Packet { from: usize, packet: Vec<u8> },
    Broken { peer: usize },
    Gossip { peer: usize },
    Ring(Arc<Ring>),
    Proposal(Arc<Ring>),
    Committed { life: u64 },
    Fetched { life: u64, fetch: Fetch },
}

pub(crate) const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl Machine {
    /// Whether the running commit has a key that begins so.
    pub(crate) fn is_writing(&self, prefix: &[u8]) -> bool {
        self.commit.iter().flatten().any(|(key, _)| key.starts_with(prefix))
    }
}

impl World {
    /// Starts so many machines with a disk, and then one without. There is no ring yet.
    pub(crate) fn new(seed: u64, config: Config, disks: usize) -> World {
        let machine = |number| Machine {
            name: format!("n{number}").into(),
            disk: (number < disks).then(MemoryDisk::default),
            ..Machine::default()
        };
        let mut world = World {
            rng: Rng::from_u64(seed),
            now: Time::ZERO,
            config,
            machines: (0..=disks).map(machine).collect(),
            network: Network::default(),
            ring: None,
            replies: BTreeMap::new(),
            troubles: Vec::new(),
            bytes_sent: 0,
            bytes_committed: 0,
            commits: 0,
            last_arrival: Time::ZERO,
            tap: None,
            is_traced: false,
            past_stats: Vec::new(),
            unanswered: BTreeSet::new(),
            events: BTreeMap::new(),
            last_number: 0,
        };
        (0..=disks).for_each(|node| world.start(node));
        world.run(ms(10));
        world
    }

    pub(crate) fn trace(&self, text: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:9.4} {}", self.now.as_secs_f64(), text());
        }
    }

    pub(crate) fn store(&self, node: usize) -> &Store {
        self.machines[node].store.as_ref().expect("the node runs")
    }

    pub(crate) fn is_up(&self, node: usize) -> bool {
        self.machines[node].store.is_some()
    }

    pub(crate) fn clocks(&self, node: usize) -> Now {
        let wall_ms = START_MS + self.now.as_millis();
        let wall_ms = wall_ms.saturating_add_signed(self.machines[node].clock_error_ms);
        Now { mono: self.now, wall_ms }
    }

    /// One counter, over all processes that have run.
    pub(crate) fn count(&self, counter: fn(Stats) -> u64) -> u64 {
        let running = self.machines.iter().filter_map(|it| Some(it.store.as_ref()?.stats()));
        running.chain(self.past_stats.iter().copied()).map(counter).sum()
    }

    pub(crate) fn start(&mut self, node: usize) {
        if self.is_up(node) {
            return;
        }
        self.trace(|| format!("n{node} starts"));
        let (now, seed) = (self.clocks(node), self.rng.bytes32());
        let machine = &mut self.machines[node];
        machine.cache.clear();
        let cache = machine.cache.clone();
        let disk =
            machine.disk.clone().map(|disk| Box::new(CachedDisk { disk, cache }) as Box<dyn Disk>);
        let assumes_restore = self.config.assumes_restore || machine.assumes_restore;
        let config = Config { assumes_restore, ..self.config.clone() };
        let store = Store::open(config, &machine.name, seed, disk, now);
        (machine.store, machine.life) = (Some(store.unwrap()), machine.life + 1);
        self.take_outputs(node);
        self.ring.clone().into_iter().for_each(|ring| self.spread(node, Event::Ring(ring)));
        self.gossip_about(node);
    }

    /// The commit that is running reaches the disk or not.
    pub(crate) fn crash(&mut self, node: usize) {
        self.trace(|| format!("n{node} crashes"));
        let keeps = self.rng.chance(0.5);
        let machine = &mut self.machines[node];
        self.past_stats.extend(machine.store.take().map(|store| store.stats()));
        (machine.deadline, machine.paused_until) = (Time::NEVER, Time::ZERO);
        if let Some((changes, disk)) = machine.commit.take().zip(machine.disk.as_ref())
            && keeps
            && !machine.is_full
        {
            disk.commit(changes);
        }
        self.gossip_about(node);
    }

    /// After some time, this node and each other one learn whether they can reach each other.
    pub(crate) fn gossip_about(&mut self, node: usize) {
        for peer in (0..self.machines.len()).filter(|&peer| peer != node) {
            self.spread(node, Event::Gossip { peer });
            self.spread(peer, Event::Gossip { peer: node });
        }
    }

    /// The log takes a ring only for the next epoch.
    pub(crate) fn decide(&mut self, ring: Arc<Ring>) {
        if self.ring.as_ref().is_none_or(|last| last.epoch < ring.epoch) {
            self.trace(|| format!("the log decides epoch {}: {:?}", ring.epoch, ring.step()));
            for node in 0..self.machines.len() {
                self.spread(node, Event::Ring(Arc::clone(&ring)));
            }
            self.ring = Some(ring);
        }
    }

    /// Returns the id under which the reply will be in `replies`.
    pub(crate) fn submit(&mut self, node: usize, command: Command) -> u64 {
        let id = self.last_number + 1;
        self.submit_all(node, [command]);
        id
    }

    /// In one turn, so they share packets and commits.
    pub(crate) fn submit_all(&mut self, node: usize, commands: impl IntoIterator<Item = Command>) {
        let now = self.clocks(node);
        let store = self.machines[node].store.as_mut().expect("the node runs");
        for command in commands {
            self.last_number += 1;
            self.unanswered.insert(self.last_number);
            store.handle(now, Input::Command { id: self.last_number, command });
        }
        self.take_outputs(node);
    }

    pub(crate) fn input(&mut self, node: usize, input: Input<'_>) {
        let now = self.clocks(node);
        if let Some(store) = &mut self.machines[node].store {
            store.handle(now, input);
            self.take_outputs(node);
        }
    }

    pub(crate) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.step(end) {}
    }

    /// Handles the next event. If there is none by `end`, it goes there and returns false.
    pub(crate) fn step(&mut self, end: Time) -> bool {
        let timers = self.machines.iter().map(|it| it.deadline.max(it.paused_until));
        let (timer, node) = timers.zip(0..).min().unwrap();
        let event = self.events.first_key_value().map_or(Time::NEVER, |((at, _), _)| *at);
        self.now = self.now.max(timer.min(event).min(end));
        if timer.min(event) > end {
            return false;
        } else if timer < event {
            self.input(node, Input::Tick);
            assert!(self.machines[node].deadline > self.now, "n{node} wants ticks without end");
        } else {
            let (_, (node, event)) = self.events.pop_first().unwrap();
            match self.machines[node].paused_until.since(self.now) {
                Duration::ZERO => self.deliver(node, event),
                pause => self.schedule(pause, node, event),
            }
        }
        true
    }

    /// A random time up to `most`.
    pub(crate) fn upto(&mut self, most: Duration) -> Duration {
        most.mul_f64(self.rng.unit())
    }

    fn deliver(&mut self, node: usize, event: Event) {
        match event {
            Event::Packet { from, .. } if !self.is_up(node) => {
                // A killed process resets its connections, but a machine without power does not.
                if self.machines[node].life % 2 == 1 {
                    self.schedule(ms(1), from, Event::Broken { peer: node });
                }
            }
            Event::Packet { from, packet } if self.machines[from].is_restricted => {
                let rights = Rights { replicates: false, spreads_rings: false };
                self.input(node, Input::Restricted(&packet, rights));
            }
            Event::Packet { packet, .. } => self.input(node, Input::Packet(&packet)),
            Event::Broken { peer } => {
                let peer = Arc::clone(&self.machines[peer].name);
                self.input(node, Input::Broken { peer: &peer });
            }
            Event::Gossip { peer } => {
                let is_cut =
                    [(node, peer), (peer, node)].iter().any(|it| self.network.cuts.contains(it));
                let (name, is_alive) =
                    (Arc::clone(&self.machines[peer].name), self.is_up(peer) && !is_cut);
                let rtt = Some(self.upto(ms(3)));
                self.input(node, Input::Peer { name: &name, is_alive, rtt });
            }
            Event::Ring(_) if self.network.uninformed == Some(node) => {}
            Event::Ring(ring) => self.input(node, Input::Ring(ring)),
            Event::Proposal(ring) => self.decide(ring),
            Event::Fetched { life, .. } if life != self.machines[node].life => {}
            Event::Fetched { fetch, .. } => self.end_fetch(node, fetch),
            Event::Committed { life } => {
                let machine = &mut self.machines[node];
                let Some(changes) = machine.commit.take_if(|_| machine.life == life) else {
                    return;
                };
                let result = if machine.is_full {
                    Err("the disk is full".to_owned())
                } else {
                    machine.cache.commit(&changes);
                    machine.disk.as_ref().expect("only a disk gets commits").commit(changes);
                    Ok(())
                };
                self.input(node, Input::Persisted(result));
            }
        }
    }

    fn take_outputs(&mut self, node: usize) {
        let (machine, mut outputs) = (&mut self.machines[node], Vec::new());
        let store = machine.store.as_mut().expect("the node runs");
        store.outputs(&mut outputs);
        machine.deadline = store.next_deadline();
        for output in outputs {
            match output {
                Output::Send { to, packet } => self.send(node, &to, packet),
                Output::Persist(changes) => {
                    let values = changes.iter().flat_map(|(_, value)| value);
                    self.bytes_committed += values.map(|it| it.len() as u64).sum::<u64>();
                    let machine = &mut self.machines[node];
                    assert!(machine.commit.replace(changes).is_none(), "two commits at once");
                    let (life, most) = (machine.life, ms(3) + machine.disk_delay);
                    let delay = machine.least_commit + self.upto(most);
                    self.commits += 1;
                    self.schedule(delay, node, Event::Committed { life });
                }
                Output::Fetch(fetches) => self.begin_fetches(node, fetches),
                Output::Reply { id, result } => {
                    assert!(self.unanswered.remove(&id), "command {id} has two replies");
                    self.replies.insert(id, (self.now, result));
                }
                Output::Opened(id) => self.machines[node].id = Some(id),
                Output::Adopted(ring) => self.trace(|| format!("n{node} adopts {}", ring.epoch)),
                Output::Propose(_) if self.rng.chance(self.network.loss) => {}
                Output::Propose(ring) => self.spread(node, Event::Proposal(ring)),
                Output::Trouble(trouble) => {
                    self.trace(|| format!("n{node} reports {trouble:?}"));
                    self.troubles.push(trouble);
                }
            }
        }
    }

    fn send(&mut self, from: usize, to: &str, packet: Vec<u8>) {
        assert!(packet.len() <= tidings_store::limits::PACKET_BYTES_MAX);
        self.bytes_sent += packet.len() as u64;
        let Some(to) = self.machines.iter().position(|it| *it.name == *to) else { return };
        self.tap.iter_mut().for_each(|tap| tap.push((to, packet.clone())));
        if self.network.cuts.contains(&(from, to)) || self.rng.chance(self.network.loss) {
            if self.network.loss > 0.0 && self.rng.chance(0.3) {
                let delay = self.upto(ms(200));
                self.schedule(delay, from, Event::Broken { peer: to });
            }
            return;
        }
        let most = match self.rng.chance(self.network.late) {
            true if self.rng.chance(0.125) => ms(6000),
            true => ms(500),
            false => ms(2),
        };
        let detour = self.network.detours.get(&(from, to)).copied().unwrap_or_default();
        let delay = self.upto(most) + detour;
        self.last_arrival = self.last_arrival.max(self.now + delay);
        self.schedule(delay, to, Event::Packet { from, packet });
    }

    fn spread(&mut self, node: usize, event: Event) {
        let delay = self.upto(ms(5) + self.network.lag);
        self.schedule(delay, node, event);
    }

    fn schedule(&mut self, delay: Duration, node: usize, event: Event) {
        self.last_number += 1;
        self.events.insert((self.now + delay, self.last_number), (node, event));
    }
}
