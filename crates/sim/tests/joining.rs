//! When a node has found its cluster, and what it may do before that.

#[path = "joining/addresses.rs"]
mod addresses;

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{Alarm, Command, CommandError, Event, JoinFailure, Ownership};
use tidings_sim::setup::{joined, settle};
use tidings_sim::{Record, World, WorldConfig};
use tidings_sweep::sized;

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Durable nodes that remove failed members soon and have a split policy.
fn lasting() -> Config {
    Config {
        durable: true,
        gc_interval: secs(2),
        member_retention: secs(60),
        split_policy: SplitPolicy::KeepMajority,
        ..Config::local()
    }
}

fn assert_found(world: &World) {
    let joining: Vec<usize> = world.up().filter(|&host| world.view(host).joining()).collect();
    assert_eq!(joining, [0; 0], "still look for their cluster");
    assert!(world.up().all(|host| world.view(host).owning() == Ownership::Yes));
}

fn remembered_on_disk(world: &World, host: usize) -> usize {
    world.disk(host).pairs().iter().filter(|(at, _)| at[0] == b'M').count()
}

/// One seed was never started, and the machine of a peer on disk is gone.
#[test]
fn an_address_that_never_answers_does_not_keep_a_node_joining() {
    for remembered in [true, false] {
        let mut world = World::new(1, WorldConfig::default());
        world.place("n0", lasting());
        world.place("n1", lasting());
        world.start(0);
        if remembered {
            world.start(1);
            world.join(1, &[0]);
            world.run_for(secs(5));
            world.crash(1);
            world.crash(0);
            world.restart(0);
        } else {
            world.join(0, &[1]);
        }
        for name in ["n2", "n3"] {
            let host = world.add_node(name, lasting());
            world.join(host, &[0]);
        }
        world.run_for(secs(30));
        assert!(world.all_see_alive(3), "remembered {remembered}");
        assert!(world.up().all(|host| !world.view(host).joining()));

        // Newcomers do not make a majority of a half, since the other half may have some too.
        world.force_leave_failed(0);
        world.run_for(secs(30));
        assert_found(&world);
        world.set(2, "k", "v");
        world.run_for(secs(1));
        world.delete(3, "k");
        world.run_for(secs(60));
        assert!(world.up().all(|host| world.view(host).tombstones() == 0));
    }
}

/// All machines were replaced and their disks kept, so every remembered address is wrong.
#[test]
fn a_cluster_that_comes_back_at_other_addresses_finds_itself() {
    let mut world = joined(21, WorldConfig::default(), 3, &lasting());
    (0..3).for_each(|host| world.crash(host));
    for host in 0..3 {
        let elsewhere = world.place(&format!("unused{host}"), lasting());
        world.swap_addresses(host, elsewhere);
    }
    (0..3).for_each(|host| world.set_join(host, &[0, 1, 2]));
    (0..3).for_each(|host| world.restart(host));
    world.run_for(secs(30));
    assert!(world.all_see_alive(3));
    assert_found(&world);
}

/// Two members on disk have the same address, because a new host has taken that of a failed one.
#[test]
fn two_identities_at_one_remembered_address_are_contacted_once() {
    let mut world = joined(23, WorldConfig::default(), 3, &lasting());
    world.destroy(2);
    world.run_for(secs(10));
    world.rename(2, "new");
    world.restart(2);
    world.run_for(secs(10));
    world.crash(1);
    world.restart(1);
    assert_eq!(remembered_on_disk(&world, 1), 3);
    world.command(0, Command::ForceLeave { name: "n2".to_owned(), prune: false });
    world.run_for(secs(20));
    assert_found(&world);
}

/// All nodes were stopped, and one does not come back.
#[test]
fn a_member_on_disk_that_never_answers_is_removed() {
    let mut world = joined(22, WorldConfig::default(), 3, &lasting());
    (0..3).for_each(|host| world.crash(host));
    world.restart(0);
    world.restart(1);
    world.run_for(secs(30));
    assert_eq!(remembered_on_disk(&world, 0), 2);
    world.run_for(secs(60));
    assert_eq!(remembered_on_disk(&world, 0), 1);
    assert_eq!(remembered_on_disk(&world, 1), 1);
}

/// Three members without data directories. The last one has the keys of all.
fn with_state(seed: u64, config: &Config) -> World {
    let mut world = joined(seed, WorldConfig::default(), 3, config);
    for i in 0..KEYS {
        world.set(2, format!("k{i}"), "v");
    }
    settle(&mut world, secs(10));
    for host in 0..3 {
        let others: Vec<usize> = (0..3).filter(|&other| other != host).collect();
        world.set_join(host, &others);
    }
    world
}

const KEYS: usize = 500;
/// A request that has begun just before a cut heals takes ten seconds to time out, and the next round
/// comes within two.
const SILENT_SEED_RETRY: Duration = Duration::from_millis(12_100);

/// Whether a node reports ready while it lacks data of its cluster.
fn is_early(world: &World, hosts: &[usize]) -> bool {
    hosts.iter().any(|&h| world.view(h).synced() && world.view(h).entry_counts().0 < KEYS)
}

#[test]
fn members_that_start_together_are_ready_with_the_state_of_the_third() {
    for seed in 0..sized(5, 40, 40) {
        let mut world = with_state(400 + seed, &Config::lan());
        let apart = ms(seed % 4 * 3);
        world.crash(0);
        world.crash(1);
        world.run_for(secs(20));
        world.restart(0);
        world.run_for(apart);
        world.restart(1);
        let ready = |w: &World| w.view(0).synced() && w.view(1).synced();
        let took = world.run_while(secs(10), ms(1), |w| {
            assert!(!is_early(w, &[0, 1]), "seed {seed}: ready without the state");
            !ready(w)
        });
        assert!(took.is_some_and(|took| took < secs(2)), "seed {seed}: ready after {took:?}");
        // Now the third one may leave.
        let leave = world.command(2, Command::Leave);
        world.run_while(secs(10), ms(10), |w| w.reply_to(leave).is_none());
        world.crash(2);
        world.run_for(secs(5));
        assert_eq!(world.view(0).entry_counts().0, KEYS, "seed {seed}");
    }
}

/// This also holds with an empty data directory, and if the seed has only just started itself.
#[test]
fn a_new_node_is_ready_with_the_state() {
    for durable in [false, true] {
        let config = Config { durable, ..Config::lan() };
        let mut world = with_state(30, &config);
        for name in ["new1", "new2"] {
            world.place(name, config.clone());
        }
        world.set_join(3, &[4]);
        world.set_join(4, &[2]);
        world.start(3);
        world.start(4);
        let took = world.run_while(secs(10), ms(1), |w| {
            assert!(!is_early(w, &[3, 4]), "durable {durable}: ready without the state");
            !(w.view(3).synced() && w.view(4).synced())
        });
        assert!(took.is_some_and(|took| took < secs(3)), "durable {durable}: {took:?}");
    }
}

/// The members know writes of its identity that its disk lacks, so it needs a new identity.
#[test]
fn a_node_on_an_old_copy_of_its_disk_is_not_ready_without_its_own_writes() {
    let mut world = joined(1, WorldConfig::default(), 3, &lasting());
    let copy = world.disk_mut(0).snapshot();
    world.set(0, "k", "v");
    world.run_for(secs(1));
    world.crash(0);
    world.disk_mut(0).roll_back(copy);
    world.restart(0);
    world.run_while(secs(10), ms(1), |world| !world.view(0).synced());
    assert!(world.view(0).synced());
    assert_eq!(world.ready_nodes_are_synced(), Ok(()));
    assert_eq!(world.get(0, "k").as_deref(), Some(&b"v"[..]));
}

/// Ways in which a whole cluster may start at once: the seeds of each host.
fn starts() -> Vec<(&'static str, Vec<Vec<usize>>)> {
    vec![
        ("a lone node", vec![vec![]]),
        ("a node that lists itself", vec![vec![0]]),
        ("a seed and those who list it", vec![vec![], vec![0], vec![0]]),
        ("all list all", vec![vec![0, 1, 2]; 3]),
        ("all list the others", vec![vec![1, 2], vec![0, 2], vec![0, 1]]),
        ("a ring", vec![vec![1], vec![2], vec![3], vec![4], vec![0]]),
        ("a chain to a seed", vec![vec![], vec![0], vec![1], vec![2]]),
        ("all list one that never starts", vec![vec![3], vec![0, 3], vec![1, 3]]),
    ]
}

#[test]
fn new_nodes_start_a_cluster_by_themselves() {
    for durable in [false, true] {
        for (what, lists) in starts() {
            // By default, they would wait for that one.
            let seed_majority = !what.ends_with("never starts");
            let config = Config { durable, seed_majority, ..Config::lan() };
            for seed in 0..10 {
                let mut world = World::new(50 + seed, WorldConfig::default());
                for host in 0..=lists.len() {
                    world.place(&format!("n{host}"), config.clone());
                }
                for (host, list) in lists.iter().enumerate() {
                    world.set_join(host, list);
                    world.start(host);
                    world.run_for(ms(seed * 7 % 40));
                }
                let n = lists.len();
                let ready = |w: &World| w.all_see_alive(n) && w.up().all(|h| w.view(h).synced());
                let took = world.run_while(secs(60), ms(10), |w| !ready(w));
                assert!(took.is_some_and(|t| t <= secs(3)), "{what}, {durable}: {took:?}");
            }
        }
    }
}

/// The nodes have data directories and know each other, and some have data that others lack.
#[test]
fn a_cluster_that_starts_at_once_is_ready_with_all_data() {
    for seed in 0..20 {
        let config = Config { durable: true, ..Config::lan() };
        let mut world = with_state(80 + seed, &config);
        let behind = seed as usize % 3;
        world.crash(behind);
        world.run_for(secs(20));
        let (writer, other) = ((behind + 1) % 3, (behind + 2) % 3);
        world.set(writer, "late", "v");
        world.run_for(secs(5));
        world.crash(writer);
        world.crash(other);
        (0..3).for_each(|host| world.set_join(host, &[]));
        (0..3).for_each(|host| world.restart(host));
        let took = world.run_while(secs(60), ms(1), |w| {
            let ready = w.up().filter(|&h| w.view(h).synced()).collect::<Vec<_>>();
            assert!(ready.iter().all(|&h| w.get(h, "late").is_some()), "seed {seed}: {ready:?}");
            ready.len() < 3
        });
        assert!(took.is_some_and(|took| took <= secs(3)), "seed {seed}: {took:?}");
    }
}

/// A node cannot tell a seed that is gone from one that is cut off. A node without data waits
/// longer for it.
#[test]
fn a_node_that_starts_cut_off_has_the_state_when_it_is_ready() {
    let mut world = with_state(90, &Config::lan());
    world.crash(0);
    world.split_off([0]);
    world.restart(0);
    world.run_for(secs(25));
    assert!(!world.view(0).synced(), "ready without the state");
    world.net.heal();
    let took = world.run_while(SILENT_SEED_RETRY, ms(1), |w| {
        assert!(!is_early(w, &[0]), "ready without the state");
        !w.view(0).synced()
    });
    assert!(took.is_some(), "it has not found its cluster");
}

/// A machine that is switched off does not answer at all.
#[test]
fn a_seed_that_never_answers_does_not_delay_forever() {
    for (n, seed_majority) in [(1, false), (2, true), (3, true)] {
        let mut world = World::new(91, WorldConfig::default());
        for host in 0..=n {
            world.place(&format!("n{host}"), Config { seed_majority, ..Config::lan() });
        }
        world.split_off([n]);
        let all: Vec<usize> = (0..=n).collect();
        for host in 0..n {
            world.set_join(host, &all);
            world.start(host);
        }
        world.run_for(secs(40));
        assert!(world.all_see_alive(n) && world.up().all(|host| world.view(host).synced()));
        // The seed appears after all.
        world.net.heal();
        world.set_join(n, &all);
        world.start(n);
        world.run_for(secs(15));
        assert!(world.all_see_alive(n + 1) && world.view(n).synced());
    }
}

/// Whether this node has said that no seed answers.
fn warned(world: &World, host: usize) -> bool {
    let is_warning = |event: &Event| matches!(event, Event::Alarm(Alarm::NoSeed { .. }));
    world.seen().events(host).iter().any(|(_, event)| is_warning(event))
}

/// A wrong address in the settings must not create a cluster of one that looks healthy.
#[test]
fn a_new_node_that_reaches_no_seed_waits_and_says_so() {
    for (durable, silent) in [(false, false), (false, true), (true, false), (true, true)] {
        let record = WorldConfig { record: Record::Events, ..WorldConfig::default() };
        let mut world = World::new(93, record);
        for name in ["seed", "new"] {
            world.place(name, Config { durable, ..Config::lan() });
        }
        if silent {
            world.split_off([0]);
        }
        world.set_join(1, &[0]);
        world.start(1);
        world.run_for(secs(4));
        assert!(warned(&world, 1), "silent {silent}: no alarm after the first round");
        world.run_for(secs(60));
        assert!(!world.view(1).synced(), "silent {silent}");
        world.crash(1);
        world.restart(1);
        world.run_for(secs(60));
        let write = world.set(1, "k", "v");
        let refused = world.reply_to(write);
        let expected = matches!(refused, Some(Err(CommandError::NoSeed { addr: Some(_), .. })));
        assert!(expected, "silent {silent}: {refused:?}");
        world.net.heal();
        world.start(0);
        world.run_for(if silent { SILENT_SEED_RETRY } else { secs(5) });
        assert!(world.all_see_alive(2) && world.up().all(|host| world.view(host).synced()));
    }
}

/// The operator corrects the settings and reloads them.
#[test]
fn a_node_that_waits_for_a_seed_takes_new_seeds() {
    for corrected in [vec![0], vec![]] {
        let mut world = World::new(95, WorldConfig::default());
        for name in ["seed", "new", "nowhere"] {
            world.place(name, Config::lan());
        }
        world.start(0);
        world.set_join(1, &[2]);
        world.start(1);
        world.run_for(secs(5));
        assert!(!world.view(1).synced());
        let addrs = corrected.iter().map(|&host| world.addr(host)).collect();
        world.command(1, Command::SetSeeds { addrs });
        world.run_for(secs(5));
        assert!(world.view(1).synced());
        assert_eq!(world.view(1).counts().0, 1 + corrected.len());
    }
}

/// Each one's old address is in use, by the other, while the members still list both there.
#[test]
fn members_that_swap_addresses_are_ready_soon() {
    for seed in 0..20 {
        let mut world = joined(seed, WorldConfig::default(), 3, &lan_durable());
        world.run_for(secs(3));
        world.crash(1);
        world.crash(2);
        world.swap_addresses(1, 2);
        world.restart(1);
        world.run_for(ms(seed * 97 % 500));
        world.restart(2);
        let ready = |w: &World| w.all_see_alive(3) && w.up().all(|host| w.view(host).synced());
        let took = world.run_while(secs(30), ms(100), |w| !ready(w));
        assert!(took.is_some_and(|took| took <= secs(5)), "seed {seed}: {took:?}");
    }
}

fn lan_durable() -> Config {
    Config { durable: true, ..Config::lan() }
}

/// Nodes whose seeds have names may start before the names have addresses.
#[test]
fn a_node_whose_seeds_have_no_address_waits_for_them() {
    for (is_seed, seed_majority) in [(false, true), (false, false), (true, true), (true, false)] {
        let record = WorldConfig { record: Record::Events, ..WorldConfig::default() };
        let mut world = World::new(94, record);
        let new = world.add_node("new", Config { seed_majority, ..Config::lan() });
        let seed = world.add_node("seed", Config::lan());
        world.command(new, Command::AwaitSeeds);
        if is_seed {
            world.join(new, &[new]);
        }
        world.run_for(secs(60));
        let starts_alone = is_seed && !seed_majority;
        assert_eq!((world.view(new).synced(), warned(&world, new)), (starts_alone, !is_seed));
        world.join(new, &[new, seed]);
        world.run_for(secs(5));
        assert!(world.all_see_alive(2) && world.view(new).synced());
    }
}

/// The node has data of its own. The members that it remembers have failed or refuse it.
#[test]
fn a_node_that_is_refused_its_name_takes_no_writes_until_the_name_is_free() {
    let config = Config { durable: true, ..Config::lan() };
    let mut world = joined(92, WorldConfig::default(), 4, &config);
    world.set(3, "own", "v");
    settle(&mut world, secs(10));
    world.command(3, Command::Leave);
    world.run_for(secs(5));
    world.crash(3);
    world.rename(3, "n1");
    world.crash(2);
    world.restart(3);
    for _ in 0..30 {
        world.run_for(secs(1));
        assert!(!world.view(3).synced());
        let write = world.set(3, "k", "v");
        let refused = Err(CommandError::NotAdmitted(JoinFailure::NameTaken));
        assert_eq!(world.reply_to(write), Some(&refused));
        assert!(!world.view(1).left(), "the holder keeps its name");
    }
    world.crash(1);
    let took = world.run_while(secs(30), ms(100), |w| !w.view(3).synced());
    println!("let in {took:?} after the holder has died");
    assert!(took.is_some());
    world.set(3, "k", "v");
    world.run_for(secs(2));
    assert!(world.get(0, "k").is_some() && world.all_see_alive(2));
}
