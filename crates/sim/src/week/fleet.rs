//! The hosts of a week: starts, stops and separates them, and remembers what it has done.

use std::time::Duration;

use tidings_proto::io::Command;
use tidings_proto::{Config, NodeId, Time};

use super::Climate;
use super::catalog::Catalog;
use super::rules::LISTED_MAX;
use crate::owners::Owners;
use crate::trace::Text;
use crate::world::{World, WorldConfig};

/// Hosts reach each other if they are on the same side.
pub(super) type Side = u16;

pub(super) const MAIN: Side = 0;
pub(super) const APART: Side = 1;
/// Where hosts go that no longer answer at all.
const NOWHERE: Side = 2;

/// How a member ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Leaves,
    /// The process is killed, and its host refuses connections.
    Crashes,
    /// The host disappears, as a spot instance does.
    Vanishes,
}

/// A member that will never return.
#[derive(Clone, Debug)]
pub(super) struct Dead {
    pub name: String,
    pub id: NodeId,
    /// Since when all members can know of it.
    pub since: Time,
}

pub(super) struct Fleet {
    pub world: World,
    pub config: Config,
    pub climate: Climate,
    sides: Vec<Side>,
    /// When the sides last changed, while there is a cut.
    pub cut_since: Option<Time>,
    /// Since when all members have reached each other. `NEVER` during a fault of the network.
    pub connected_since: Time,
    pub catalog: Catalog,
    pub dead: Vec<Dead>,
    pub owners: Owners,
}

impl Fleet {
    pub(super) fn new(seed: u64, config: Config, climate: Climate, text: Text) -> Fleet {
        let mut world = World::new(seed, WorldConfig { text, ..WorldConfig::default() });
        climate.apply_to_network(&mut world);

        Fleet {
            world,
            config,
            climate,
            sides: Vec::new(),
            cut_since: None,
            connected_since: Time::ZERO,
            catalog: Catalog::new(seed),
            dead: Vec::new(),
            owners: Owners::default(),
        }
    }

    pub(super) fn running(&self) -> Vec<usize> {
        self.world.members().collect()
    }

    pub(super) fn on_side(&self, side: Side) -> Vec<usize> {
        self.world.members().filter(|&host| self.side(host) == side).collect()
    }

    pub(super) fn side(&self, host: usize) -> Side {
        self.sides[host]
    }

    /// Starts a member under a new name, on the side of its seeds.
    pub(super) fn start(&mut self, seeds: &[usize]) -> usize {
        self.sides.push(seeds.first().map_or(MAIN, |&seed| self.side(seed)));
        self.world.net.split(self.sides.clone());

        let name = format!("n{}", self.world.len());
        let host = self.world.place(&name, self.config.clone());
        self.climate.equip(&mut self.world, &mut self.catalog.services, host);
        self.world.set_join(host, seeds);
        self.world.start(host);
        self.climate.apply_to_host(&mut self.world, host);
        host
    }

    /// Ends these members at the same moment.
    pub(super) fn end(&mut self, hosts: &[usize], end: End) {
        if end == End::Leaves {
            self.leave(hosts);
        }

        for &host in hosts {
            let name = self.world.name(host).to_owned();
            let id = self.world.id(host);
            self.dead.push(Dead { name, id, since: self.world.now() });
            self.crash(host);
            if end == End::Vanishes {
                self.sides[host] = NOWHERE;
            }
        }
        self.world.net.split(self.sides.clone());
    }

    /// Lets these members leave at the same moment. Their processes remain.
    pub(super) fn leave(&mut self, hosts: &[usize]) {
        for &host in hosts {
            self.world.command(host, Command::Leave);
        }
        let is_leaving = |world: &World| hosts.iter().any(|&host| !world.view(host).left());
        self.world.run_while(LEAVING_MAX, Duration::from_millis(10), is_leaving);
    }

    /// The retention of a member begins again when it is marked as having left.
    pub(super) fn force_leave_failed(&mut self, operated: usize) {
        let removed = self.world.force_leave_failed(operated);
        for dead in self.dead.iter_mut().filter(|dead| removed.contains(&dead.name)) {
            dead.since = self.world.now();
        }
    }

    /// Kills a process that may start again.
    pub(super) fn crash(&mut self, host: usize) {
        self.world.crash(host);
    }

    /// Starts these members again. Their disks do not say since when a member has been dead, so
    /// the retention begins again for those that were not forgotten by this time.
    pub(super) fn restart(&mut self, hosts: &[usize], seeds: &[usize], forgotten_by: Time) {
        for &host in hosts {
            self.world.set_join(host, seeds);
            self.world.restart(host);
        }
        for dead in self.dead.iter_mut().filter(|dead| dead.since + LISTED_MAX >= forgotten_by) {
            dead.since = self.world.now();
        }
    }

    /// Separates these hosts from all others, in place of any earlier cut.
    pub(super) fn cut(&mut self, apart: &[usize]) {
        for (host, side) in self.sides.iter_mut().enumerate().filter(|(_, side)| **side != NOWHERE)
        {
            *side = if apart.contains(&host) { APART } else { MAIN };
        }
        self.world.net.split(self.sides.clone());
        self.cut_since = Some(self.world.now());
        self.connected_since = Time::NEVER;
    }

    /// Ends the cut and all faults of links.
    pub(super) fn heal(&mut self) {
        for side in self.sides.iter_mut().filter(|side| **side == APART) {
            *side = MAIN;
        }
        self.world.net.clear_faults();
        self.climate.apply_to_network(&mut self.world);
        self.world.net.split(self.sides.clone());

        let Some(cut_since) = self.cut_since.take() else { return };
        for dead in self.dead.iter_mut().filter(|dead| dead.since >= cut_since) {
            dead.since = self.world.now();
        }
    }
}

const LEAVING_MAX: Duration = Duration::from_secs(10);
