//! Receipts, certificates and agreement are correct and on time, at the expected cost.

use std::time::Duration;

use tidings_proto::base::clocks::{Dot, Run};
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{
    Awaited, Command, CommandError, CommandId, MissingReason, Path, Receipt, Receipted, Reply,
};
use tidings_proto::{Config, NodeId};
use tidings_sim::observe::Topic;
use tidings_sim::setup::gossiping;
use tidings_sim::setup::{joined, settle};
use tidings_sim::statistics::percentile;
use tidings_sim::{Conditions, World, WorldConfig};
use tidings_sweep::{sized, soak};

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn write(world: &mut World, host: usize, key: &str) -> Dot {
    let id = world.set(host, key, "v");
    world.run_while(secs(5), ms(1), |w| w.reply_to(id).is_none());
    match world.reply_to(id) {
        Some(Ok(Reply::Written { dots, .. })) => dots[0],
        other => panic!("{other:?}"),
    }
}

fn wait_for(
    world: &mut World,
    host: usize,
    dot: Dot,
    need: Receipt,
    timeout: Duration,
) -> CommandId {
    let what = Awaited::Writes(Run::from(dot));
    let timeout = Some(timeout);
    world.command(host, Command::Await { what, need, durable: false, timeout })
}

/// Runs until the command is answered, and checks every millisecond.
fn answer(world: &mut World, id: CommandId) -> Result<Receipted, CommandError> {
    world.run_while(secs(700), ms(1), |w| w.reply_to(id).is_none());
    match world.reply_to(id).expect("every wait ends").clone() {
        Ok(Reply::Receipted(receipt)) => Ok(*receipt),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error),
    }
}

fn not_enough(result: Result<Receipted, CommandError>) -> Receipted {
    match result {
        Err(CommandError::NotEnough(receipt)) => *receipt,
        other => panic!("{other:?}"),
    }
}

fn covers(world: &World, host: usize, dot: Dot) -> bool {
    world.view(host).covers(dot)
}

fn receipt_datagrams(world: &World) -> u64 {
    world
        .up()
        .map(|h| world.node(h).stats())
        .map(|s| s.receipt_requests_sent + s.answers_sent)
        .sum()
}

/// A certificate is ready within twice the time that gossip takes to reach all members, for two
/// datagrams per member. With the tree, it is ready no later.
#[test]
fn a_certificate_is_ready_within_twice_the_dissemination_time() {
    let mut by_gossip = 0.0;
    for (n, writes, config) in [(100, 40), (1000, 8)]
        .into_iter()
        .take(sized(1, 2, 2))
        .flat_map(|(n, writes)| [gossiping(), Config::lan()].map(|it| (n, writes, it)))
    {
        let mut world = World::converged(1, WorldConfig::default(), n, &config);
        world.run_for(secs(3));
        let before = receipt_datagrams(&world);
        let (mut reached, mut ready) = (Vec::new(), Vec::new());
        for i in 0..writes {
            let host = i * 7 % n;
            let dot = write(&mut world, host, &format!("k{i}"));
            let start = world.now();
            let id = wait_for(&mut world, host, dot, Receipt::Certified, secs(10));
            world.run_while(secs(10), ms(1), |w| !(0..n).all(|h| covers(w, h, dot)));
            reached.push(world.now().since(start).as_secs_f64());
            let receipt = answer(&mut world, id).unwrap();
            ready.push(receipt.elapsed.as_secs_f64());
            let certificate = receipt.certificate.expect("a certificate was asked for");
            assert_eq!((receipt.have.len(), certificate.members.len()), (n, n));
            world.run_for(secs(1));
        }
        let mean = |v: &[f64]| v.iter().sum::<f64>() / v.len() as f64;
        let each = (receipt_datagrams(&world) - before) as f64 / (writes * (n - 1)) as f64;
        println!(
            "{n} nodes: all have it after {:.0} ms (p90 {:.0}), certificate after {:.0} ms (p90 \
             {:.0}), {each:.3} datagrams a member",
            mean(&reached) * 1e3,
            percentile(&reached, 0.9) * 1e3,
            mean(&ready) * 1e3,
            percentile(&ready, 0.9) * 1e3,
        );
        if config == gossiping() {
            assert!(mean(&ready) <= 2.0 * mean(&reached));
            by_gossip = mean(&ready);
        }
        assert!(mean(&ready) <= by_gossip);
        assert!(each <= 2.0, "{each}");
    }
}

#[test]
fn a_timeout_names_missing_members_and_a_quorum_needs_fewer() {
    let mut world = joined(2, WorldConfig::default(), 7, &Config::lan());
    world.run_for(secs(3));
    world.pause(3);
    world.pause(5);
    let dot = write(&mut world, 0, "k");
    let all = wait_for(&mut world, 0, dot, Receipt::All, secs(1));
    let quorum = wait_for(&mut world, 0, dot, Receipt::Quorum, secs(1));
    let four_fifths = wait_for(&mut world, 0, dot, Receipt::Fraction(0.8), secs(1));
    let three = wait_for(&mut world, 0, dot, Receipt::Count(3), secs(1));
    let receipt = answer(&mut world, quorum).unwrap();
    assert!(receipt.have.len() >= 4 && receipt.needed == 4, "{receipt:?}");
    assert_eq!(answer(&mut world, three).unwrap().needed, 3);
    let late = not_enough(answer(&mut world, all));
    let missing: Vec<_> = late.missing.iter().map(|m| (m.name.as_str(), m.why)).collect();
    assert_eq!(missing, [("n3", MissingReason::NoAnswer), ("n5", MissingReason::NoAnswer)]);
    assert_eq!((late.have.len(), late.needed), (5, 7));
    let late = not_enough(answer(&mut world, four_fifths));
    assert_eq!(late.needed, 6);
    let text = CommandError::NotEnough(Box::new(late)).to_string();
    assert!(text.contains("5 of 6") && text.contains("n3 (no answer), n5 (no answer)"), "{text}");
}

fn agree(world: &mut World, host: usize, timeout: Duration) -> CommandId {
    let (what, need, durable) = (Awaited::Agreement, Receipt::All, false);
    world.command(host, Command::Await { what, need, durable, timeout: Some(timeout) })
}

#[test]
fn an_isolated_node_gets_no_receipt_and_the_others_name_it() {
    let mut world = joined(1, WorldConfig::default(), 3, &Config::lan());
    world.run_for(secs(3));
    world.split_off([0]);
    let dot = write(&mut world, 0, "k");
    let early = [Receipt::All, Receipt::Certified, Receipt::Quorum]
        .map(|need| wait_for(&mut world, 0, dot, need, secs(600)));
    let agreement = agree(&mut world, 0, secs(600));
    world.run_for(secs(60));
    let late = wait_for(&mut world, 0, dot, Receipt::Quorum, secs(600));
    world.run_for(ms(1));
    for id in early.into_iter().chain([agreement, late]) {
        assert_eq!(world.reply_to(id), Some(&Err(CommandError::Isolated)));
    }

    let other = write(&mut world, 1, "other");
    for id in [wait_for(&mut world, 1, other, Receipt::All, secs(5)), agree(&mut world, 1, secs(5))]
    {
        let receipt = answer(&mut world, id).unwrap();
        assert_eq!((receipt.have.len(), receipt.failed), (2, vec!["n0".to_owned()]));
    }

    world.net.heal();
    world.run_for(secs(60));
    let id = wait_for(&mut world, 0, dot, Receipt::All, secs(5));
    let receipt = answer(&mut world, id).unwrap();
    assert_eq!((receipt.have.len(), receipt.failed.len()), (3, 0));
}

/// The first verdict leaves five members, of which each half is a majority.
#[test]
fn neither_half_gets_a_receipt_at_any_time_of_a_partition() {
    for seed in 0..sized(2, 10, 100) {
        let mut world = joined(seed, WorldConfig::default(), 6, &Config::lan());
        world.run_for(secs(3));
        world.split_off([3, 4, 5]);
        let mut waits = Vec::new();
        for _ in 0..30 {
            for host in [0, 3] {
                let dot = write(&mut world, host, "k");
                let needs = [Receipt::All, Receipt::Quorum, Receipt::Fraction(0.6)];
                waits.extend(needs.map(|need| wait_for(&mut world, host, dot, need, secs(600))));
            }
            world.run_for(secs(1));
        }

        for id in waits {
            assert_eq!(answer(&mut world, id), Err(CommandError::Isolated), "seed {seed}");
        }
    }
}

#[test]
fn the_survivor_of_two_gets_receipts_only_after_a_force_leave() {
    let mut world = joined(1, WorldConfig::default(), 2, &Config::lan());
    world.run_for(secs(3));
    world.crash(1);
    let dot = write(&mut world, 0, "k");
    let id = wait_for(&mut world, 0, dot, Receipt::All, secs(600));
    assert_eq!(answer(&mut world, id), Err(CommandError::Isolated));

    world.run_for(secs(30));
    world.command(0, Command::ForceLeave { name: "n1".to_owned(), prune: false });
    let id = wait_for(&mut world, 0, dot, Receipt::All, secs(5));
    let receipt = answer(&mut world, id).unwrap();
    assert_eq!((receipt.have.len(), receipt.failed.len()), (1, 0));
}

#[test]
fn a_joining_node_does_not_agree_with_itself() {
    let mut world = joined(1, WorldConfig::default(), 2, &Config::lan());
    world.pause(0);
    let late = world.add_node_with("late", Config::lan(), &[], &[0]);
    let (brief, patient) = (agree(&mut world, late, secs(1)), agree(&mut world, late, secs(60)));
    assert_eq!(answer(&mut world, brief), Err(CommandError::NotSynced));

    world.resume(0);
    assert_eq!(answer(&mut world, patient).unwrap().have.len(), 3);
}

/// A failed member is removed from the set, and a new one is added.
#[test]
fn the_set_follows_the_membership() {
    let mut world = joined(3, WorldConfig::default(), 6, &Config::lan());
    world.run_for(secs(3));
    world.crash(4);
    let dot = write(&mut world, 0, "k");
    let id = wait_for(&mut world, 0, dot, Receipt::All, secs(30));
    world.run_for(ms(300));
    assert!(world.reply_to(id).is_none(), "n4 is not known to be gone yet");
    let late = world.add_node_with("late", Config::lan(), &[], &[1]);
    let receipt = answer(&mut world, id).unwrap();
    let names: Vec<_> = receipt.have.iter().map(|h| h.name.as_str()).collect();
    assert_eq!(names, ["late", "n0", "n1", "n2", "n3", "n5"]);
    assert_eq!(receipt.unreachable, ["n4"]);
    assert!(covers(&world, late, dot));
}

#[test]
fn any_node_may_ask_and_loss_costs_time_only() {
    let config = WorldConfig {
        conditions: Conditions { loss: 0.3, ..Conditions::lan() },
        ..WorldConfig::default()
    };
    let mut world = World::converged(4, config, 60, &Config::lan());
    world.run_for(secs(3));
    for i in 0..10 {
        let before = receipt_datagrams(&world);
        let dot = write(&mut world, i, &format!("k{i}"));
        let id = wait_for(&mut world, 59 - i, dot, Receipt::All, secs(20));
        let receipt = answer(&mut world, id).unwrap();
        assert!((0..60).all(|h| covers(&world, h, dot)), "{receipt:?}");
        let each = (receipt_datagrams(&world) - before) as f64 / 59.0;
        // Both directions lose 30 %, so each message is repeated until it gets through.
        assert!(each < 2.0 / 0.49 + 1.0, "{each}");
    }
}

/// A user that waits for a version is notified in the round that delivers it.
#[test]
fn a_version_is_waited_for_without_polling() {
    let config = Config::lan();
    let mut world = World::converged(5, WorldConfig::default(), 50, &config);
    world.run_for(secs(3));
    let mut late = Vec::new();
    for i in 0..20 {
        let key = format!("k{i}");
        let timestamp =
            world.view(0).entry("kv", b"none").map_or_else(Default::default, |e| e.timestamp);
        let what =
            Awaited::Version { keyspace: "kv".to_owned(), key: key.clone().into(), timestamp };
        let (need, durable, timeout) = (Receipt::All, false, Some(secs(20)));
        let id = world.command(7, Command::Await { what, need, durable, timeout });
        world.run_for(ms(500));
        assert!(world.reply_to(id).is_none(), "nobody has written it yet");
        let dot = write(&mut world, 40, &key);
        world.run_while(secs(10), ms(1), |w| !(0..50).all(|h| covers(w, h, dot)));
        let everywhere = world.now();
        assert_eq!(answer(&mut world, id).unwrap().writes, Some(dot.into()));
        late.push(world.now().since(everywhere));
    }
    let worst = late.iter().max().unwrap();
    println!("a version is known to be everywhere {worst:?} later at most");
    assert!(*worst <= config.tick, "{late:?}");
}

#[test]
fn agreement_waits_for_equal_states_and_names_the_others() {
    let mut world = joined(6, WorldConfig::default(), 8, &Config::lan());
    world.run_for(secs(5));
    let agree = |world: &mut World, timeout| agree(world, 2, timeout);
    let id = agree(&mut world, secs(5));
    let receipt = answer(&mut world, id).unwrap();
    assert!(receipt.elapsed < ms(100) && receipt.certificate.is_some(), "{receipt:?}");
    world.split_off([6, 7]);
    write(&mut world, 6, "there");
    world.run_for(secs(1));
    world.net.heal();
    let id = agree(&mut world, ms(5));
    let late = not_enough(answer(&mut world, id));
    let differ = late.missing.iter().filter(|m| m.why == MissingReason::OtherState).count();
    assert!(
        differ == 2 || late.missing.iter().all(|m| m.why == MissingReason::NoAnswer),
        "{late:?}"
    );
    let id = agree(&mut world, secs(20));
    let receipt = answer(&mut world, id).unwrap();
    assert_eq!(receipt.have.len(), 8);
    // Earlier answers are also compared with later states of the requester.
    world.split_off([2]);
    write(&mut world, 6, "there again");
    world.run_for(ms(500));
    world.net.heal();
    let id = agree(&mut world, secs(20));
    assert_eq!(answer(&mut world, id).unwrap().have.len(), 8);
    let fingerprints: Vec<_> = (0..8).map(|h| world.view(h).fingerprints()).collect();
    assert!(fingerprints.windows(2).all(|w| w[0] == w[1]), "{fingerprints:?}");
}

#[test]
fn only_members_with_a_disk_report_durable_writes() {
    let durable = Config { durable: true, ..Config::lan() };
    let mut world = joined(7, WorldConfig::default(), 5, &durable);
    world.add_node_with("bare", Config::lan(), &[], &[0]);
    world.run_for(secs(5));
    let dot = write(&mut world, 0, "k");
    let ask = |world: &mut World, need| {
        let what = Awaited::Writes(Run::from(dot));
        world.command(0, Command::Await { what, need, durable: true, timeout: Some(secs(2)) })
    };
    let (all, five) = (ask(&mut world, Receipt::All), ask(&mut world, Receipt::Count(5)));
    let receipt = answer(&mut world, five).unwrap();
    assert!(receipt.have.iter().all(|h| h.durable) && receipt.have.len() == 5);
    let late = not_enough(answer(&mut world, all));
    let missing: Vec<_> = late.missing.iter().map(|m| (m.name.as_str(), m.why)).collect();
    assert_eq!(missing, [("bare", MissingReason::NoDisk)]);
}

#[test]
fn pending_receipts_are_limited_and_invalid_ones_refused() {
    let mut world = joined(8, WorldConfig::default(), 3, &Config::lan());
    let dot = write(&mut world, 0, "k");
    for need in [
        Receipt::Count(0),
        Receipt::Fraction(0.0),
        Receipt::Fraction(1.5),
        Receipt::Fraction(f64::NAN),
    ] {
        let id = wait_for(&mut world, 0, dot, need, secs(1));
        assert!(matches!(answer(&mut world, id), Err(CommandError::NoReceipt { .. })), "{need:?}");
    }
    let never = Dot { origin: NodeId::from_u128(5), seq: 1 };
    let waits: Vec<_> =
        (0..256).map(|_| wait_for(&mut world, 0, never, Receipt::All, secs(1))).collect();
    let more = wait_for(&mut world, 0, dot, Receipt::All, secs(1));
    assert!(matches!(answer(&mut world, more), Err(CommandError::Full { what: "receipts", .. })));
    world.run_for(secs(2));
    for id in waits {
        assert_eq!(not_enough(answer(&mut world, id)).have.len(), 0);
    }
    let again = wait_for(&mut world, 0, dot, Receipt::All, secs(1));
    assert!(answer(&mut world, again).is_ok());
}

/// Every member reports how the write reached it.
#[test]
fn a_trace_shows_how_a_write_reached_each_member() {
    let mut world = joined(9, WorldConfig::default(), 9, &Config::lan());
    world.run_for(secs(3));
    let dot = write(&mut world, 3, "k");
    settle(&mut world, secs(10));
    let command =
        Command::Trace { keyspace: "kv".to_owned(), key: b"k".to_vec(), timeout: None, only: None };
    let id = world.command(5, command);
    let receipt = answer(&mut world, id).unwrap();
    assert_eq!((receipt.writes, receipt.have.len()), (Some(dot.into()), 9));
    let own: Vec<_> = receipt.have.iter().filter(|h| h.path == Some(Path::Own)).collect();
    assert_eq!(own.len(), 1);
    assert_eq!((own[0].name.as_str(), own[0].hops), ("n3", Some(0)));
    for holder in receipt.have.iter().filter(|h| h.path == Some(Path::Gossip)) {
        assert!(holder.hops >= Some(1) && holder.delay.is_some_and(|d| d < secs(2)), "{holder:?}");
    }
    let unknown = receipt.have.iter().filter(|h| h.path.is_none()).count();
    assert_eq!(unknown, 0, "{receipt:?}");
    let none = Command::Trace {
        keyspace: "kv".to_owned(),
        key: b"no".to_vec(),
        timeout: None,
        only: None,
    };
    let id = world.command(5, none);
    assert!(matches!(answer(&mut world, id), Err(CommandError::UnknownKey { .. })));
}

/// The delays of an update are added up on its way, so clocks that differ by minutes do not matter.
#[test]
fn delays_are_measured_without_wall_clocks() {
    let mut world = joined(10, WorldConfig::default(), 20, &Config::lan());
    for host in 0..20 {
        world.clock_mut(host).step_wall(60_000 * (host as i64 - 10));
    }
    world.run_for(secs(10));
    for i in 0..10 {
        let topic = Topic::key("kv", format!("k{i}").as_bytes());
        world.track(topic.clone());
        let dot = write(&mut world, i, &format!("k{i}"));
        let id = wait_for(&mut world, i, dot, Receipt::All, secs(10));
        let receipt = answer(&mut world, id).unwrap();
        let spread = world.untrack(&topic);
        for holder in receipt.have.iter().filter(|h| h.path == Some(Path::Gossip)) {
            let host = world.host_named(&holder.name).unwrap();
            let truth = spread.reached[&host].since(spread.since).as_secs_f64();
            let delay = holder.delay.unwrap().as_secs_f64();
            assert!((delay - truth).abs() < 0.002, "{}: {delay} for {truth}", holder.name);
        }
    }
}

/// Members crash, come back without their data, join or are cut off. No certificate names an
/// identity that has not applied the write.
#[test]
fn no_certificate_is_false_through_churn() {
    let runs = if soak() { 2000 } else { 100 };
    let (mut certified, mut late, mut restarts) = (0, 0, 0);
    for seed in 0..runs {
        let mut churn = Churn::new(seed);
        for _ in 0..40 {
            churn.step();
        }
        certified += churn.certificates;
        late += churn.late;
        restarts += churn.restarts;
    }
    println!(
        "{runs} runs: {certified} certificates, {late} not in time, {restarts} restarts, 0 false"
    );
    assert!(certified > 5 * runs as usize && restarts > runs as usize, "{certified} {restarts}");
}

/// A cluster with random faults in which certificates are requested.
struct Churn {
    world: World,
    rng: Rng,
    asked: Vec<CommandId>,
    /// The identities that, according to a certificate, had a write.
    claims: Vec<(NodeId, Run)>,
    certificates: usize,
    late: usize,
    restarts: usize,
}

impl Churn {
    fn new(seed: u64) -> Churn {
        let mut rng = Rng::from_u64(seed);
        let durable = rng.chance(0.5);
        let config = Config { durable, member_retention: secs(60), ..Config::local() };
        let n = 3 + rng.index(5);
        let mut world = joined(seed, WorldConfig::default(), n, &config);
        world.net.conditions.loss = if rng.chance(0.5) { 0.2 * rng.unit() } else { 0.0 };
        let (asked, claims) = (Vec::new(), Vec::new());
        Churn { world, rng, asked, claims, certificates: 0, late: 0, restarts: 0 }
    }

    fn step(&mut self) {
        let host = self.rng.index(self.world.len());
        match self.rng.below(10) {
            0 if self.world.is_up(host) && self.world.up().count() > 2 => {
                self.world.crash(host);
                if self.rng.chance(0.3) {
                    self.restart(host);
                }
            }
            0..=2 if !self.world.is_up(host) => self.restart(host),
            3 if self.rng.chance(0.3) => {
                self.world.split_off([host]);
            }
            4 => self.world.net.heal(),
            _ => self.write_and_ask(host),
        }
        for _ in 0..self.rng.below(60) {
            self.world.run_for(ms(5));
            self.hear();
        }
    }

    fn restart(&mut self, host: usize) {
        self.world.restart(host);
        self.restarts += 1;
    }

    fn write_and_ask(&mut self, host: usize) {
        if !self.world.is_up(host) {
            return;
        }
        let key = format!("k{}", self.rng.below(5));
        let written = self.world.set(host, key, "v");
        self.world.run_for(ms(4));
        if !self.world.is_up(host) {
            return;
        }
        let dot = match self.world.reply_to(written) {
            Some(Ok(Reply::Written { dots, .. })) => dots[0],
            _ => return,
        };
        let asker = self.rng.index(self.world.len());
        let asker = if self.world.is_up(asker) { asker } else { host };
        let id = wait_for(&mut self.world, asker, dot, Receipt::Certified, secs(3));
        self.asked.push(id);
    }

    fn hear(&mut self) {
        for id in std::mem::take(&mut self.asked) {
            match self.world.reply_to(id) {
                None => self.asked.push(id),
                Some(Ok(Reply::Receipted(receipt))) => {
                    let certificate = receipt.certificate.as_ref().expect("it was asked for");
                    let run = certificate.writes[0];
                    self.claims.extend(certificate.members.iter().map(|&id| (id, run)));
                    self.certificates += 1;
                }
                Some(_) => self.late += 1,
            }
        }
        for &(id, run) in &self.claims {
            let host = self.world.up().find(|&host| self.world.id(host) == id);
            if let Some(host) = host {
                let dot = Dot { origin: run.origin, seq: run.to };
                assert!(covers(&self.world, host, dot), "{id:?} on host {host} lacks {run:?}");
            }
        }
    }
}

/// A node shows the correct state groups once it has heard from all members.
#[test]
fn groups_of_states_are_those_of_the_members() {
    let mut world = joined(12, WorldConfig::default(), 8, &Config::local());
    world.run_for(secs(20));
    let groups = world.view(0).state_groups();
    assert_eq!((groups.groups.len(), groups.groups[0].1, groups.unreported), (1, 8, 0));
    world.split_off([5, 6, 7]);
    write(&mut world, 1, "here");
    world.run_for(ms(700));
    let groups = world.view(0).state_groups();
    assert_eq!(groups.groups.len(), 2, "those on the other side were heard before: {groups:?}");
    world.net.heal();
    world.run_for(secs(20));
    assert_eq!(world.view(0).state_groups().groups.len(), 1);
}

/// When a node reports with some probability that all members have every update, it is right at
/// least that often.
#[test]
fn the_reported_probability_of_convergence_holds() {
    claims_of_convergence(30, if soak() { 2000 } else { 150 });
}

/// Few copies are sent here, so gossip alone would miss a node more often than the reported
/// probability allows.
#[test]
fn the_reported_probability_of_convergence_holds_in_small_clusters() {
    for n in [2, 3, 5, 8] {
        claims_of_convergence(n, if soak() { 2000 } else { 150 });
    }
}

fn claims_of_convergence(n: usize, writes: usize) {
    let world_config = WorldConfig {
        conditions: Conditions { loss: 0.1, ..Conditions::lan() },
        ..WorldConfig::default()
    };
    let config = Config::local();
    let mut world = World::converged(13, world_config, n, &config);
    world.run_for(secs(5));
    let (mut claims, mut wrong) = (0, 0);
    for i in 0..writes {
        let dot = write(&mut world, i % n, &format!("k{}", i % 7));
        let watcher = (i * 11 + 3) % n;
        let start = world.now();
        // The probability refers to writes from before the quiet time.
        let claimed = world.run_while(secs(20), ms(50), |w| {
            let quiet = w.view(watcher).quiet();
            !quiet.likely
                || quiet.rounds_needed.is_none_or(|m| w.now().since(start) < config.tick * m)
        });
        assert!(claimed.is_some_and(|t| t >= ms(300) && t < secs(5)), "{claimed:?}");
        claims += 1;
        wrong += usize::from(!(0..n).all(|h| covers(&world, h, dot)));
    }
    println!("{n} nodes: {wrong} of {claims} claims of 99 % were wrong");
    assert!((wrong as f64) <= 0.01 * claims as f64 + 2.0, "{n} nodes: {wrong} of {claims}");
}
