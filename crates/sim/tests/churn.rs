//! A cluster whose members are replaced all the time stays as cheap as it was, and admits newcomers.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{Command, Status};
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::soak;

const MINUTE: Duration = Duration::from_secs(60);

/// What a member costs on average.
#[derive(Debug)]
struct Cost {
    /// The entries of all its tables, of which the member table is the largest.
    entries: f64,
    members: f64,
    bytes_per_second: f64,
}

struct Cloud {
    world: World,
    config: Config,
    rng: Rng,
}

impl Cloud {
    fn new(members: usize, member_retention: Duration) -> Cloud {
        let config = Config { member_retention, ..Config::lan() };
        let world = WorldConfig { checks: false, ..WorldConfig::default() };
        Cloud { world: World::converged(1, world, members, &config), config, rng: Rng::from_u64(1) }
    }

    /// Replaces 1 % of the members in each minute, and measures the last quarter of the time.
    fn churn(&mut self, span: Duration) -> Cost {
        let members = self.world.members().count();
        let pause = MINUTE * 100 / members as u32;
        let replacements = (span.as_millis() / pause.as_millis()) as usize;
        let measured = replacements / 4;
        (measured..replacements).for_each(|_| self.replace_one(pause));

        let bytes_before = self.bytes_sent();
        (0..measured).for_each(|_| self.replace_one(pause));
        let bytes = (self.bytes_sent() - bytes_before) as f64;

        let mean = |count: &dyn Fn(usize) -> usize| {
            self.world.members().map(count).sum::<usize>() as f64 / members as f64
        };
        Cost {
            entries: mean(&|host| self.world.view(host).usage().iter().map(|it| it.count).sum()),
            members: mean(&|host| self.world.view(host).members().count()),
            bytes_per_second: bytes / members as f64 / (pause * measured as u32).as_secs_f64(),
        }
    }

    /// Half of the members leave, and the others crash.
    fn replace_one(&mut self, pause: Duration) {
        let running =
            Vec::from_iter(self.world.members().filter(|&it| self.world.view(it).synced()));
        let old = running[self.rng.index(running.len())];
        let seeds = Vec::from_iter(running.into_iter().filter(|&host| host != old));
        let seeds = [0; 3].map(|_| seeds[self.rng.index(seeds.len())]);
        let name = format!("n{}", self.world.len());
        self.world.add_node_with(&name, self.config.clone(), &[], &seeds);

        if self.rng.chance(0.5) {
            self.world.command(old, Command::Leave);
        }
        self.world.run_for(pause / 2);
        self.world.crash(old);
        self.world.run_for(pause / 2);
        if soak() && self.world.len().is_multiple_of(60) {
            println!("{} minutes are simulated", self.world.now().as_millis() / 60_000);
        }
    }

    fn bytes_sent(&self) -> u64 {
        let traffic = (0..self.world.len()).map(|host| self.world.traffic(host));
        traffic.map(|sent| sent.bytes_sent + sent.stream_bytes_sent).sum()
    }
}

/// The first span is long enough for the dead to reach their retention.
fn levels_off(members: usize, retention: Duration, spans: [Duration; 2]) {
    let mut cloud = Cloud::new(members, retention);
    let [early, late] = spans.map(|span| cloud.churn(span));
    println!("{members} members, {retention:?}: {early:.0?}, then {late:.0?}");

    let dead_kept = members as f64 / 100.0 * (retention.as_secs_f64() / 60.0 + 1.0);
    assert!(late.members <= members as f64 + dead_kept + 1.0, "{late:?}");
    assert!(late.entries <= early.entries * 1.5, "{early:?} {late:?}");
    assert!(late.bytes_per_second <= early.bytes_per_second * 1.2, "{early:?} {late:?}");

    cloud.world.run_for(MINUTE);
    assert!(cloud.world.all_see_alive(members), "every newcomer was admitted");
    assert!(cloud.world.members().all(|host| cloud.world.view(host).majority().is_held));
}

#[test]
fn a_hundred_members_level_off() {
    let hour = MINUTE * 60;
    match soak() {
        true => levels_off(100, Config::lan().member_retention, [hour * 76, hour * 8]),
        false => levels_off(100, MINUTE * 5, [MINUTE * 20, MINUTE * 20]),
    }
}

#[test]
fn a_large_cluster_levels_off() {
    levels_off(if soak() { 3000 } else { 300 }, MINUTE, [MINUTE * 5, MINUTE * 5]);
}

#[test]
fn a_full_table_drops_the_dead_for_a_newcomer() {
    let mut config = Config::lan();
    config.limits.members = 8;
    let mut world = joined(2, WorldConfig::default(), 4, &config);
    for number in 0..20 {
        let job = world.add_node_with(&format!("job{number}"), config.clone(), &[], &[0]);
        world.run_for(Duration::from_secs(5));
        assert!(world.all_see_alive(5), "job {number}");
        world.crash(job);
        world.run_for(Duration::from_secs(10));
    }

    assert!(world.members().all(|host| world.view(host).members().count() <= 8));
    assert_eq!(world.view(0).member("job19").map(|job| job.status), Some(Status::Failed));
}

#[test]
fn a_member_can_ask_to_be_forgotten_sooner() {
    let mut world = joined(3, WorldConfig::default(), 3, &Config::lan());
    for (name, tags) in [("brief", &[("member-retention", "1m")][..]), ("usual", &[])] {
        let job = world.add_node_with(name, Config::lan(), tags, &[0]);
        world.run_for(Duration::from_secs(5));
        world.crash(job);
        world.run_for(Duration::from_secs(10));
    }

    world.run_for(MINUTE * 2);
    let lists = |name: &str| Vec::from_iter((0..3).map(|at| world.view(at).member(name).is_some()));
    assert_eq!((lists("brief"), lists("usual")), (vec![false; 3], vec![true; 3]));
}

/// The only seed is gone too, so the sides have to find each other among the dead.
#[test]
fn however_many_have_died_a_cut_heals_within_twenty_seconds() {
    let mut world = joined(4, WorldConfig::default(), 5, &Config::lan());
    for number in 0..if soak() { 400 } else { 120 } {
        let job = world.add_node_with(&format!("job{number}"), Config::lan(), &[], &[0]);
        world.run_for(Duration::from_secs(1));
        world.crash(job);
        world.run_for(Duration::from_secs(3));
    }
    world.crash(0);
    world.run_for(MINUTE);

    world.split_off([1, 2]);
    world.run_for(MINUTE * 2);
    world.net.heal();
    let step = Duration::from_millis(100);
    let healed = world.run_while(Duration::from_secs(20), step, |world| !world.all_see_alive(4));
    println!("healed after {healed:?}");
    assert!(healed.is_some());
}

/// A random choice among the dead could miss the other side for longer than a cut may take to heal.
#[test]
fn among_many_dead_members_every_third_search_goes_across_the_cut() {
    let config = Config { local_health_max: 0, ..Config::lan() };
    let mut world = World::converged(1, WorldConfig::default(), 3, &config);
    for number in 0..40 {
        let job = world.add_node_with(&format!("job{number}"), config.clone(), &[], &[0]);
        world.run_for(Duration::from_secs(1));
        world.crash(job);
        world.run_for(Duration::from_secs(5));
    }

    // While the other side is paused, all packets to it come from the searching node.
    let across = [1, 2];
    world.split_off(across);
    across.into_iter().for_each(|host| world.pause(host));
    world.run_for(MINUTE);
    assert_eq!(world.view(0).counts(), (1, 42, 0));

    for round in 0..30 {
        across.into_iter().for_each(|host| world.await_send_to(host));
        world.run_for(config.probe_period * 4);
        assert!(across.iter().any(|&host| world.first_sent_to(host).is_some()), "round {round}");
    }

    across.into_iter().for_each(|host| world.resume(host));
    world.net.heal();
    world.run_for(Duration::from_secs(20));
    assert!(world.all_see_alive(3));
}

#[test]
fn a_late_departure_does_not_begin_its_retention_again() {
    let config = Config { member_retention: MINUTE * 10, ..Config::lan() };
    let mut world = joined(1, WorldConfig::default(), 4, &config);

    // This node starts no sync, so it learns what it has missed only from the push of a peer.
    let late = world.add_node_with("late", Config { anti_entropy: false, ..config }, &[], &[0]);
    let status = |world: &World| world.view(late).member("n3").map(|member| member.status);
    world.run_for(MINUTE);
    world.crash(3);
    world.run_for(MINUTE);

    world.split_off([late]);
    world.force_leave_failed(0);
    world.run_for(MINUTE * 5);
    assert_eq!(status(&world), Some(Status::Failed));

    world.net.heal();
    world.run_for(MINUTE);
    assert_eq!(status(&world), Some(Status::Left));
    assert_eq!(world.node(late).stats().member_syncs, 0);

    world.run_for(MINUTE * 5);
    assert_eq!(status(&world), None);
}
