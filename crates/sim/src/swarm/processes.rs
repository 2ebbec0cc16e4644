//! Processes and identities: graceful stops, simultaneous and repeated starts,
//! copied and restored data directories, and names that are used twice. It also contains user
//! actions that take several writes.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::base::hash::HashKey;
use tidings_proto::base::id::NodeId;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::io::{Command, Status};
use tidings_proto::state::entry::{Entry, Superseded};
use tidings_proto::wire::packet::{begin, seal};
use tidings_proto::{Config, Time};

use super::action::Action;
use super::run::Run;
use crate::fault::Backup;
use crate::setup::noise;

/// What a run must remember about its processes.
#[derive(Default)]
pub(super) struct Processes {
    /// Copies of data directories, by host.
    backups: BTreeMap<usize, Backup>,
    pub(super) duplicates: Vec<DuplicateProcess>,
    /// The time of the last action that was not a normal user operation.
    disturbed: Time,
}

/// A process that was started with the name of another one.
#[derive(Clone, Copy)]
pub(super) struct DuplicateProcess {
    pub(super) holder: usize,
    pub(super) double: usize,
    since: Time,
    /// Whether the first process was a member and nothing else was wrong when the second one
    /// started.
    in_place: bool,
}

/// A stopped agent ends after this time at the latest.
const LEAVING: Duration = Duration::from_millis(9500);
/// How often a node without a data directory is restarted at most. Each time it becomes a new
/// member with the same name.
const CRASH_LOOPS_MAX: usize = 60;

impl Run<'_> {
    pub(super) fn lifecycle(&mut self, action: Action) -> Result<(), String> {
        match action {
            Action::Stop { host } if self.is_running(host) => return self.stop(host),
            Action::Leave { host } if self.is_running(host) && self.enough_hosts_remain() => {
                let left = self.stop(host);
                self.left[host] = true;
                self.destroy_host(host);
                return left;
            }
            Action::StartApart { host } if !self.world.is_up(host) && self.may_start(host) => {
                self.world.split_off([host]);
                self.world.restart(host);
            }
            Action::StartAll => {
                let down = |&host: &usize| !self.world.is_up(host) && self.may_start(host);
                let down: Vec<usize> = (0..self.world.len()).filter(down).collect();
                down.into_iter().for_each(|host| self.world.restart(host));
            }
            Action::CrashLoop { host, times, every_ms } if self.is_running(host) => {
                let most = if self.world.is_durable(host) { usize::MAX } else { CRASH_LOOPS_MAX };
                for _ in 0..times.min(most) {
                    self.world.crash(host);
                    self.world.restart(host);
                    self.world.run_for(Duration::from_millis(every_ms));
                    if !self.world.is_durable(host) {
                        self.values += 1;
                        self.world.set(host, format!("job{}", self.values), "done");
                    }
                }
            }
            Action::Double { host, other, new, directory } => {
                self.start_duplicate(host, other, new, directory);
            }
            Action::Backup { host } if self.world.is_durable(host) => {
                self.processes.backups.insert(host, self.world.back_up(host));
            }
            Action::RollBack { host } if !self.world.is_up(host) && self.may_start(host) => {
                if let Some(backup) = self.processes.backups.get(&host) {
                    self.world.roll_back(host, backup.clone());
                }
            }
            Action::Burst { host, keys, bytes } if self.is_running(host) => {
                self.write_burst(host, keys, bytes);
            }
            Action::Contest { key, times } => self.write_contended_key(key, times),
            Action::CountStarts { host, times, every_ms } if self.is_running(host) => {
                self.count_starts(host, times, Duration::from_millis(every_ms));
            }
            Action::Clash { key, first } => self.write_mixed_kinds(key, first),
            Action::Keyspaces { host, count } if self.is_running(host) => {
                for i in 0..count {
                    let writes = vec![(b"k".to_vec(), Some(vec![b'v'; 1000]))];
                    let keyspace = format!("t{host}-{i}");
                    self.world.command(host, Command::Write { keyspace, writes });
                }
            }
            Action::Feature { host, other, number } if self.is_running(host) => {
                self.feature(host, other, number);
            }
            Action::Ahead { host, key, years } if self.is_running(host) => {
                self.inject_future_entry(host, key, years);
            }
            _ => {}
        }
        Ok(())
    }

    fn write_burst(&mut self, host: usize, keys: u64, bytes: usize) {
        self.values += 1;
        for i in 0..keys {
            // Values that can be compressed would not fill a narrow link.
            let value = match self.options.network.narrow_link {
                Some(_) => noise(i, bytes),
                None => vec![b'v'; bytes],
            };
            self.world.set(host, format!("b{}-{i}", self.values), value);
        }
    }

    /// Stops the process with SIGTERM. It ends when it has left.
    pub(super) fn stop(&mut self, host: usize) -> Result<(), String> {
        let (since, life) = (self.world.now(), self.world.life(host));
        let leave = self.world.command(host, Command::Leave);
        let every = Duration::from_millis(10);
        let left = self.world.run_while(LEAVING, every, |w| {
            w.reply_to(leave).is_none() && w.is_up(host) && w.life(host) == life
        });
        // If no member took over its data in time, the reply is an error.
        let done = left.is_some() && matches!(self.world.reply_to(leave), Some(Ok(_)));
        let handed_over = if done && self.world.life(host) == life {
            self.world.has_handed_over(host, since)
        } else {
            Ok(())
        };
        if self.world.is_up(host) {
            self.world.crash(host);
        }
        handed_over
    }

    fn write_contended_key(&mut self, key: u64, times: u64) {
        for _ in 0..times {
            for host in 0..self.world.len() {
                if self.is_running(host) {
                    self.values += 1;
                    self.world.set(host, format!("k{key}"), format!("v{}", self.values));
                }
            }
            self.world.run_for(Duration::from_millis(50));
        }
    }

    fn write_mixed_kinds(&mut self, key: u64, first: usize) {
        for host in (0..self.world.len()).filter(|&host| self.is_running(host)).collect::<Vec<_>>()
        {
            self.values += 1;
            let value = format!("v{}", self.values).into_bytes();
            let (kind, operation) = match (first + host) % 6 {
                0 => (Kind::Counter, Operation::Add(1)),
                1 => (Kind::Set, Operation::Insert(value)),
                2 => (Kind::Max, Operation::Offer(self.values as i64)),
                3 => (Kind::Register, Operation::Assign { value, read: None }),
                4 => {
                    self.world.set(host, format!("m{key}"), value);
                    continue;
                }
                _ => {
                    self.world.delete(host, format!("m{key}"));
                    continue;
                }
            };
            let (keyspace, key) = ("kv".to_owned(), format!("m{key}").into_bytes());
            self.world.command(host, Command::Update { keyspace, key, kind, operation });
        }
    }

    fn count_starts(&mut self, host: usize, times: usize, lifetime: Duration) {
        let (within, every) = (self.period() * 10, Duration::from_millis(10));
        for _ in 0..times {
            self.world.crash(host);
            self.world.restart(host);
            if self.world.run_while(within, every, |w| !w.view(host).synced()).is_none() {
                return;
            }
            self.world.count_start(host);
            self.world.run_for(lifetime);
        }
    }

    fn start_duplicate(&mut self, host: usize, other: usize, new: usize, directory: bool) {
        let durable = self.world.is_durable(host);
        // Two processes with one name are enough to test who keeps it.
        let mut duplicates = self.processes.duplicates.iter();
        if duplicates.any(|known| known.holder == host || known.double == host) {
            return;
        }
        if self.gone[host] || self.left[host] || directory && !durable {
            return;
        }
        // Skip the copy if no other member knows the identity. While the original is cut off, no
        // member could tell that there are two processes.
        let id = self.world.id(host);
        let knows = |other: usize| self.world.view(other).member_by_id(id).is_some();
        if directory && !self.world.members().any(|other| other != host && knows(other)) {
            return;
        }
        let (name, at) = (self.world.name(host).to_owned(), self.world.len());
        let config = Config { durable, ..self.config(0) };
        let double = match directory {
            true => self.world.clone_host(host),
            false => self.world.place(&name, config),
        };
        let seeds = (0..self.options.nodes.min(3)).chain([other]).filter(|&seed| seed != host);
        let seeds: Vec<usize> = seeds.collect();
        self.world.set_join(double, &seeds);
        self.register_host(new, double);
        // The second process can only learn that the name is taken from a member that it reaches.
        let finds =
            |&seed: &usize| self.world.is_up(seed) && self.world.net.is_reliable(double, seed);
        let in_place = self.is_fault_free()
            && self.owns_name(host, |other| other != at)
            && seeds.iter().any(finds);
        self.world.start(double);
        let since = self.world.now();
        self.processes.duplicates.push(DuplicateProcess { holder: host, double, since, in_place });
    }

    /// Injects an entry that no node has written, as a faulty or malicious process could.
    fn inject_future_entry(&mut self, host: usize, key: u64, years: u64) {
        let cluster = self.world.cluster(host).to_owned();
        let hash = HashKey::for_cluster(&cluster);
        self.values += 1;
        let origin = NodeId::from_u128(u128::from(self.values) << 64 | 1);
        self.world.checker.identity_started(origin, &cluster);
        let now = self.world.clock(host).now(self.world.now());
        let entry = Entry {
            keyspace: "kv".into(),
            key: format!("k{key}").into_bytes().into(),
            value: Some(format!("v{}", self.values).into_bytes().into()),
            merged: None,
            timestamp: Hlc::new(now.wall_ms + years * 365 * 86_400_000, u16::MAX),
            dot: Dot { origin, seq: 1 },
            group: (1, 1),
            superseded: Superseded::default(),
            fields: Default::default(),
        };
        let mut bytes = Vec::new();
        let start = begin(&mut bytes, &hash, origin);
        entry.put(&mut bytes, &hash, now.mono);
        seal(&mut bytes, start, &hash);
        self.world.inject(host, host, &bytes);
    }

    // The checks.

    pub(super) fn record_disruption(&mut self) {
        self.processes.disturbed = self.world.now();
    }

    /// Rule 16: a process keeps its name against a later one, and only one of the two accepts
    /// writes.
    pub(super) fn check_names(&self) -> Result<(), String> {
        let patience = self.period() * 8;
        for &DuplicateProcess { holder, double, since, in_place } in &self.processes.duplicates {
            let quiet = in_place && self.processes.disturbed <= since;
            let judged = quiet && self.world.now().since(since) >= patience;
            if !judged || !self.world.is_up(holder) || !self.world.is_up(double) {
                continue;
            }
            let name = self.world.name(holder);
            // A process that was refused another name knows no members.
            let admitted = |other| other != double && self.world.view(other).synced();
            if !self.owns_name(holder, admitted) {
                return Err(format!(
                    "rule 16: {name} was displaced by a later process with its name"
                ));
            }
            let writes = |host: usize| {
                let view = self.world.view(host);
                view.synced() && !view.left()
            };
            if writes(double) {
                return Err(format!("rule 16: a second {name} is ready beside the first"));
            }
        }
        Ok(())
    }

    /// Whether all members except `but` agree that this host has the name.
    fn owns_name(&self, host: usize, counts: impl Fn(usize) -> bool) -> bool {
        let (name, addr) = (self.world.name(host), self.world.addr(host));
        self.world.is_up(host)
            && self.world.view(host).synced()
            && self.world.members().filter(|&other| other != host && counts(other)).all(|other| {
                let found = self.world.view(other).member(name);
                found.is_some_and(|member| member.addr == addr && member.status < Status::Failed)
            })
    }

    /// Whether no host is cut off, stopped or slow.
    fn is_fault_free(&self) -> bool {
        let up: Vec<usize> = self.world.up().collect();
        let prompt = up.iter().all(|&host| self.world.is_responsive(host));
        prompt && up.iter().all(|&a| up.iter().all(|&b| self.world.net.is_reliable(a, b)))
    }
}
