//! A week in a cloud that never stands still, compressed by a short `member_retention`.
//!
//! Members come and go under new names. The cluster grows tenfold and shrinks, loses its founders,
//! and goes through cuts, crash loops and bad links. The rules judge the nodes by what has really
//! happened to the hosts, never by what other nodes believe.
//!
//! | file | what it does |
//! |---|---|
//! | `fleet` | starts, stops and separates hosts, and remembers what it has done |
//! | `climate` | the conditions that last for the whole week |
//! | `episodes` | the events of a week, and their order |
//! | `rules` | what must hold during them and afterwards |
//! | `lookups` | what the members' clients get, compared with what really runs |
//! | `catalog` | the deployments of a fleet, and what must hold for its services |

mod catalog;
mod climate;
mod episodes;
mod fleet;
mod lookups;
mod rules;

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::config::SplitPolicy;
use tidings_proto::limits::PlantedFault;

pub use self::climate::Climate;
use self::fleet::Fleet;
use self::lookups::Lookups;
pub use self::rules::{Excuse, WeekRule};
use crate::trace::Text;

/// What a week has shown.
#[derive(Debug, Default)]
pub struct Report {
    /// The first violation of each rule.
    pub broken: BTreeMap<WeekRule, String>,
    pub episodes: usize,
    /// The changes of services that were held to [`WeekRule::ChangesArrive`].
    pub changes_checked: usize,
    /// How many episodes could not be held to a rule.
    pub excuses: BTreeMap<Excuse, usize>,
    /// The events, if they were asked for.
    pub trace: Vec<String>,
}

/// Runs the week of this seed.
pub fn run(seed: u64, climate: Climate, text: Text) -> Report {
    run_with(seed, climate, text, None)
}

/// The same with nodes that may follow a wrong rule.
pub fn run_with(seed: u64, climate: Climate, text: Text, planted: Option<PlantedFault>) -> Report {
    let mut rng = Rng::from_u64(seed);
    let split_policy = if rng.chance(0.7) { SplitPolicy::KeepMajority } else { SplitPolicy::None };
    let mut config = Config {
        split_policy,
        durable: rng.chance(0.5),
        member_retention: RETENTION,
        flap_half_life: RETENTION * 2,
        ..Config::lan()
    };
    config.limits.planted = planted;

    let fleet = Fleet::new(seed, config, climate, text);
    let founders = 3 + rng.index(3);
    let (lookups, report, episode) = Default::default();
    let mut week = Week { fleet, founders, rng, lookups, report, episode };
    week.live();

    week.report.trace = week.fleet.world.trace_lines();
    week.report
}

struct Week {
    fleet: Fleet,
    /// The number of members at the start.
    founders: usize,
    rng: Rng,
    lookups: Lookups,
    report: Report,
    /// The current episode, for the messages of the rules.
    episode: String,
}

/// Two minutes stand for the default of three days.
const RETENTION: Duration = Duration::from_secs(120);
