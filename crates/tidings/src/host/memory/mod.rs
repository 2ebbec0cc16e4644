//! The host of tests: machines, a network and disks in memory, with the faults that a test chooses.

mod disk;
#[cfg(feature = "sites")]
mod gateways;
pub(crate) mod machine;
mod pipe;
#[cfg(all(feature = "_trials", feature = "store"))]
mod snapshots;
#[cfg(feature = "store")]
pub(crate) mod stores;
#[cfg(feature = "consensus")]
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tokio::time::Instant;

use self::disk::{Condition, Files};
use self::machine::{Machine, Running};
#[cfg(all(feature = "_trials", feature = "store"))]
pub use self::snapshots::Snapshot;
#[cfg(doc)]
use crate::Builder;
use crate::host::network::Transport;
use crate::mutex::locked;

/// A network in memory. Each node runs on a machine of its own, which is named after it.
///
/// Packets take 1 to 3 ms, and none is lost, until the test changes that. Methods panic if they get
/// an unknown machine or a number out of range.
///
/// A gateway `a` of the site `east` has a second address, under the name `a.east`. What happens to
/// `a` happens to both, and a partition of `a.east` cuts only its way to other gateways.
#[derive(Clone)]
pub struct Network {
    state: Arc<Mutex<State>>,
}

struct State {
    seed: [u8; 32],
    /// Decides about each packet.
    rng: Rng,
    delay: RangeInclusive<Duration>,
    loss: f64,
    machines: Vec<MachineState>,
    /// Nothing arrives from the first of these machines at the second.
    cuts: BTreeSet<(usize, usize)>,
    /// When the first node started.
    began: Option<Instant>,
    /// Numbers packets, partitions and starts.
    number: u64,
    /// How many addresses were given out.
    addresses: u32,
}

struct MachineState {
    name: String,
    /// For the second node of a gateway: the place and the name of the machine of the first.
    host: Option<(usize, String)>,
    ip: Ipv4Addr,
    /// Random numbers for the programs on this machine.
    rng: Rng,
    /// Machines reach each other if they are on the same side.
    side: u64,
    /// How far its wall clock is ahead.
    clock_error_ms: i64,
    paused: bool,
    /// The bytes per second that its streams receive together, and until when they use the link.
    narrow_link: Option<(u32, Instant)>,
    running: Option<Running>,
    disks: BTreeMap<PathBuf, Arc<Mutex<Files>>>,
    disk_condition: Arc<Mutex<Condition>>,
    #[cfg(feature = "sites")]
    files: BTreeMap<PathBuf, Vec<u8>>,
    #[cfg(feature = "consensus")]
    voter_disks: BTreeMap<PathBuf, tidings_consensus::raft::MemoryDisk>,
    #[cfg(feature = "store")]
    store_disks: BTreeMap<PathBuf, stores::Pairs>,
}

impl Network {
    /// An empty network. The seed determines all random numbers of the network and its nodes.
    pub fn seeded(seed: u64) -> Network {
        crate::threads::follow_virtual_time();

        let seed = Rng::from_u64(seed).bytes32();
        let state = State {
            seed,
            rng: Rng::fork(&seed, "packets"),
            delay: Duration::from_millis(1)..=Duration::from_millis(3),
            loss: 0.0,
            machines: Vec::new(),
            cuts: BTreeSet::new(),
            began: None,
            number: 0,
            addresses: 0,
        };
        Network { state: Arc::new(Mutex::new(state)) }
    }

    /// Separates these machines from all others. They still reach each other. A further call
    /// separates another group.
    #[track_caller]
    pub fn partition<'a>(&self, machines: impl IntoIterator<Item = &'a str>) {
        let mut state = self.lock();
        let side = state.next_number();
        for name in machines {
            state.named(name).for_each(|machine| machine.side = side);
        }
    }

    /// Lets nothing arrive from one machine at another, until [`Network::heal`]. The other direction
    /// still works, but no new connection opens between the two.
    #[track_caller]
    pub fn cut_link(&self, from: &str, to: &str) {
        let mut state = self.lock();
        let senders = state.places(from);
        for to in state.places(to) {
            state.cuts.extend(senders.iter().map(|&from| (from, to)));
        }
    }

    /// Ends all partitions, and mends all links.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.machines.iter_mut().for_each(|machine| machine.side = 0);
        state.cuts.clear();
    }

    /// Sets the wall clock of this machine so many milliseconds ahead of the true time, or behind it
    /// if the number is negative. 0 corrects it. Timers are not affected.
    #[track_caller]
    pub fn set_clock_error(&self, machine: &str, ahead_ms: i64) {
        self.lock().named(machine).for_each(|machine| machine.clock_error_ms = ahead_ms);
    }

    /// Gives this machine a new IP address, to which its name resolves from now on. A node on it
    /// keeps running, and announces the address within a few seconds.
    #[track_caller]
    pub fn change_address(&self, machine: &str) {
        let mut state = self.lock();
        let count = state.named(machine).count();
        let new: Vec<Ipv4Addr> = (0..count).map(|_| state.next_address()).collect();
        state.named(machine).zip(new).for_each(|(machine, ip)| machine.ip = ip);
    }

    /// Gives each of two machines the IP address of the other.
    #[doc(hidden)]
    #[track_caller]
    pub fn swap_addresses(&self, first: &str, second: &str) {
        let mut state = self.lock();
        let [of_first, of_second] =
            [first, second].map(|name| state.named(name).next().expect("it has a machine").ip);

        state.named(first).for_each(|machine| machine.ip = of_second);
        state.named(second).for_each(|machine| machine.ip = of_first);
    }

    /// Loses this share of all datagrams, from 0 to 1. Connections repeat what is lost, so they
    /// become slower.
    #[track_caller]
    pub fn set_loss(&self, share: f64) {
        assert!((0.0..=1.0).contains(&share), "loss {share}: expected 0 to 1");
        self.lock().loss = share;
    }

    /// Changes how long packets take. The time of each is drawn from this range, so they can
    /// overtake each other. The longest delay is one hour.
    #[track_caller]
    pub fn set_delay(&self, delay: RangeInclusive<Duration>) {
        let valid = !delay.is_empty() && *delay.end() <= Duration::from_secs(3600);
        assert!(valid, "delay {delay:?}: expected a rising range up to one hour");
        self.lock().delay = delay;
    }

    /// Limits what the streams of this machine receive together. Datagrams are not affected.
    #[doc(hidden)]
    #[track_caller]
    pub fn set_bandwidth(&self, machine: &str, bytes_per_second: u32) {
        assert!(bytes_per_second > 0, "bandwidth 0: expected at least 1");
        let link = Some((bytes_per_second, Instant::now()));
        self.lock().named(machine).for_each(|machine| machine.narrow_link = link);
    }

    /// Ends the node on this machine at once, as `kill -9` does. Its disk keeps everything that the
    /// node has reported as written. To restart it, start its [`Builder`] again.
    #[track_caller]
    pub fn crash(&self, machine: &str) {
        let ended: Vec<Running> =
            self.lock().named(machine).filter_map(MachineState::kill).collect();
        ended.iter().for_each(Running::end);
    }

    /// Deletes all data directories of this machine. If a node runs on it, that crashes first.
    #[track_caller]
    pub fn erase_disk(&self, machine: &str) {
        self.crash(machine);
        for machine in self.lock().named(machine) {
            machine.disks.clear();
            #[cfg(feature = "sites")]
            machine.files.clear();
            #[cfg(feature = "consensus")]
            machine.voter_disks.clear();
            #[cfg(feature = "store")]
            machine.store_disks.clear();
        }
    }

    /// Fills the disk of this machine until [`Network::repair_disk`]. A node with a data directory
    /// refuses writes then, but stays a member. It can also restart, unless its directory is new;
    /// if it remembers no other member, its start waits for the repair.
    #[track_caller]
    pub fn fill_disk(&self, machine: &str) {
        self.set_disk(machine, Condition::Full);
    }

    /// Makes the disk of this machine hang until [`Network::repair_disk`]. The writes of a node with
    /// a data directory wait for that long, and so does its start.
    #[track_caller]
    pub fn stall_disk(&self, machine: &str) {
        self.set_disk(machine, Condition::Stalled);
    }

    /// Ends [`Network::fill_disk`] and [`Network::stall_disk`]. A node tries a full disk again every
    /// second.
    #[track_caller]
    pub fn repair_disk(&self, machine: &str) {
        self.set_disk(machine, Condition::Working);
    }

    /// Stops the node on this machine until [`Network::resume`], as a suspended virtual machine
    /// does. Packets that arrive wait.
    #[track_caller]
    pub fn pause(&self, machine: &str) {
        self.lock().named(machine).for_each(|machine| machine.paused = machine.running.is_some());
    }

    /// Continues a node after [`Network::pause`].
    #[track_caller]
    pub fn resume(&self, machine: &str) {
        for machine in self.lock().named(machine) {
            machine.paused = false;
            machine.running.iter_mut().for_each(Running::resume);
        }
    }

    /// The transport of this machine, at port 7946. The machine is added if it is new.
    ///
    /// To test a transport that wraps another one, wrap this, and give the result to
    /// [`Builder::transport`] of the node with the same name. The faults of this network then apply
    /// to it. Nodes on any other transport belong on [`Node::builder`](crate::Node::builder).
    pub fn transport(&self, machine: &str) -> impl Transport + use<> {
        self.add_machine(machine);
        let mut state = self.lock();
        let at = state.places(machine)[0];
        let began = *state.began.get_or_insert_with(Instant::now);
        Machine { network: self.clone(), at, began }.port(0)
    }

    /// Adds a machine, unless there is one of this name.
    pub(crate) fn add_machine(&self, name: &str) {
        let mut state = self.lock();
        if state.machines.iter().all(|machine| machine.name != name) {
            state.add(name);
        }
    }

    /// The machine of this name on which no node runs. There is a new one if necessary, so two
    /// nodes with the same name can meet.
    pub(crate) fn machine(&self, name: &str) -> Machine {
        let dropped = |it: &&mut MachineState| it.running.as_ref().is_some_and(Running::is_dropped);
        let ended: Vec<Running> = self
            .lock()
            .machines
            .iter_mut()
            .filter(dropped)
            .filter_map(MachineState::kill)
            .collect();
        ended.into_iter().for_each(|running| running.end());
        let mut state = self.lock();
        let free = |machine: &MachineState| machine.name == name && machine.running.is_none();
        let at = state.machines.iter().position(free).unwrap_or_else(|| state.add(name));
        let began = *state.began.get_or_insert_with(Instant::now);
        Machine { network: self.clone(), at, began }
    }

    #[track_caller]
    fn set_disk(&self, machine: &str, condition: Condition) {
        for machine in self.lock().named(machine) {
            *locked(&machine.disk_condition) = condition;
            #[cfg(feature = "consensus")]
            machine.update_voter_disks();
            machine.running.iter_mut().for_each(Running::wake);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").finish_non_exhaustive()
    }
}

impl MachineState {
    /// Frees the machine and returns its node. Drop that without the lock of the network, which its
    /// open connections take.
    fn kill(&mut self) -> Option<Running> {
        self.paused = false;
        self.disks.values().for_each(|files| locked(files).free());
        #[cfg(feature = "consensus")]
        self.voter_disks.values().for_each(|disk| disk.crash());
        self.running.take()
    }
}

impl State {
    fn add(&mut self, name: &str) -> usize {
        let (at, ip) = (self.machines.len(), self.next_address());
        self.machines.push(MachineState {
            name: name.to_owned(),
            host: None,
            ip,
            rng: Rng::fork(&self.seed, &format!("machine {at}")),
            side: 0,
            clock_error_ms: 0,
            paused: false,
            narrow_link: None,
            running: None,
            disks: BTreeMap::new(),
            disk_condition: Arc::default(),
            #[cfg(feature = "sites")]
            files: BTreeMap::new(),
            #[cfg(feature = "consensus")]
            voter_disks: BTreeMap::new(),
            #[cfg(feature = "store")]
            store_disks: BTreeMap::new(),
        });
        at
    }

    fn next_address(&mut self) -> Ipv4Addr {
        self.addresses += 1;
        Ipv4Addr::from_bits(Ipv4Addr::new(10, 0, 0, 0).to_bits() + self.addresses)
    }

    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    #[track_caller]
    fn named(&mut self, name: &str) -> impl Iterator<Item = &mut MachineState> {
        let known = self.machines.iter().any(|machine| machine.name == name);
        assert!(
            known,
            "no node {name:?} on this network: expected a name given to `Network::node`"
        );
        let is_guest = move |it: &MachineState| it.host.as_ref().is_some_and(|host| host.1 == name);
        self.machines.iter_mut().filter(move |machine| machine.name == name || is_guest(machine))
    }

    #[track_caller]
    fn places(&mut self, name: &str) -> Vec<usize> {
        let ips: Vec<Ipv4Addr> = self.named(name).map(|machine| machine.ip).collect();
        (0..self.machines.len()).filter(|&at| ips.contains(&self.machines[at].ip)).collect()
    }

    /// Whether packets in this direction arrive.
    fn connects(&self, from: usize, to: usize) -> bool {
        self.machines[from].side == self.machines[to].side && !self.cuts.contains(&(from, to))
    }

    fn draw_delay(&mut self) -> Duration {
        let (least, most) = (*self.delay.start(), *self.delay.end());
        let width = most.saturating_sub(least).as_micros() as u64;
        least + Duration::from_micros(self.rng.below(width + 1))
    }

    /// How long a part of a connection takes, with repetitions of what is lost.
    fn draw_stream_delay(&mut self) -> Duration {
        let (mut delay, mut pause) = (self.draw_delay(), RETRANSMITTED_AFTER);
        while self.loss > 0.0 && self.rng.chance(self.loss) && pause < RETRANSMITTED_AFTER * 100 {
            delay += pause;
            pause *= 2;
        }
        delay
    }

    /// Queues bytes at the narrow link of a machine, if it has one, and returns when they arrive.
    fn pass_narrow_link(&mut self, to: usize, bytes: usize) -> Option<Instant> {
        let (rate, busy_until) = self.machines[to].narrow_link.as_mut()?;
        *busy_until = Instant::now().max(*busy_until) + Duration::from_secs(bytes as u64) / *rate;
        Some(*busy_until)
    }

    /// The machine with this address.
    fn at(&self, addr: SocketAddr) -> Option<usize> {
        self.machines.iter().position(|machine| machine.ip == addr.ip())
    }
}

/// Time after which a connection repeats what was lost.
const RETRANSMITTED_AFTER: Duration = Duration::from_millis(200);
