//! A rack that dies is reported as one event, and at most one side of a partition owns resources.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings_proto::base::clocks::Hlc;
use tidings_proto::base::rng::Rng;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{Event, Ownership};
use tidings_proto::membership::split::{Voter, may_continue};
use tidings_proto::{Config, NodeId};
use tidings_sim::{Record, World, WorldConfig};
use tidings_sweep::soak;

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

/// Each survivor reports the loss of a tenth of the cluster in at most two events, with the usual
/// number of accusers.
#[test]
fn a_rack_that_dies_is_reported_as_one_event() {
    let (n, rack) = if soak() { (1000, 100) } else { (300, 30) };
    let config = WorldConfig { record: Record::Events, checks: n <= 300, ..WorldConfig::default() };
    let mut world = World::converged(1, config, n, &Config::lan());
    world.run_for(secs(5));
    let dead: BTreeSet<_> = (0..rack).map(|h| world.id(h)).collect();
    (0..rack).for_each(|host| world.crash(host));
    world.run_for(secs(30));
    let mut most = 0;
    for host in world.up().collect::<Vec<_>>() {
        let cuts = world.seen().events(host).iter().filter_map(|(_, event)| match event {
            Event::Cut(cut) => Some(cut),
            _ => None,
        });
        let cuts: Vec<_> = cuts.collect();
        let reported: BTreeSet<_> = cuts.iter().flat_map(|cut| &cut.gone).map(|m| m.id).collect();
        assert_eq!(reported, dead, "the rack, and nobody else");
        assert_eq!(cuts[cuts.len() - 1].alive, n - rack);
        most = most.max(cuts.len());
    }
    println!("a rack of {rack} of {n}: at most {most} cuts at a node");
    assert!(most <= 2, "{most} cuts");
    assert_eq!(world.seen().counts.false_failed, 0);
}

/// A member that comes back before the event is reported is not part of it.
#[test]
fn a_member_that_comes_back_at_once_is_not_reported() {
    let config = WorldConfig { record: Record::Events, ..WorldConfig::default() };
    let gossip = Config { cut_quiet: secs(10), ..Config::lan() };
    let mut world = World::converged(2, config, 20, &gossip);
    world.run_for(secs(5));
    world.split_off([7]);
    let lost = world.run_while(secs(30), Duration::from_millis(50), |w| w.view(3).alive() == 20);
    assert!(lost.is_some());
    world.net.heal();
    world.run_for(secs(60));
    assert!(world.all_see_alive(20));
    let cut = |(_, event): &&(_, Event)| matches!(event, Event::Cut(cut) if cut.gone.len() == 1);
    assert_eq!(world.seen().events(3).iter().filter(cut).count(), 0);
}

const POLICIES: [SplitPolicy; 4] = [
    SplitPolicy::KeepMajority,
    SplitPolicy::StaticQuorum,
    SplitPolicy::KeepOldest,
    SplitPolicy::Lease,
];

/// Random partitions into up to five sides with up to sixty members, a hundred thousand of them
/// with `SOAK=1`.
#[test]
fn at_most_one_side_of_a_random_partition_continues() {
    let runs = if soak() { 100_000 } else { 10_000 };
    let mut rng = Rng::from_u64(11);
    let mut owned = [0; POLICIES.len()];
    for run in 0..runs {
        let n = 1 + rng.index(60);
        let holder = rng.index(n * 2); // half of the time no member holds the lease
        let all: Vec<Voter> = (0..n)
            .map(|i| Voter {
                accepted: Hlc(rng.below(8)), // many members have the same age
                id: NodeId(rng.bytes16()),
                holds_lease: i == holder,
            })
            .collect();
        let count = 1 + rng.index(5);
        let sides: Vec<usize> = all.iter().map(|_| rng.index(count)).collect();
        for (policy, owned) in POLICIES.into_iter().zip(&mut owned) {
            // The quorum ranges from too small to impossible.
            let quorum = 1 + rng.index(n + 1);
            let owners: Vec<usize> = (0..count)
                .filter(|&side| {
                    let of = |here: bool| -> Vec<Voter> {
                        let in_it = |(_, its): &(&Voter, &usize)| (**its == side) == here;
                        all.iter().zip(&sides).filter(in_it).map(|(&v, _)| v).collect()
                    };
                    let here = of(true);
                    !here.is_empty() && may_continue(policy, quorum, &here, &of(false))
                })
                .collect();
            assert!(owners.len() <= 1, "run {run}, {policy}: sides {owners:?} of {sides:?} own");
            *owned += owners.len();
        }
    }
    println!("sides that went on in {runs} splits: {owned:?}");
    assert!(owned.iter().all(|&owned| owned > runs / 20), "{owned:?}");
}

/// The larger side continues. The smaller one gives up before that, and new members there do not
/// make it the larger one.
#[test]
fn the_minority_gives_up_before_the_majority_takes_over() {
    let config = Config { split_policy: SplitPolicy::KeepMajority, ..Config::lan() };
    let (n, small) = (20, 8);
    let mut world = World::converged(3, WorldConfig::default(), n, &config);
    world.run_for(secs(30));
    assert!((0..n).all(|h| world.view(h).owning() == Ownership::Yes));
    world.split_off(0..small);
    let every = Duration::from_millis(100);
    let gave_up = world
        .run_while(secs(60), every, |w| (0..small).any(|h| w.view(h).owning() != Ownership::No));
    let early = (small..n).filter(|&h| world.view(h).owning() != Ownership::Undecided).count();
    assert_eq!(early, 0, "took over when some had not given up");
    let sides: Vec<u16> = (0..n).map(|h| u16::from(h < small)).collect();
    for i in 0..10 {
        let host = world.add_node(&format!("late{i}"), config.clone());
        let mut sides = sides.clone();
        sides.resize(host + 1, 1);
        world.net.split(sides);
        world.join(host, &[0]);
    }
    let took_over = world
        .run_while(secs(60), every, |w| (small..n).any(|h| w.view(h).owning() != Ownership::Yes));
    println!("the minority gave up after {gave_up:?}, the majority took over {took_over:?} later");
    assert!(gave_up.is_some() && took_over.is_some());
    world.run_for(secs(60));
    assert_eq!(world.view(0).alive(), small + 10);
    assert!((0..small).all(|h| world.view(h).owning() == Ownership::No));
    world.net.heal();
    world.run_for(secs(60));
    assert!(world.up().all(|h| world.view(h).owning() == Ownership::Yes));
}
