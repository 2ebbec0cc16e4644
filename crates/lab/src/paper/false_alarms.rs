//! Measures false alarms and what prevents them: how often a live member is suspected and declared
//! failed, and how soon a dead one is, by number of helpers, by packet loss, and by the core's
//! protections.

use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::io::MemberChange;
use tidings_proto::{Config, Time};
use tidings_sim::statistics::{deviation, mean};
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use crate::paper::lan_with_random_probes;
use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Origin, Row, Table, Tolerance};

const NODES: usize = 50;
const HELPERS_MAX: usize = 6;
/// Pings that the core sends to a member that does not answer: at the start and in the middle of
/// the period, or every fifth of it if the round-trip time to this member has been measured.
const PINGS: (i32, i32) = (2, 5);
/// Nearly all round-trip times are known after the warm-up, so the limit assumes this many pings.
const PINGS_REQUIRED: i32 = 4;
/// With fewer expected failures, a count cannot tell two formulas apart.
const FAILURES_MIN: f64 = 10.0;
const FORMULA: Origin = Origin::Formula("for one ping");
/// If a dead member is not detected within this time, the core has a bug.
const FOUND_WITHIN: Duration = Duration::from_secs(300);

/// The protections that are enabled: each step includes all previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
enum Protection {
    /// Pings and helpers. One accuser is enough, and a verdict follows as soon as the settings
    /// allow.
    Helpers,
    /// A suspicion waits: for the tolerated pause or alpha periods per log10 n. The suspect can
    /// refute it.
    Suspicion,
    /// Two accusers are needed; witnesses look for the second. An unconfirmed suspicion waits
    /// longer.
    Confirmations,
    /// Missing nacks and refutations slow an unhealthy member down (Lifeguard).
    LocalHealth,
    /// Tries a TCP connection as well. These are the defaults.
    Stream,
}

const STEPS: [Protection; 5] = [
    Protection::Helpers,
    Protection::Suspicion,
    Protection::Confirmations,
    Protection::LocalHealth,
    Protection::Stream,
];

impl Protection {
    fn label(self) -> &'static str {
        match self {
            Protection::Helpers => "only helpers",
            Protection::Suspicion => "+ suspicion",
            Protection::Confirmations => "+ confirmations",
            Protection::LocalHealth => "+ local health",
            Protection::Stream => "+ TCP (defaults)",
        }
    }

    fn config(self, helpers: usize) -> Config {
        let mut config = Config { indirect_probes: helpers, ..lan_with_random_probes() };
        if self < Protection::Stream {
            config.stream_probe = false;
        }
        if self < Protection::LocalHealth {
            config.local_health_max = 0;
        }
        if self < Protection::Confirmations {
            (config.accusers_required, config.witnesses) = (1, 0);
            (config.suspicion_confirmations, config.suspicion_beta) = (0, 1.0);
        }
        if self < Protection::Suspicion {
            (config.pause_tolerated, config.suspicion_alpha) = (Duration::ZERO, 0.1);
        }
        config
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Trial {
    step: Protection,
    helpers: usize,
    loss: f64,
}

/// The result of one cluster.
#[derive(Clone, Debug)]
struct AlarmCounts {
    /// Failed probes of live members.
    own_suspicions: u64,
    /// Failure verdicts about live members, counted at each member.
    deaths: u64,
    /// Member-periods that were observed.
    periods: f64,
    /// Seconds from a silent death to the first verdict, and until all members know it.
    first: Vec<f64>,
    all: Vec<f64>,
}

pub(super) fn run(work: &Work<'_>) -> Table {
    let mut table = Table {
        title: "False alarms and detection time, by helpers, loss and protections".to_owned(),
        notes: notes(),
        ..Table::default()
    };
    rounds(work, &mut table);
    let cells = cells(work.quick);
    let found = work.map("clusters", &cells, |cell| simulate(cell, work.seed, work.quick));
    let found: Vec<(Trial, AlarmCounts)> =
        cells.iter().copied().zip(found).filter_map(|(cell, f)| Some((cell, f?))).collect();
    if found.len() < cells.len() {
        return table; // stopped
    }
    suspicion_rows(&found, &mut table);
    step_rows(&found, &mut table);
    delay_rows(&found, &mut table);
    table.charts = vec![by_helpers(&found), by_step(&found), delay_chart(&found)];
    table
}

fn notes() -> Vec<String> {
    vec![
        "A probe is a ping and its ack, and k helpers with four messages each. It fails with \
         probability (1-q^2)(1-q^4)^k, where q is the share of messages that arrive (Das et al. \
         2002). Their PM multiplies this by e/(e-1) for the periods until a detection."
            .to_owned(),
        "The rows named formula draw random numbers by the formula's own assumptions, so they \
         illustrate it and are not checked."
            .to_owned(),
        format!(
            "Core: {NODES} members, LAN profile, unmodified. While false alarms are counted, no \
             member dies; then members fall silent one by one. The core repeats an unanswered \
             ping: {} per period, or {} if it knows the round-trip time: (1-q^2)^2(1-q^4)^k at \
             most. Repeats help more than helpers against loss; helpers find a way around a broken \
             link, which repeats cannot.",
            PINGS.0, PINGS.1
        ),
        format!(
            "The core differs from the paper's formula because of these repeats. Our target is the \
             formula for {PINGS_REQUIRED} pings, plus four standard deviations. A row is neither \
             compared nor checked if the formula for one or two pings, respectively, expects fewer \
             than {FAILURES_MIN} failed probes."
        ),
        "A false death is a verdict about a live member; it counts at each member that has it. \
         Protections are added one after another; `only helpers` still waits a sixth of a \
         period, the minimum of the settings."
            .to_owned(),
        "With three helpers, this much loss causes no false death even without the other \
         protections. So these runs show what each protection costs in time, but not what it \
         prevents, and their rows are not checked."
            .to_owned(),
        "TCP connections lose nothing here, because TCP repeats lost packets. With them, only a \
         member that cannot be reached at all is suspected."
            .to_owned(),
    ]
}

fn losses(quick: bool) -> &'static [f64] {
    if quick { &[0.1, 0.3] } else { &[0.01, 0.1, 0.3] }
}

fn helpers(quick: bool) -> Vec<usize> {
    if quick { vec![0, 3] } else { (0..=HELPERS_MAX).collect() }
}

fn cells(quick: bool) -> Vec<Trial> {
    let mut cells = Vec::new();
    for step in STEPS {
        for &loss in losses(quick) {
            cells.extend(helpers(quick).into_iter().map(|helpers| Trial { step, helpers, loss }));
        }
    }
    cells
}

/// The probability that a probe of a live member fails with this many pings.
fn fails(pings: i32, helpers: usize, loss: f64) -> f64 {
    let q = 1.0 - loss;
    (1.0 - q.powi(2)).powi(pings) * (1.0 - q.powi(4)).powi(helpers as i32)
}

// The bare round.

fn rounds(work: &Work<'_>, table: &mut Table) {
    let runs: u64 = if work.quick { 100_000 } else { 2_000_000 };
    let mut items = Vec::new();
    for &loss in losses(work.quick) {
        items.extend(helpers(work.quick).into_iter().map(|k| (k, loss)));
    }
    let found = work.map("probe rounds", &items, |&(k, loss)| {
        let mut rng = Rng::from_u64(work.seed ^ (k as u64) << 32 ^ (loss * 100.0) as u64);
        let failed = (0..runs).filter(|_| round_fails(k, loss, &mut rng)).count();
        failed as f64 / runs as f64
    });
    for (&(k, loss), share) in items.iter().zip(found) {
        let Some(share) = share else { continue };
        let exact = fails(1, k, loss);
        let se = (exact / runs as f64).sqrt();
        let what = format!("formula, {}, k={k}: failed probes per 1,000", percent(loss));
        table
            .rows
            .push(Row::new(what, 1000.0 * share, 1000.0 * se).beside(1000.0 * exact, FORMULA));
    }
}

fn round_fails(helpers: usize, loss: f64, rng: &mut Rng) -> bool {
    let mut arrive = |messages: usize| (0..messages).all(|_| !rng.chance(loss));
    !arrive(2) && (0..helpers).all(|_| !arrive(4))
}

fn percent(loss: f64) -> String {
    format!("{:.0} % loss", loss * 100.0)
}

// The core.

fn simulate(cell: &Trial, seed: u64, quick: bool) -> AlarmCounts {
    let (alive_for, deaths) = if quick { (40, 1) } else { (240, 8) };
    let unwatched = WorldConfig { checks: false, ..WorldConfig::default() };
    let config = cell.step.config(cell.helpers);
    let mut world = World::converged(seed, unwatched, NODES, &config);
    // Timeouts depend on measured round trips, so every member first probes every other.
    world.run_for(config.probe_period * NODES as u32);
    world.net.conditions.loss = cell.loss;
    let suspected =
        |world: &World| -> u64 { (0..NODES).map(|h| world.node(h).stats().probes_failed).sum() };
    let declared = |world: &World| world.seen().counts.of(MemberChange::Failed);
    let before = (suspected(&world), declared(&world));
    world.run_for(Duration::from_secs(alive_for));
    let mut found = AlarmCounts {
        own_suspicions: suspected(&world) - before.0,
        deaths: declared(&world) - before.1,
        periods: NODES as f64 * alive_for as f64,
        first: Vec::new(),
        all: Vec::new(),
    };
    let mut rng = Rng::from_u64(seed);
    for victim in NODES - deaths..NODES {
        world.run_for(Duration::from_secs(4) + Duration::from_secs(1).mul_f64(rng.unit()));
        die_silently(&mut world, victim, &mut found);
    }
    found
}

fn die_silently(world: &mut World, victim: usize, found: &mut AlarmCounts) {
    let died = world.now();
    world.crash(victim);
    world.split_off([victim]);
    let since = |at: Time| at.since(died).as_secs_f64();
    let step = Duration::from_millis(20);
    world.run_while(FOUND_WITHIN, step, |w| w.up().all(|h| !considers_failed(w, h, victim)));
    found.first.push(since(world.now()));
    world.run_while(FOUND_WITHIN, step, |w| w.up().any(|h| !considers_failed(w, h, victim)));
    found.all.push(since(world.now()));
}

fn considers_failed(world: &World, host: usize, victim: usize) -> bool {
    let member = world.view(host).member_by_id(world.id(victim));
    member.is_none_or(|m| !m.status.is_live())
}

// Rows.

fn of(
    found: &[(Trial, AlarmCounts)],
    step: Protection,
) -> impl Iterator<Item = &(Trial, AlarmCounts)> {
    found.iter().filter(move |(cell, _)| cell.step == step)
}

/// The core with only helpers, compared with the formula for one ping and for repeated pings.
fn suspicion_rows(found: &[(Trial, AlarmCounts)], table: &mut Table) {
    for (cell, counts) in of(found, Protection::Helpers) {
        let expected = |pings| counts.periods * fails(pings, cell.helpers, cell.loss);
        let per_thousand = |failures: f64| 1000.0 * failures / counts.periods;

        let what = format!(
            "core, only helpers, {}, k={}: failed probes per 1,000",
            percent(cell.loss),
            cell.helpers
        );
        let se = per_thousand((counts.own_suspicions.max(1) as f64).sqrt());
        let mut row = Row::new(what, counts.suspicions_per_thousand(), se);

        row = if expected(1) >= FAILURES_MIN {
            row.compared_with(per_thousand(expected(1)), FORMULA)
        } else {
            row.beside(per_thousand(expected(1)), FORMULA)
        };

        if expected(PINGS.0) >= FAILURES_MIN {
            let usual = expected(PINGS_REQUIRED);
            let most = per_thousand(usual + 4.0 * usual.max(1.0).sqrt());
            row = row.checked(Tolerance::AtMost(most), Origin::OwnTarget);
        }
        table.rows.push(row);
    }
}

/// The effect of each protection with the default number of helpers.
fn step_rows(found: &[(Trial, AlarmCounts)], table: &mut Table) {
    let standard = Config::lan().indirect_probes;
    for (cell, f) in found.iter().filter(|(cell, _)| cell.helpers == standard) {
        let what = |what: &str| {
            format!("core, {}, {}, k={standard}: {what}", cell.step.label(), percent(cell.loss))
        };
        let se = 1000.0 * (f.deaths as f64).sqrt() / f.periods;
        let deaths = 1000.0 * f.deaths as f64 / f.periods;
        table.rows.push(Row::new(what("false deaths per 1,000 member-periods"), deaths, se));
        table.rows.push(delay(what("silent death to the first verdict, s"), &f.first));
    }
}

/// Helpers do not delay a verdict, because a dead member answers none of them.
fn delay_rows(found: &[(Trial, AlarmCounts)], table: &mut Table) {
    for (cell, f) in of(found, Protection::Stream) {
        let what = |what: &str| {
            format!("core, defaults, {}, k={}: {what}", percent(cell.loss), cell.helpers)
        };
        // The formula, the probe's own period, and the longest suspicion with two accusers; loss
        // adds a tick or two for an accusation.
        let config = lan_with_random_probes();
        let bound = super::swim_detection::LAW
            + 1.0
            + config.pause_tolerated.as_secs_f64() * (1.0 + 4.0 * cell.loss);
        let target = |row: Row, most| row.checked(Tolerance::AtMost(most), Origin::OwnTarget);
        let deaths = 1000.0 * f.deaths as f64 / f.periods;

        table.rows.extend([
            target(delay(what("first verdict, s"), &f.first), bound),
            target(delay(what("all members know it, s"), &f.all), bound + (NODES as f64).ln()),
            target(Row::new(what("false deaths per 1,000 member-periods"), deaths, 0.0), 0.0),
        ]);
    }
}

fn delay(what: String, seconds: &[f64]) -> Row {
    let se = deviation(seconds) / (seconds.len() as f64).sqrt();
    Row::new(what, mean(seconds), se)
}

impl AlarmCounts {
    fn suspicions_per_thousand(&self) -> f64 {
        1000.0 * self.own_suspicions as f64 / self.periods
    }
}

// Charts.

/// Stands for zero on a logarithmic axis, per thousand.
const NOTHING: f64 = 0.01;

fn by_helpers(found: &[(Trial, AlarmCounts)]) -> Chart {
    let mut series = Vec::new();
    for loss in [0.1, 0.3] {
        let formula = |pings| {
            let point = |k| (k as f64, (1000.0 * fails(pings, k, loss)).max(NOTHING));
            (0..=HELPERS_MAX).map(point).collect()
        };
        let label = |what: &str| format!("{what}, {}", percent(loss));
        series.push(Series::new(label("SWIM's formula, one ping"), Style::Dashed, formula(1)));
        series.push(Series::new(label("our formula, two pings"), Style::Line, formula(PINGS.0)));
        series.push(Series::new(label("our formula, five pings"), Style::Line, formula(PINGS.1)));
        let cells = of(found, Protection::Helpers).filter(|(cell, _)| cell.loss == loss);
        let core = cells.map(|(c, f)| (c.helpers as f64, f.suspicions_per_thousand().max(NOTHING)));
        series.push(Series::new(label("core"), Style::Points, core.collect()));
    }
    Chart {
        name: "false-alarms-helpers".to_owned(),
        title: "Failed probes of a live member (0 is shown as 0.01)".to_owned(),
        x: Axis::linear("number of helpers k"),
        y: Axis::logarithmic("failed probes per 1,000"),
        series,
    }
}

fn by_step(found: &[(Trial, AlarmCounts)]) -> Chart {
    let standard = Config::lan().indirect_probes;
    let series = [0.01, 0.1, 0.3].into_iter().map(|loss| {
        let cells = found.iter().filter(|(c, _)| c.helpers == standard && c.loss == loss);
        let points = cells.map(|(cell, f)| {
            let deaths = 1000.0 * f.deaths as f64 / f.periods;
            (cell.step as usize as f64, deaths.max(NOTHING))
        });
        Series::new(percent(loss), Style::Line, points.collect())
    });
    Chart {
        name: "false-alarms-protections".to_owned(),
        title: "False deaths with 3 helpers (0 is shown as 0.01)".to_owned(),
        x: Axis::linear("0 helpers, 1 suspicion, 2 confirmations, 3 local health, 4 stream"),
        y: Axis::logarithmic("false deaths per 1,000 member-periods"),
        series: series.filter(|s| !s.points.is_empty()).collect(),
    }
}

fn delay_chart(found: &[(Trial, AlarmCounts)]) -> Chart {
    let mut series = Vec::new();
    for step in [Protection::Helpers, Protection::Suspicion, Protection::Stream] {
        for loss in [0.1, 0.3] {
            let cells = of(found, step).filter(|(cell, _)| cell.loss == loss);
            let points = cells.map(|(c, f)| (c.helpers as f64, mean(&f.first))).collect();
            let label = format!("{}, {}", step.label(), percent(loss));
            series.push(Series::new(label, Style::Line, points));
        }
    }
    Chart {
        name: "false-alarms-delay".to_owned(),
        title: "First verdict about a member that fell silent".to_owned(),
        x: Axis::linear("number of helpers k"),
        y: Axis::linear("seconds after the death"),
        series,
    }
}
