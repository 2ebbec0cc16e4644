//! One random scenario: clients, faults and changes of the ring for some seconds, and then calm.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::base::rng::Rng;
use tidings_store::io::Input;
use tidings_store::ring::Step;
use tidings_store::{Config, Fault};

use crate::clients::Clients;
use crate::history::History;
use crate::rules::{self, Findings};
use crate::world::{Content, World, ms};

pub(crate) struct Scenario {
    pub(crate) world: World,
    pub(crate) history: History,
    /// How often each rarer kind of event has happened.
    pub(crate) events: BTreeMap<&'static str, u64>,
    clocks: Clocks,
    loss: Loss,
    /// The machine whose disk is lost, or whose clock alone is wrong.
    victim: usize,
    /// The ends of the faults that are under way.
    repairs: Vec<(Time, Repair)>,
}

#[derive(Clone, Copy, PartialEq)]
enum Clocks {
    Right,
    OneFast,
    OneSlow,
    AllWrong,
}

#[derive(PartialEq)]
enum Loss {
    None,
    Wipe,
    /// With the state to which the disk returns, once that is chosen.
    Rollback(Option<Content>),
    /// With the state from which some keys get their values.
    Damage(Option<Content>),
    Done,
}

enum Repair {
    Start(usize),
    Reconnect,
    Disk(usize),
    Room(usize),
    Gossip(usize),
}

/// Everything is quicker than by default, so that much happens in a short time.
pub(crate) fn config(fault: Option<Fault>) -> Config {
    Config {
        timeout: ms(1000),
        patience: ms(120),
        heartbeat: ms(20),
        upkeep: ms(800),
        gathering: ms(0),
        fault,
        ..Config::default()
    }
}

impl Scenario {
    pub(crate) fn new(seed: u64, fault: Option<Fault>) -> Scenario {
        let mut config = config(fault);

        // The clients' values are small, so no batch would be replaced in an idle partition.
        if fault.is_none() && seed % 3 == 1 {
            config.large_batch_bytes = 1;
        }
        Scenario::with(seed, config)
    }

    /// Sets and hashes are split as soon as they have one to three elements.
    pub(crate) fn splitting(seed: u64) -> Scenario {
        Scenario::with(seed, Config { split_above: seed as usize % 3, ..config(None) })
    }

    fn with(seed: u64, config: Config) -> Scenario {
        let mut rng = Rng::from_u64(!seed);
        let members = [3, 3, 3, 4, 4, 5, 5, 6, 7][rng.index(9)];
        let mut world = World::cluster(seed, config, members, (7 - members).min(2));
        world.network.loss = [0.0, 0.0, 0.01, 0.05][rng.index(4)];
        world.network.late = [0.0, 0.01, 0.05][rng.index(3)];
        world.network.lag = ms([0, 300, 2000][rng.index(3)]);
        let clocks =
            [Clocks::Right, Clocks::Right, Clocks::OneFast, Clocks::OneSlow, Clocks::AllWrong];
        let loss = match rng.below(5) {
            0 => Loss::Wipe,
            1 => Loss::Rollback(None),
            2 => Loss::Damage(None),
            _ => Loss::None,
        };
        let (history, events, repairs) = Default::default();
        let (clocks, victim) = (clocks[rng.index(5)], rng.index(members));
        if seed % 3 == 2 && world.config.fault.is_none() {
            for machine in &world.machines {
                machine.cache.make_cold(Duration::ZERO..ms([1, 10, 40][rng.index(3)]));
            }
        }
        Scenario { world, history, events, clocks, loss, victim, repairs }
    }

    pub(crate) fn run(&mut self) -> Findings {
        let mut clients = Clients::new(&mut self.world.rng);
        let faults = [0.02, 0.05, 0.12][self.world.rng.index(3)];
        let changes = [0.0, 0.005, 0.02][self.world.rng.index(3)];
        self.disturb_clock();
        for turn in 0..TURNS {
            self.world.machines[turn % self.world.machines.len()].cache.clear();
            let rng = &mut self.world.rng;
            let (is_fault, is_change) = (rng.chance(faults), rng.chance(changes));
            if is_fault {
                self.disturb();
            } else if is_change {
                self.change_ring(None);
            }
            self.lose_disk();
            clients.call(&mut self.world, &mut self.history);
            let most = ms([2, 40, 40, 200][self.world.rng.index(4)]);
            let pause = self.world.upto(most);
            self.world.run(pause);
            self.history.take_replies(&mut self.world);
            self.repair(self.world.now);
        }
        self.end_faults();
        rules::conclude(&mut self.world, &mut self.history)
    }

    fn note(&mut self, event: &'static str) {
        self.world.trace(|| event.to_owned());
        *self.events.entry(event).or_default() += 1;
    }

    fn disturb(&mut self) {
        let Scenario { world, history, repairs, .. } = self;
        let count = world.machines.len();
        let (node, other) = (world.rng.index(count), world.rng.index(count));
        let most = ms([100, 1500, 4000][world.rng.index(3)]);
        let end = world.now + world.upto(most);
        let mut until = |repair| repairs.push((end, repair));
        match world.rng.below(13) {
            0 | 1 => {
                history.crash(world, node);
                until(Repair::Start(node));
            }
            2 => {
                // The power fails for all, or for a half.
                for node in (0..count).step_by(1 + other % 2) {
                    history.crash(world, node);
                    world.start(node);
                }
            }
            3 | 4 => {
                world.isolate(&[node, other, (other + 1) % count][..1 + other % 3]);
                until(Repair::Reconnect);
            }
            5 => {
                world.trace(|| format!("n{node} reaches only some"));
                let some = Vec::from_iter((0..count).filter(|_| world.rng.chance(0.6)));
                world.network.cuts.extend(some.iter().map(|&to| (node, to)));
                until(Repair::Reconnect);
            }
            6 => {
                world.trace(|| format!("packets of n{node} take a detour"));
                world.network.detours.extend((0..=other).map(|to| ((node, to), most / 2)));
                until(Repair::Reconnect);
            }
            7 if world.is_up(node) && world.machines[node].paused_until < world.now => {
                world.trace(|| format!("n{node} pauses until {:.4}", end.as_secs_f64()));
                world.machines[node].paused_until = end;
                history.pauses.push((node, end));
            }
            8 | 9 => {
                world.machines[node].is_full = other % 2 == 0;
                world.machines[node].disk_delay = most / 4;
                world.trace(|| format!("the disk of n{node} is {}", ["full", "slow"][other % 2]));
                until(Repair::Disk(node));
            }
            10 if world.machines[node].paused_until < world.now => {
                world.trace(|| format!("gossip at n{node} is wrong about n{other}"));
                let (name, is_alive) = (world.machines[other].name.clone(), !world.is_up(other));
                world.input(node, Input::Peer { name: &name, is_alive, rtt: None });
                until(Repair::Gossip(node));
            }
            11 if world.machines[node].paused_until < world.now => {
                world.set_low(node, true);
                until(Repair::Room(node));
            }
            _ => self.disturb_clock(),
        }
    }

    fn disturb_clock(&mut self) {
        let (nodes, rng) = (self.world.machines.len(), &mut self.world.rng);
        let far = [300, 5000, 3_600_000][rng.index(3)];
        let (node, error_ms) = match self.clocks {
            Clocks::Right => return,
            Clocks::OneFast => (self.victim, far),
            Clocks::OneSlow => (self.victim, -far),
            Clocks::AllWrong => (rng.index(nodes), rng.below(4000) as i64 - 2000),
        };
        self.history.set_clock(&mut self.world, node, error_ms);
    }

    /// The members of the newest layout that still have their disks.
    fn members(&self) -> Vec<usize> {
        let ring = self.world.ring();
        let is_member =
            |&it: &usize| self.world.machines[it].id.is_some_and(|id| ring.layout.has(id));
        (0..self.world.guest()).filter(is_member).collect()
    }

    fn change_ring(&mut self, copies: Option<usize>) {
        let (mut nodes, ring) = (self.members(), self.world.ring());
        let world = &mut self.world;
        let is_spare = |it: &usize| !nodes.contains(it) && world.machines[*it].id.is_some();
        let mut spares = Vec::from_iter((0..world.guest()).filter(is_spare));
        world.rng.shuffle(&mut spares);
        world.rng.shuffle(&mut nodes);
        let (kind, mut copies) =
            (world.rng.below(6), copies.unwrap_or(ring.layout.copies_wanted()));
        // A rolled-back disk is one lost copy, and a member that leaves while it is down is another.
        let may_leave = !matches!(self.loss, Loss::Rollback(_) | Loss::Damage(_))
            && self.history.rollback.is_none()
            && !self.history.has_damaged;
        let leaving = (kind < 3 && may_leave).then(|| nodes.pop()).flatten();
        nodes.extend(spares.iter().take([0, 1, 1, 1, 2, 0][kind as usize]));
        if kind == 5 {
            // One copy survives neither a lost disk nor a fast clock.
            let fewest =
                if self.loss == Loss::None && self.clocks == Clocks::Right { 1 } else { 2 };
            copies = fewest + world.rng.index(6 - fewest);
        }
        if nodes.len() < 3 || !world.change_to(&nodes, copies) {
            return;
        }
        self.history.has_changed_ring = true;
        self.history.has_removed_member |= leaving.is_some();
        if let Some(node) = leaving.filter(|_| world.rng.chance(0.5)) {
            self.history.crash(world, node);
            let end = world.now + ms(2000) + world.upto(ms(6000));
            self.repairs.push((end, Repair::Start(node)));
            self.note("a dead member is removed");
        }
        self.note(match ring.step() {
            Some(Step::Copying) => "a change is superseded",
            _ if copies != ring.layout.copies_wanted() => "the number of copies changes",
            _ => "the members change",
        });
    }

    fn lose_disk(&mut self) {
        let Scenario { world, history, loss, victim, .. } = self;
        // An early snapshot and a late rollback leave time for tombstones to go in between.
        let chance =
            if matches!(loss, Loss::Rollback(None) | Loss::Damage(None)) { 0.05 } else { 0.012 };
        if matches!(loss, Loss::None | Loss::Done) || !world.rng.chance(chance) {
            return;
        }
        let disk = world.machines[*victim].disk.clone().expect("a member has a disk");
        let content = match loss {
            Loss::Rollback(earlier @ None) | Loss::Damage(earlier @ None) => {
                return *earlier = Some(disk.content().clone());
            }
            Loss::Damage(Some(earlier)) => {
                history.crash(world, *victim);
                disk.damage(earlier, &mut world.rng);
                history.has_damaged = true;
                *loss = Loss::Done;
                world.start(*victim);
                return self.note("a disk is damaged");
            }
            Loss::Rollback(earlier) => earlier.take(),
            _ => None,
        };
        history.crash(world, *victim);
        match content {
            Some(_) => history.rollback = Some(world.now),
            None => (history.has_wiped, world.machines[*victim].id) = (true, None),
        }
        (*disk.content(), *loss) = (content.unwrap_or_default(), Loss::Done);
        history.knows_rollback = !history.has_wiped && world.rng.chance(0.5);
        world.machines[*victim].assumes_restore = history.knows_rollback;
        world.start(*victim);
        self.note(if self.history.has_wiped { "a disk is wiped" } else { "a disk is rolled back" });
    }

    fn repair(&mut self, until: Time) {
        let world = &mut self.world;
        for (_, repair) in self.repairs.extract_if(.., |(at, _)| *at <= until) {
            match repair {
                Repair::Start(node) => world.start(node),
                Repair::Reconnect => world.reconnect(),
                Repair::Gossip(node) => world.gossip_about(node),
                Repair::Room(node) => world.set_low(node, false),
                Repair::Disk(node) => {
                    world.trace(|| format!("the disk of n{node} works"));
                    let machine = &mut world.machines[node];
                    (machine.is_full, machine.disk_delay) = (false, Duration::ZERO);
                }
            }
        }
    }

    /// The clocks stay wrong. The operator replaces a member whose disk was wiped.
    fn end_faults(&mut self) {
        self.note("the faults end");
        let network = &mut self.world.network;
        (network.loss, network.late, network.lag) = (0.0, 0.0, Duration::ZERO);
        self.repair(Time::NEVER);
        let paused = self.world.machines.iter().map(|it| it.paused_until).max().unwrap();
        self.world.run(paused.since(self.world.now));
        if self.members().len() < self.world.ring().layout.members().len() {
            let victim = self.victim;
            self.world.run_until(ms(60_000), |world| {
                world.ring().step() != Some(Step::Switching) && world.machines[victim].id.is_some()
            });
            let mut nodes = self.members();
            nodes.push(victim);
            self.world.change_to(&nodes, self.world.ring().layout.copies_wanted());
        }
    }
}

const TURNS: usize = 250;
