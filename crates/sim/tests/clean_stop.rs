//! Writers wait while too many of their bytes have no second copy, so a clean stop loses nothing.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::policy::{ACL, EXTERNALS};
use tidings_proto::io::{Command, CommandError, Reply};
use tidings_proto::limits::HANDOVER_MAX;
use tidings_sim::network::Transport;
use tidings_sim::setup::{gossiping, joined, noise};
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

const SECOND: Duration = Duration::from_secs(1);
const TEN_MBIT: u64 = 1_250_000;

fn cluster(seed: u64, members: usize, config: &Config) -> World {
    let world = WorldConfig { checks: false, ..WorldConfig::default() };
    let mut world = joined(seed, world, members, config);
    world.run_for(5 * SECOND);
    world
}

fn value(keyspace: &str, number: u64, bytes: usize) -> Command {
    let writes = vec![(format!("k{number}").into(), Some(noise(number, bytes)))];
    Command::Write { keyspace: keyspace.to_owned(), writes }
}

/// Runs a command at host 0.
fn run(world: &mut World, command: Command) -> Result<Reply, CommandError> {
    let id = world.command(0, command);
    world.run_while(10 * SECOND, SECOND / 100, |world| world.reply_to(id).is_none());
    world.reply_to(id).cloned().expect("it is answered within ten seconds")
}

/// Repeats a write as the library does.
fn write(world: &mut World, command: &Command) {
    let began = world.now();
    loop {
        match run(world, command.clone()) {
            Ok(_) => return,
            Err(CommandError::Overloaded { retry_after, .. }) => world.run_for(retry_after),
            Err(error) => panic!("{error}"),
        }
        assert!(world.now().since(began) < 60 * SECOND, "the writer waits for good");
    }
}

/// Writes values of 100 kB until one is refused, and returns how many were accepted.
fn fill(world: &mut World) -> u64 {
    let is_refused = |&number: &u64| run(world, value("kv", number, 100_000)).is_err();
    (0..100).find(is_refused).expect("the bytes are bounded")
}

fn without_streams(config: &Config) -> World {
    let mut world = cluster(1, 2, config);
    world.net.block(0, 1, Transport::Stream);
    world
}

fn await_copies(world: &mut World) -> Result<Reply, CommandError> {
    run(world, Command::AwaitCopies { timeout: SECOND })
}

#[test]
fn a_leave_behind_a_slow_link_loses_no_acknowledged_value() {
    for seed in seeds(sized(4, 24, 400)) {
        let config = if seed % 2 == 0 { Config::lan() } else { gossiping() };
        let members = [3, 3, 2, 5][seed as usize / 2 % 4];
        let mut world = cluster(seed, members, &config);
        world.net.narrow.limit(0, TEN_MBIT);
        world.net.conditions.loss = [0.0, 0.02, 0.1][seed as usize % 3];

        let (began, values) = (world.now(), sized(60, 200, 200));
        (0..values).for_each(|number| write(&mut world, &value("kv", number, 100_000)));
        let written = world.now();
        assert_eq!(run(&mut world, Command::Leave), Ok(Reply::Done), "seed {seed}");
        println!("{members}: {:?}, left in {:?}", written.since(began), world.now().since(written));

        world.crash(0);
        world.run_for(30 * SECOND);
        for host in 1..members {
            assert_eq!(world.view(host).entry_counts().0 as u64, values, "seed {seed}");
        }
    }
}

#[test]
fn a_handover_goes_on_while_it_makes_progress() {
    let mut world = cluster(1, 2, &Config { gossip: false, ..Config::lan() });
    world.net.narrow.limit(0, 170_000);
    let (values, began) = (fill(&mut world), world.now());

    assert_eq!(run(&mut world, Command::Leave), Ok(Reply::Done));
    assert!(world.now().since(began) > 5 * SECOND);
    assert_eq!(world.view(1).entry_counts().0 as u64, values);
}

#[test]
fn a_handover_turns_from_a_slow_member_to_one_that_has_everything() {
    for seed in seeds(sized(8, 24, 200)) {
        let mut world = cluster(seed, 3, &Config::lan());
        world.net.narrow.limit(2, 125_000);
        (0..60).for_each(|number| write(&mut world, &value("kv", number, 100_000)));

        assert_eq!(await_copies(&mut world), Ok(Reply::Done), "seed {seed}");
        assert!(world.view(2).entry_counts().0 < 30, "seed {seed}");
        assert_eq!(run(&mut world, Command::Leave), Ok(Reply::Done), "seed {seed}");
    }
}

#[test]
fn a_byte_budget_makes_writers_wait() {
    let mut world = cluster(1, 3, &Config { bytes_per_second: 20_000, ..Config::lan() });
    let mut accepted = 0;
    for number in 0..400 {
        accepted += usize::from(run(&mut world, value("kv", number, 100_000)).is_ok());
        world.run_for(SECOND / 40);
    }
    assert!(accepted <= 40, "{accepted} values in ten seconds");
    assert!(world.view(0).writers_waited() > Some(5 * SECOND));

    assert_eq!(run(&mut world, Command::Leave), Ok(Reply::Done));
    assert!((1..3).any(|host| world.view(host).entry_counts().0 == accepted));
}

#[test]
fn a_frozen_and_a_full_member_hold_up_no_writer() {
    for seed in seeds(sized(2, 20, 200)) {
        let mut world = cluster(seed, 4, &Config::lan());
        world.configure(2, Config { state_bytes_max: 1 << 20, ..Config::lan() }).expect("valid");
        world.pause(3);

        let began = world.now();
        (0..100).for_each(|number| write(&mut world, &value("kv", number, 100_000)));
        assert!(world.now().since(began) < 2 * SECOND, "seed {seed}: {:?}", world.now());
    }
}

#[test]
fn writers_go_on_once_the_last_peer_has_failed() {
    let mut world = cluster(1, 2, &Config::lan());
    world.split_off([0]);
    let accepted = fill(&mut world);

    write(&mut world, &value("kv", accepted, 100_000));
    assert_eq!((world.view(0).alive(), world.view(0).writers_waited()), (1, None));
    assert!((100..150).all(|number| run(&mut world, value("kv", number, 100_000)).is_ok()));

    world.net.heal();
    world.run_for(60 * SECOND);
    write(&mut world, &value("kv", 150, 100_000));
    assert_eq!(await_copies(&mut world), Ok(Reply::Done));
}

#[test]
fn health_acls_deletes_and_small_keys_pass_waiting_writers() {
    let mut world = without_streams(&Config::lan());
    assert_eq!(fill(&mut world), 10);
    assert!(run(&mut world, value("kv", 100, 200)).is_ok(), "small keys have a reserve");
    assert!((101..2000).any(|number| run(&mut world, value("kv", number, 900)).is_err()));

    let service = [&world.id(0).0[..], b"web"].concat();
    let passing = [
        Command::Offer { writes: vec![(service, Some(vec![1; 2000]))] },
        Command::SetTags { set: vec![("a".into(), "b".into())], unset: Vec::new() },
        value(EXTERNALS, 0, 2000),
        value(ACL, 0, 2000),
        Command::Write { keyspace: "kv".to_owned(), writes: vec![("k0".into(), None)] },
    ];
    for command in passing {
        assert_eq!(run(&mut world, command).err(), None);
    }
}

#[test]
fn a_group_of_the_largest_values_passes() {
    let mut world = cluster(1, 3, &Config::lan());
    for round in 0..3 {
        let writes = (0..4).map(|key| (vec![round, key], Some(vec![key; 512 * 1024]))).collect();
        write(&mut world, &Command::Write { keyspace: "kv".to_owned(), writes });
    }
}

#[test]
fn values_that_merge_count_with_their_changes() {
    let mut world = without_streams(&Config::lan());
    let mut insert = |key: String, number, bytes| {
        let (keyspace, operation) = ("kv".to_owned(), Operation::Insert(noise(number, bytes)));
        run(&mut world, Command::Update { keyspace, key: key.into(), kind: Kind::Set, operation })
    };

    assert!((0..300).all(|number| insert("one".to_owned(), number, 200).is_ok()));
    let refusal = (0..10_000).find_map(|number| insert(format!("k{number}"), number, 200).err());
    assert!(matches!(refusal, Some(CommandError::Overloaded { .. })), "{refusal:?}");
}

#[test]
fn overwritten_and_expired_keys_are_confirmed_too_and_then_nothing_is_asked() {
    let mut world = cluster(1, 3, &Config::lan());
    world.net.narrow.limit(0, TEN_MBIT);
    for number in 0..60 {
        let writes = vec![(format!("k{}", number % 3).into(), Some(noise(number, 100_000)))];
        let (keyspace, lifetime) = ("kv".to_owned(), (number % 2 == 0).then_some(SECOND / 100));
        write(&mut world, &Command::WriteWith { keyspace, writes, lifetime, client_flags: 0 });
    }

    world.run_for(20 * SECOND);
    let asked = world.node(0).stats().requests_sent;
    world.run_for(20 * SECOND);
    assert_eq!(world.node(0).stats().requests_sent, asked);
    assert_eq!(world.view(0).writers_waited(), None);
}

#[test]
fn an_announced_value_is_no_copy() {
    let mut world = without_streams(&Config::lan());
    write(&mut world, &value("kv", 0, 100_000));
    world.run_for(SECOND);
    assert_eq!(await_copies(&mut world), Err(CommandError::OnlyCopy { entries: 1 }));

    world.net.clear_faults();
    assert!((0..15).any(|_| await_copies(&mut world).is_ok()));
    assert!(world.get(1, "k0").is_some());
}

#[test]
fn if_all_leave_at_once_only_those_without_a_disk_report_a_loss() {
    for durable in [false, true] {
        let mut world = cluster(1, 3, &Config { durable, ..Config::lan() });
        write(&mut world, &value("kv", 0, 100));
        world.run_for(SECOND);

        let leaves = [0, 1, 2].map(|host| world.command(host, Command::Leave));
        world.run_for(5 * SECOND);
        let lost = CommandError::NotHandedOver { entries: 1 };
        let expected = if durable { Ok(Reply::Done) } else { Err(lost) };
        leaves.iter().for_each(|&leave| assert_eq!(world.reply_to(leave), Some(&expected)));
    }
}

/// The load lasts for longer than the burst of requests that a member serves. The longest wait is
/// the time to drain the window, which a handover would need too.
#[test]
#[ignore = "costly"]
fn a_long_load_on_a_fast_network_never_stalls() {
    let mut world = cluster(1, 3, &Config::lan());
    let (began, mut longest) = (world.now(), Duration::ZERO);
    let bytes = noise(0, 100_000);
    for number in 0..3000 {
        let before = world.now();
        let write = world.set_patiently(0, &format!("k{}", number % 1000), &bytes);
        assert!(world.reply_to(write).is_some_and(Result::is_ok));
        longest = longest.max(world.now().since(before));
        world.run_for(SECOND / 1000);
    }

    let dropped: u64 = world.up().map(|host| world.node(host).stats().drop_limited).sum();
    println!("300 MB in {:?}, {dropped} requests dropped", world.now().since(began));
    assert_eq!(dropped, 0);
    assert!(longest < HANDOVER_MAX / 2, "a write has waited for {longest:?}");
}
