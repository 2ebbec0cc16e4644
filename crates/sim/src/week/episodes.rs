//! The events of a week, and their order.

use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::config::SplitPolicy;

use super::fleet::{APART, End, MAIN, Side};
use super::rules::{Excuse, WeekRule};
use super::{Climate, RETENTION, Week};
use crate::firewall::{FirewallRule, Hosts};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Upheaval {
    /// Jobs join and end one after the other, until more have ended than are alive.
    Jobs,
    Growth,
    /// Most members leave together, or they die in steps.
    Shrinking,
    /// Every member is replaced in turn.
    Replacement,
    Cut,
    /// A cut that changes its place before it heals, while members restart.
    MovingCut,
    /// Single links are cut, in one direction or both, and the choice changes.
    CutLinks,
    CrashLoop,
    NoDatagrams,
    SmallMtu,
    /// Most members die at once.
    Disaster,
    /// The same, but new members take their place.
    BlueGreen,
    /// Most or all members stop, and return with their disks on both sides of a cut.
    Restart,
    /// All members lack CPU time while their services keep changing.
    Shortage,
    /// The agents restart in turn, three times over, while their services go on.
    RollingRestarts,
}

const SMALL_TROUBLES: [Upheaval; 12] = [
    Upheaval::Jobs,
    Upheaval::Cut,
    Upheaval::Cut,
    Upheaval::Cut,
    Upheaval::MovingCut,
    Upheaval::CutLinks,
    Upheaval::CrashLoop,
    Upheaval::NoDatagrams,
    Upheaval::SmallMtu,
    Upheaval::Disaster,
    Upheaval::BlueGreen,
    Upheaval::Restart,
];

/// Each of these is followed by some small troubles.
const DAYS: [Upheaval; 4] =
    [Upheaval::Jobs, Upheaval::Growth, Upheaval::Shrinking, Upheaval::Replacement];

impl Week {
    pub(super) fn live(&mut self) {
        self.found();
        for day in DAYS {
            self.go_through(day);
            if day == Upheaval::Growth && self.fleet.climate == Climate::Fleet {
                self.go_through(Upheaval::Shortage);
            }
            for _ in 0..3 {
                let trouble = SMALL_TROUBLES[self.rng.index(SMALL_TROUBLES.len())];
                self.go_through(trouble);
            }
        }

        if self.fleet.config.durable {
            self.go_through(Upheaval::RollingRestarts);
        }

        self.episode = "the last days".to_owned();
        self.watch(RETENTION + secs(60));
        self.check_calm();
    }

    fn found(&mut self) {
        let first = self.fleet.start(&[]);
        for _ in 1..self.founders {
            self.fleet.start(&[first]);
        }
        self.watch(secs(10));
    }

    fn go_through(&mut self, episode: Upheaval) {
        self.episode = format!("{episode:?} with {} members", self.fleet.running().len());
        self.fleet.world.annotate(&self.episode);
        self.report.episodes += 1;

        match episode {
            Upheaval::Jobs => self.run_jobs(),
            Upheaval::Growth => self.grow(),
            Upheaval::Shrinking => self.shrink(),
            Upheaval::Replacement => self.replace_all(),
            Upheaval::Cut => self.cut(),
            Upheaval::MovingCut => self.move_a_cut(),
            Upheaval::CutLinks => self.cut_links(),
            Upheaval::CrashLoop => self.crash_again_and_again(),
            Upheaval::NoDatagrams => self.block_datagrams(),
            Upheaval::SmallMtu => self.drop_long_packets(),
            Upheaval::Disaster => self.lose_most(),
            Upheaval::BlueGreen => self.switch_workers(),
            Upheaval::Restart if self.fleet.config.durable => self.restart_most(),
            Upheaval::Restart => self.cut(),
            Upheaval::Shortage => self.run_short_of_cpu(),
            Upheaval::RollingRestarts => self.restart_in_turn(),
        }

        self.fleet.heal();
        self.await_reunion();
        self.fleet.connected_since = self.fleet.connected_since.min(self.fleet.world.now());
        self.watch(secs(30));
        self.check_calm();
    }

    fn run_jobs(&mut self) {
        for _ in 0..6 + self.rng.index(40) {
            let job = self.start_on(MAIN);
            self.watch(secs(2));
            let end = self.any_end();
            self.end_and_await(&[job], end);
        }
    }

    /// A large cluster takes most of the time of its week, so only some weeks have one.
    fn grow(&mut self) {
        let target = self.founders * if self.rng.chance(0.05) { 30 } else { 10 };
        while self.fleet.running().len() < target {
            for _ in 0..1 + self.rng.index(8) {
                self.start_on(MAIN);
            }
            self.watch(secs(1));
        }
    }

    fn shrink(&mut self) {
        let target = 3 + self.rng.index(4);
        while let surplus @ 1.. = self.fleet.running().len().saturating_sub(target) {
            let end = self.any_end();
            let minority = self.largest_minority();
            let most = if end == End::Leaves { surplus } else { surplus.min(minority) };
            let count = 1 + self.rng.index(most);
            let hosts = self.some_of(MAIN, count);
            self.end_and_await(&hosts, end);
        }
    }

    fn replace_all(&mut self) {
        for host in self.fleet.running() {
            self.start_on(MAIN);
            self.watch(secs(2));
            let end = self.any_end();
            self.end_and_await(&[host], end);
        }
    }

    fn cut(&mut self) {
        let all = self.fleet.running().len();
        let apart = self.any_side();
        self.fleet.cut(&apart);
        if self.rng.chance(0.25) {
            let short = secs(1 + self.rng.below(20));
            return self.watch(short);
        }

        self.watch(self.fleet.climate.allowing(secs(40)));
        self.check_small_side(&apart);

        // Newcomers must not turn the smaller side into the larger one.
        for _ in 0..self.rng.index(all.min(6)) {
            self.start_on(APART);
        }
        self.watch(secs(30));
        if apart.len() * 2 < all {
            self.check_owners(&self.fleet.on_side(MAIN));
        }

        if self.rng.chance(0.4) {
            self.watch(RETENTION + secs(30));
        }
    }

    fn move_a_cut(&mut self) {
        for _ in 0..2 + self.rng.index(3) {
            let apart = self.any_side();
            self.fleet.cut(&apart);
            if self.fleet.config.durable && self.rng.chance(0.3) {
                self.restart_one();
            }

            let span = Duration::from_millis(500 + self.rng.below(30_000));
            self.watch(span);
        }
    }

    /// The links of a few members are enough for any shape in a small cluster, and keep a large one
    /// cheap to simulate.
    fn cut_links(&mut self) {
        let running = self.fleet.running();
        self.fleet.connected_since = Time::NEVER;
        for _ in 0..1 + self.rng.index(3) {
            self.fleet.heal();

            let troubled = 1 + self.rng.index(6);
            for host in self.some_of(MAIN, troubled) {
                let most_kept = if self.rng.chance(0.5) { 2 } else { running.len() };
                let kept = 1 + self.rng.index(most_kept);
                let kept = self.some_of(MAIN, kept);
                let net = &mut self.fleet.world.net;
                for &other in
                    running.iter().filter(|other| **other != host && !kept.contains(other))
                {
                    match self.rng.index(6) {
                        0 => net.cut_one_way(host, other),
                        1 => net.cut_one_way(other, host),
                        _ => net.cut(host, other),
                    }
                }
            }

            let span = secs(2 + self.rng.below(60));
            self.watch(span);
        }
    }

    fn crash_again_and_again(&mut self) {
        let host = self.some_of(MAIN, 1)[0];
        for _ in 0..6 {
            let id = self.fleet.world.id(host);
            self.fleet.crash(host);
            self.await_absence(
                WeekRule::CrashLoopLeavesLookups,
                &[id],
                self.fleet.climate.allowing(secs(4)),
            );
            self.watch(secs(6));

            let seeds = self.some_of(MAIN, 2);
            self.fleet.world.set_join(host, &seeds);
            self.fleet.world.restart(host);
            self.watch(self.fleet.climate.allowing(secs(5)));
            self.check_all_alive();
        }
    }

    fn block_datagrams(&mut self) {
        let victim = self.start_on(MAIN);
        self.watch(secs(2));

        let all = Hosts::from_iter(0..self.fleet.world.len());
        self.fleet.world.net.add_firewall_rule(FirewallRule::no_datagrams(all));
        self.fleet.connected_since = Time::NEVER;
        self.watch(secs(20));
        self.check_all_alive();

        let id = self.fleet.world.id(victim);
        let end = if self.rng.chance(0.5) { End::Crashes } else { End::Vanishes };
        self.fleet.end(&[victim], end);
        self.await_absence(WeekRule::DeadLeaveLookupsWithoutDatagrams, &[id], secs(40));
        self.watch(secs(40));
        self.await_absence(WeekRule::DeadLeaveLookupsWithoutDatagrams, &[id], Duration::ZERO);
        self.check_all_alive();
    }

    fn drop_long_packets(&mut self) {
        let hosts = self.some_of(MAIN, 2);
        self.fleet.world.net.set_mtu(hosts[0], 1300);

        let key = format!("long{}", self.fleet.world.now().as_millis());
        self.fleet.world.set(hosts[1], key, [b'v'; 4000]);
        self.watch(secs(40));
        self.check_all_alive();
    }

    fn lose_most(&mut self) {
        let survivors = self.fleet.running().len();
        let zone = Vec::from_iter((0..=survivors.min(8)).map(|_| self.start_on(MAIN)));
        self.watch(secs(5));

        let end = if self.rng.chance(0.5) { End::Crashes } else { End::Vanishes };
        self.end_and_await(&zone, end);
        if zone.len() >= survivors {
            if end == End::Crashes {
                self.await_discovery();
            }

            let waited = if self.rng.chance(0.5) { secs(20) } else { RETENTION + secs(60) };
            self.watch(waited);
            self.check_lists();
            self.remove_the_dead();
        }
    }

    fn switch_workers(&mut self) {
        let stable = self.fleet.running().len();
        let blue = Vec::from_iter((0..=stable.min(8)).map(|_| self.start_on(MAIN)));
        self.watch(secs(5));

        let end = if self.rng.chance(0.5) { End::Crashes } else { End::Vanishes };
        let ids = Vec::from_iter(blue.iter().map(|&host| self.fleet.world.id(host)));
        self.fleet.end(&blue, end);
        let gap = secs(self.rng.below(15));
        self.watch(gap);

        let green = Vec::from_iter(blue.iter().map(|_| self.start_on(MAIN)));
        self.await_absence(WeekRule::DeadLeaveLookups, &ids, self.fleet.climate.allowing(secs(40)));
        self.watch(secs(10));
        self.await_discovery();

        if blue.len() >= stable {
            if self.rng.chance(0.5) {
                self.watch(RETENTION + secs(60));
                self.check_lists();
                self.await_discovery();
            }
            self.remove_the_dead();
        }
        self.watch(secs(10));
        self.end_and_await(&green, End::Leaves);
    }

    /// Gives the roll its majority back, so that the rules about it hold in later episodes.
    fn remove_the_dead(&mut self) {
        self.excuse(Excuse::MostHaveDied);
        let operated = self.some_of(MAIN, 1)[0];
        self.fleet.force_leave_failed(operated);
    }

    fn restart_one(&mut self) {
        let running = self.fleet.running();
        let host = running[self.rng.index(running.len())];
        let forgotten_by = self.fleet.world.now();
        self.fleet.leave(&[host]);
        self.fleet.crash(host);
        self.fleet.restart(&[host], &running[..3], forgotten_by);
    }

    fn restart_in_turn(&mut self) {
        let hosts = self.some_of(MAIN, 4);
        let seeds = self.some_of(MAIN, 3);
        for &host in hosts.iter().cycle().take(3 * hosts.len()) {
            let forgotten_by = self.fleet.world.now();
            self.fleet.world.stop_on_purpose(host);
            self.watch(secs(1));

            self.fleet.restart(&[host], &seeds, forgotten_by);
            self.await_reunion();
            self.watch(secs(3));
        }
        self.check_healthy_in_lookups(&hosts);
    }

    fn restart_most(&mut self) {
        let all = self.fleet.running().len();
        let apart = self.any_side();
        let seeds = self.some_of(MAIN, 3);
        let count = all - self.rng.index(all / 2);
        let hosts = self.some_of(MAIN, count);

        let forgotten_by = self.fleet.world.now();
        let at_once = [1, 2, count][self.rng.index(3)];
        let leaves = self.rng.chance(0.75);
        for group in hosts.chunks(at_once) {
            if leaves {
                self.fleet.leave(group);
            }
            group.iter().for_each(|&host| self.fleet.crash(host));
            let pause = Duration::from_millis(self.rng.below(2000));
            self.watch(pause);
        }

        self.fleet.cut(&apart);
        self.fleet.restart(&hosts, &seeds, forgotten_by);
        self.watch(secs(60));
    }

    /// Without a split policy, the members that count may lag behind by one in 32.
    fn largest_minority(&self) -> usize {
        let members = self.fleet.running().len();
        let lag =
            if self.fleet.config.split_policy == SplitPolicy::None { members / 16 } else { 0 };
        (members - 1 - lag) / 2
    }

    /// Ends these members, and waits until the others have noticed.
    fn end_and_await(&mut self, hosts: &[usize], end: End) {
        let ids = Vec::from_iter(hosts.iter().map(|&host| self.fleet.world.id(host)));
        self.fleet.end(hosts, end);
        self.await_absence(WeekRule::DeadLeaveLookups, &ids, self.fleet.climate.allowing(secs(40)));

        // Lookups leave a silent member out before its verdict. Until then it counts.
        self.watch(if end == End::Vanishes { secs(8) } else { secs(2) });
    }

    fn start_on(&mut self, side: Side) -> usize {
        let mut seeds = self.fleet.on_side(side);
        seeds.retain(|&host| self.fleet.world.view(host).synced());
        self.rng.shuffle(&mut seeds);
        seeds.truncate(2);
        self.fleet.start(&seeds)
    }

    /// At most half of the members, and often only a few.
    fn any_side(&mut self) -> Vec<usize> {
        let mut hosts = self.fleet.running();
        let half = hosts.len() / 2;
        let most = if self.rng.chance(0.5) { half } else { half.min(4) };
        self.rng.shuffle(&mut hosts);
        hosts.truncate(1 + self.rng.index(most));
        hosts
    }

    fn some_of(&mut self, side: Side, count: usize) -> Vec<usize> {
        let mut hosts = self.fleet.on_side(side);
        self.rng.shuffle(&mut hosts);
        hosts.truncate(count);
        hosts
    }

    fn any_end(&mut self) -> End {
        [End::Leaves, End::Crashes, End::Vanishes][self.rng.index(3)]
    }
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
