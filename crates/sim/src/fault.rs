//! Injects faults into hosts: crashes with or without the disk, restarts, pauses of a process or of
//! its machine, slow processes, clock steps and disk errors.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tidings_proto::base::hash::HashKey;
use tidings_proto::base::policy::PLANNED_TAG;
use tidings_proto::base::time::Now;
use tidings_proto::io::Input;
use tidings_proto::membership::roll::{Register, Roll};
use tidings_proto::state::disk::{member_change, recover, roll_change};
use tidings_proto::state::store::Store;
use tidings_proto::{Config, NodeId, Snapshot, Time};

use crate::clock::Clock;
use crate::disk::Disk;
use crate::host::{BytesSent, Paused};
use crate::world::World;

/// A copy of a data directory, which includes the identity.
#[derive(Clone, Debug)]
pub struct Backup {
    id: NodeId,
    replaces: Option<NodeId>,
    pairs: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl World {
    /// Kills the process (`kill -9`). The disk keeps everything durable, and perhaps some later
    /// writes.
    pub fn crash(&mut self, host: usize) {
        let h = &mut self.hosts[host];
        assert!(h.node.is_some(), "{} does not run", h.name);
        h.disk.crash(&mut self.fault_rng);
        let kept = h.config.durable.then(|| h.disk.pairs());
        self.end(host, kept.as_deref());
    }

    /// Ends the process. `kept` is the state with which the next one starts.
    pub(crate) fn end(&mut self, host: usize, kept: Option<&[(Vec<u8>, Vec<u8>)]>) {
        let disk = kept.map(|pairs| stored(self.cluster(host), pairs));
        self.before_loss(host, disk.as_ref());
        let h = &mut self.hosts[host];
        self.checker.crashed(host, self.now, disk.as_ref(), &self.seen);
        if let Some(node) = h.node.take() {
            h.spent += BytesSent::of(node.stats());
            if let Some(recording) = &mut self.recording {
                recording.on_process_ended(node.stats());
            }
        }
        h.life += 1;
        h.paused = None;
        h.serving = false;
        h.tick_waiting = false;
        h.inbox.clear();
        h.wake_at = Time::NEVER;
        self.break_calls_of(host);
        self.trace.note(self.now, format_args!("{} crashes", self.hosts[host].name));
    }

    /// From now on, this host acknowledges the packets of the broadcast tree but sends none.
    pub fn drop_tree_packets_of(&mut self, host: usize) {
        self.dropping_relays.push(host);
    }

    /// Destroys the machine with its disk. The next process has a new identity.
    pub fn destroy(&mut self, host: usize) {
        self.crash(host);
        self.lose_disk(host);
    }

    /// Puts the members of a converged world and their roll on each disk, as their joins would have.
    pub fn store_members(&mut self) {
        let known = self.known.clone().expect("the world started converged");
        let roll = Roll::first(known.iter().map(|facts| facts.id.short()));
        let roll = roll_change(&Register { roll, ..Register::default() });

        for host in self.hosts.iter_mut().filter(|it| it.node.is_some() && it.config.durable) {
            let others = known.iter().filter(|facts| facts.id != host.id);
            let changes = others.map(|facts| member_change(facts, true)).chain([roll.clone()]);

            let mut pairs = host.disk.snapshot();
            pairs.extend(changes.map(|(key, value)| (key, value.expect("none is a delete"))));
            host.disk.roll_back(pairs);
        }
    }

    /// Erases the disk of a host without a process.
    pub fn lose_disk(&mut self, host: usize) {
        assert!(self.hosts[host].node.is_none(), "{} runs", self.hosts[host].name);
        self.before_loss(host, None);
        self.hosts[host].disk.erase();
        self.checker.destroyed(host);
        self.new_identity(host);
    }

    /// Restarts a process. It uses the identity on its disk or, without one, a new one, and joins
    /// the same hosts as before.
    pub fn restart(&mut self, host: usize) {
        if !self.hosts[host].config.durable {
            self.new_identity(host);
        }
        self.start(host);
    }

    /// Ends a process without a leave. Later ones on this host say that this was planned.
    pub fn stop_on_purpose(&mut self, host: usize) {
        self.crash(host);

        let tags = &mut self.hosts[host].tags;
        tags.retain(|(name, _)| name != PLANNED_TAG);
        tags.push((PLANNED_TAG.to_owned(), String::new()));
    }

    /// Starts a process under the current identity of the host.
    pub fn start(&mut self, host: usize) {
        let pairs = match self.hosts[host].config.durable {
            true => self.hosts[host].disk.pairs(),
            false => Vec::new(),
        };
        self.boot(host, Snapshot { pairs, members: None });
        self.rejoin(host, self.hosts[host].join.clone());
    }

    pub(crate) fn rejoin(&mut self, host: usize, seeds: Vec<SocketAddr>) {
        self.checker.started(
            host,
            self.now,
            &self.hosts[host].node.as_ref().expect("booted").view(),
        );
        if !seeds.is_empty() {
            let command = tidings_proto::io::Command::Join { addrs: seeds, retry: true };
            self.command(host, command);
        }
    }

    /// Adds a host with the same name and a copy of the data directory.
    pub fn clone_host(&mut self, of: usize) -> usize {
        let h = &self.hosts[of];
        let (name, config) = (h.name.clone(), h.config.clone());
        let copy = self.place(&name, config);
        self.roll_back(copy, self.back_up(of));
        copy
    }

    /// Copies the data directory of a host.
    pub fn back_up(&self, host: usize) -> Backup {
        let h = &self.hosts[host];
        Backup { id: h.id, replaces: h.replaces, pairs: h.disk.snapshot() }
    }

    /// Replaces the data directory of a host without a process by an older copy.
    pub fn roll_back(&mut self, host: usize, backup: Backup) {
        assert!(!self.is_up(host), "a directory is restored only while the host is down");
        let kept = stored(self.cluster(host), &Vec::from_iter(backup.pairs.clone()));
        self.before_loss(host, Some(&kept));
        let h = &mut self.hosts[host];
        (h.id, h.replaces, h.fresh) = (backup.id, backup.replaces, false);
        h.disk.roll_back(backup.pairs);
        self.checker.rolled_back(host, h.id, &kept);
        self.after_restore(host);
    }

    /// The state with which the next process of a host would start.
    pub(crate) fn stored_at(&self, host: usize) -> Store {
        let pairs = if self.is_durable(host) { self.disk(host).pairs() } else { Vec::new() };
        stored(self.cluster(host), &pairs)
    }

    /// Sets the hosts that processes of this host join after a restart.
    pub fn set_join(&mut self, host: usize, to: &[usize]) {
        self.hosts[host].join = to.iter().map(|&t| self.hosts[t].addr).collect();
    }

    pub fn joins(&self, host: usize) -> &[SocketAddr] {
        &self.hosts[host].join
    }

    /// Sets the settings of the next process.
    pub fn reconfigure(&mut self, host: usize, config: Config) {
        config.check().expect("a world runs valid settings only");
        self.hosts[host].config = config;
    }

    /// Stops the process (SIGSTOP). Clocks continue, the socket buffer fills, and accepted streams
    /// wait.
    pub fn pause(&mut self, host: usize) {
        self.stop(host, false);
    }

    /// Suspends the machine, which also stops its monotonic clock.
    pub fn suspend(&mut self, host: usize) {
        self.stop(host, true);
    }

    fn stop(&mut self, host: usize, suspended: bool) {
        let h = &mut self.hosts[host];
        assert!(h.running(), "{} does not run", h.name);
        h.paused = Some(Paused { since: self.now, suspended });
        self.trace.note(self.now, format_args!("{} stops", self.hosts[host].name));
    }

    /// Continues the process. A random choice decides whether it handles the waiting packets or its
    /// expired deadline first.
    pub fn resume(&mut self, host: usize) {
        let h = &mut self.hosts[host];
        let paused = h.paused.take().expect("a resumed process was stopped");
        if paused.suspended {
            h.clock.suspend(self.now.since(paused.since));
        }
        h.wake_at = Time::NEVER;
        h.steady_since = self.now;
        self.trace.note(self.now, format_args!("{} goes on", self.hosts[host].name));
        let h = &self.hosts[host];
        let deadline = h.node.as_ref().expect("a stopped process exists").next_deadline();
        let due = h.clock.world(deadline) <= self.now;
        if due && self.fault_rng.chance(0.5) {
            self.handle(host, Input::Tick);
        }
        self.rearm(host);
        self.serve_later(host);
    }

    pub fn is_paused(&self, host: usize) -> bool {
        self.hosts[host].paused.is_some()
    }

    /// Sets how long the process takes for each input.
    pub fn set_service_time(&mut self, host: usize, service: Duration) {
        if std::mem::replace(&mut self.hosts[host].service, service) != service {
            self.hosts[host].steady_since = self.now;
        }
        self.serve_later(host);
    }

    pub fn clock_mut(&mut self, host: usize) -> &mut Clock {
        &mut self.hosts[host].clock
    }

    pub fn clock(&self, host: usize) -> &Clock {
        &self.hosts[host].clock
    }

    /// Flips a bit of a value in the memory of a process.
    pub fn flip_bit(&mut self, host: usize, keyspace: &str, key: &[u8]) -> bool {
        let node = self.hosts[host].node.as_mut();
        node.is_some_and(|node| node.flip_bit(keyspace, key))
    }

    pub fn disk(&self, host: usize) -> &Disk {
        &self.hosts[host].disk
    }

    pub fn disk_mut(&mut self, host: usize) -> &mut Disk {
        &mut self.hosts[host].disk
    }

    /// Partitions the hosts: those given against the rest.
    pub fn split_off(&mut self, side: impl IntoIterator<Item = usize>) {
        let mut sides = vec![0; self.len()];
        for host in side {
            sides[host] = 1;
        }
        self.net.split(sides);
    }
}

/// Reads back what a crash left on the disk.
fn stored(cluster: &str, pairs: &[(Vec<u8>, Vec<u8>)]) -> Store {
    let key = HashKey::for_cluster(cluster);
    let mut store = Store::new(key, true);
    recover(pairs, &mut store, &key, Now::default());
    store
}
