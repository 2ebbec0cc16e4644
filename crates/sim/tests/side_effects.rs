//! A setting does what the manual says, and nothing worse. Each run takes one load and one random
//! setting on the default tree, and compares bytes and delay with the same run without the setting.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::policy::{Mode, Policy};
use tidings_proto::base::rng::Rng;
use tidings_proto::config::{Damping, PeerChoice};
use tidings_proto::io::{Command, CommandError};
use tidings_sim::check::equal_states;
use tidings_sim::setup::noise;
use tidings_sim::{Topic, World, WorldConfig};
use tidings_sweep::{seeds, sized};

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Load {
    SmallValues,
    /// Each is above one datagram, so it is announced and fetched.
    LargeValues,
    /// One member writes many small values at once.
    Burst,
    /// All members insert into one set.
    SharedSet,
}

const LOADS: [Load; 4] = [Load::SmallValues, Load::LargeValues, Load::Burst, Load::SharedSet];

#[derive(Clone, Copy, Debug)]
enum Setting {
    Batch(Duration),
    /// Far above what any load needs.
    AmpleBudget(usize),
    Budget(usize),
    SpreadTarget(Duration),
    Mode(Mode),
    PeerChoice(PeerChoice),
    Damping(Damping),
    EagerFanout(usize),
}

#[derive(Clone, Copy, Debug)]
struct Run {
    seed: u64,
    nodes: usize,
    load: Load,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Cost {
    /// Of all members, without their probes.
    bytes_per_write: f64,
    slowest: Duration,
}

impl Load {
    /// The number of writes, and the pause after each.
    fn pace(self) -> (u64, Duration) {
        match self {
            Load::SmallValues => (300, ms(13)),
            Load::LargeValues => (100, ms(3)),
            Load::Burst => (600, Duration::ZERO),
            Load::SharedSet => (300, ms(17)),
        }
    }

    fn write(self, number: u64) -> Command {
        let keyspace = "kv".to_owned();
        if self == Load::SharedSet {
            let operation = Operation::Insert(noise(number, 17));
            return Command::Update { keyspace, key: "s".into(), kind: Kind::Set, operation };
        }

        let value = noise(number, if self == Load::LargeValues { 2017 } else { 203 });
        Command::Write { keyspace, writes: vec![(format!("k{number}").into(), Some(value))] }
    }
}

impl Setting {
    fn draw(rng: &mut Rng) -> Setting {
        // Each order of magnitude is equally likely.
        let mut between = |low: f64, high: f64| low * (high / low).powf(rng.unit());
        let choices = [
            Setting::Batch(Duration::from_secs_f64(between(0.011, 1.0))),
            Setting::Batch(Duration::from_secs_f64(between(0.011, 1.0))),
            Setting::AmpleBudget(between(1e7, 1e9) as usize),
            Setting::Budget(between(1e3, 1e4) as usize),
            Setting::Budget(between(1e4, 1e6) as usize),
            Setting::SpreadTarget(Duration::from_secs_f64(between(0.5, 5.0))),
            Setting::EagerFanout(between(2.0, 17.0) as usize),
            Setting::Mode([Mode::Pull, Mode::PushPull][rng.index(2)]),
            Setting::PeerChoice([PeerChoice::Shuffled, PeerChoice::Zoned][rng.index(2)]),
            Setting::Damping([Damping::Counter, Damping::Coin, Damping::Age][rng.index(3)]),
        ];
        choices[rng.index(choices.len())]
    }

    fn apply(self, config: &mut Config, policy: &mut Policy) {
        match self {
            Setting::Batch(batch) => config.batch = batch,
            Setting::AmpleBudget(rate) | Setting::Budget(rate) => config.bytes_per_second = rate,
            Setting::SpreadTarget(target) => config.spread_target = target,
            Setting::Mode(mode) => policy.mode = mode,
            Setting::PeerChoice(choice) => config.peer_choice = choice,
            Setting::Damping(damping) => config.damping = damping,
            Setting::EagerFanout(ways) => config.eager_fanout = ways,
        }
    }

    /// How many times the bytes a write may cost, by `design/protocol/overload.md`.
    fn allowed_ratio(self, run: Run) -> f64 {
        match (self, run.load) {
            // Gossip sends a random number of copies.
            (Setting::AmpleBudget(_) | Setting::Mode(_), Load::LargeValues) => 1.1,
            (Setting::AmpleBudget(_) | Setting::Mode(_), _) => 1.01,
            // Syncs take over, and each of them carries the whole set.
            (Setting::Budget(..20_000), Load::SharedSet) => 1.6,
            (Setting::Budget(..20_000), _) => 1.2,
            // A writer that is further down in the tree gets a copy too.
            (Setting::EagerFanout(_), _) => 1.1 * run.nodes as f64 / (run.nodes - 1) as f64,
            _ => 1.1,
        }
    }

    /// How much later the slowest write may arrive, by `design/protocol/overload.md`.
    fn allowed_delay(self, load: Load, without: Cost) -> Duration {
        let is_gossiped = load == Load::LargeValues;
        let (writes, _) = load.pace();

        match self {
            Setting::AmpleBudget(_) | Setting::Mode(_) => Duration::ZERO,
            // An update waits at the writer and at each hop. Announcements take a few rounds.
            Setting::Batch(batch) => batch * 5,
            // At worst, one member sends every copy.
            Setting::Budget(rate) => {
                let all_bytes = without.bytes_per_write * writes as f64;
                Duration::from_secs_f64(all_bytes / rate as f64) + ms(1000)
            }
            Setting::SpreadTarget(target) if is_gossiped => target + ms(1000),
            // What gossip misses arrives with a sync.
            Setting::PeerChoice(_) | Setting::Damping(_) | Setting::EagerFanout(_)
                if is_gossiped =>
            {
                ms(3000)
            }
            // The tree gets deeper.
            Setting::EagerFanout(_) => ms(50),
            Setting::SpreadTarget(_) | Setting::PeerChoice(_) | Setting::Damping(_) => ms(10),
        }
    }
}

fn bytes_without_probes(world: &World) -> u64 {
    let of_host = |host| world.bytes_by_cause(host).total() - world.node(host).stats().bytes_probe;
    world.up().map(of_host).sum()
}

impl Run {
    fn cost(self, setting: Option<Setting>) -> Cost {
        let mut config = Config::lan();
        let mut policy = Policy::default();
        setting.inspect(|setting| setting.apply(&mut config, &mut policy));

        let unchecked = WorldConfig { checks: false, ..WorldConfig::default() };
        let mut world = World::converged(self.seed, unchecked, self.nodes, &config);
        world.command(0, Command::Declare { keyspace: "kv".to_owned(), policy });
        world.run_for(ms(10_000));

        let bytes_before = bytes_without_probes(&world);
        let (accepted, topics) = self.write_all(&mut world);
        let agreed_after = world
            .run_while(Duration::from_secs(3600), ms(10), |world| equal_states(world).is_err())
            .unwrap_or_else(|| panic!("{self:?} with {setting:?} never agrees"));

        // Copies that are still on their way count too.
        world.run_for(ms(15_000));
        let bytes = bytes_without_probes(&world) - bytes_before;

        let delay_of = |topic| {
            let spread = world.untrack(topic);
            assert_eq!(spread.reached.len(), self.nodes, "{self:?}: {topic:?}");
            spread.reached.values().max().expect("it has arrived").since(spread.since)
        };
        let slowest = topics.iter().map(delay_of).max().unwrap_or(agreed_after);

        Cost { bytes_per_write: bytes as f64 / f64::from(accepted), slowest }
    }

    /// Returns the number of accepted writes, and those of them that have a key of their own.
    fn write_all(self, world: &mut World) -> (u32, Vec<Topic>) {
        let mut rng = Rng::from_u64(self.seed);
        let (writes, pause) = self.load.pace();
        let mut accepted = 0;
        let mut topics = Vec::new();

        for number in 0..writes {
            let topic = Topic::key("kv", format!("k{number}").as_bytes());
            world.track(topic.clone());

            let is_shared = matches!(self.load, Load::SmallValues | Load::SharedSet);
            let writer = if is_shared { rng.index(self.nodes) } else { 0 };
            let command = world.command(writer, self.load.write(number));
            match world.reply_to(command) {
                Some(Ok(_)) => {
                    accepted += 1;
                    topics.extend((self.load != Load::SharedSet).then_some(topic));
                }
                Some(Err(CommandError::Overloaded { .. })) => {}
                other => panic!("{self:?}: {other:?}"),
            }
            world.run_for(pause);
        }
        (accepted, topics)
    }

    fn check(self, setting: Setting) -> Result<(), String> {
        let without = self.cost(None);
        let with = self.cost(Some(setting));

        let ratio = with.bytes_per_write / without.bytes_per_write;
        let latest = without.slowest + setting.allowed_delay(self.load, without) + ms(10);
        if ratio <= setting.allowed_ratio(self) && with.slowest <= latest {
            return Ok(());
        }
        Err(format!("{self:?}, {setting:?}: {ratio:.2} times the bytes, {:.1?}", with.slowest))
    }
}

#[test]
fn one_setting_costs_no_more_bytes_and_no_more_time_than_the_manual_says() {
    let check = |seed| {
        let mut rng = Rng::from_u64(seed);
        let nodes = [3, 5, 9, 16][rng.index(4)];
        let run = Run { seed, nodes, load: LOADS[seed as usize % LOADS.len()] };
        run.check(Setting::draw(&mut rng)).err()
    };

    let failures = Vec::from_iter(seeds(sized(8, 60, 2000)).filter_map(check));
    assert!(failures.is_empty(), "{} runs:\n{}", failures.len(), failures.join("\n"));
}
