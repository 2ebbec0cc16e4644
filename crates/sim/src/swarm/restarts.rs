//! The workloads `restarts` and `overload`: a few nodes that leave, crash, start alone or together,
//! are cut off, copied, rolled back and started twice, while all of them write. Such faults take
//! several steps at the same node, so each seed has a favourite node that gets most of them.

use std::collections::BTreeMap;

use tidings_proto::base::rng::Rng;

use super::action::{Action, FIRST_ADDED_NODE};
use super::options::{
    Delay, Disks, HostOptions, LoweredLimits, NetworkOptions, Options, PermanentFault, Profile,
    Step,
};
use super::run::Run;
use super::{Workload, episodes};

/// The actions, each with its minimum weight and a random addition.
const KINDS: [(&str, u64, u64); 30] = [
    ("set", 3, 6),
    ("delete", 1, 4),
    ("burst", 0, 3),
    ("contest", 0, 2),
    ("count", 0, 3),
    ("keyspaces", 0, 3),
    ("ahead", 0, 1),
    ("stop", 0, 6),
    ("leave", 0, 2),
    ("crash", 0, 5),
    ("crash loop", 0, 1),
    ("start", 2, 5),
    ("start all", 1, 4),
    ("isolate", 1, 6),
    ("split", 0, 4),
    ("cut", 0, 2),
    ("block", 0, 2),
    ("heal", 2, 5),
    ("pause", 0, 2),
    ("newcomer", 0, 3),
    ("name", 0, 2),
    ("directory", 0, 2),
    ("backup", 0, 2),
    ("roll back", 0, 3),
    ("force leave", 0, 2),
    ("record", 0, 3),
    ("reuse", 0, 1),
    ("count starts", 0, 2),
    ("restore", 0, 3),
    ("revoke", 0, 2),
];

pub(super) fn draw(seed: u64) -> Options {
    let mut rng = Rng::fork(&Rng::from_u64(seed).bytes32(), "restarts options");
    let large = rng.chance(0.01);
    let nodes = if large { 36 + rng.index(30) } else { 2 + rng.index(5) };
    let mut settings = BTreeMap::from([("gc_interval".to_owned(), "2s".to_owned())]);
    if large {
        // The settings that allow garbage collection to ask this many members in one tick and to
        // take this many periods.
        settings.insert("probe_period".to_owned(), "100ms".to_owned());
        settings.insert("tick".to_owned(), "6s".to_owned());
    }
    if !large && rng.chance(0.2) {
        // Failed members are forgotten during the final checks.
        settings.insert("member_retention".to_owned(), "4m".to_owned());
    }
    let lasting = [
        (PermanentFault::DeadSeed, 0.15),
        (PermanentFault::OwnSeed, 0.03),
        (PermanentFault::Contest, 0.06),
        (PermanentFault::Dying, 0.06),
        (PermanentFault::Absent, 0.06),
    ];
    let weight = |rng: &mut Rng, (_, least, more): &(&str, u64, u64)| {
        least + if rng.chance(0.5) { 0 } else { rng.below(more + 1) }
    };
    let options = Options {
        workload: Workload::Restarts,
        seed,
        nodes,
        strangers: 0,
        liar: None,
        profile: if rng.chance(0.7) { Profile::Local } else { Profile::Lan },
        settings,
        disks: [Disks::None, Disks::None, Disks::All, Disks::All, Disks::Half][rng.index(5)],
        network: draw_network_options(&mut rng),
        world: HostOptions {
            unreachable: rng.chance(0.7),
            disk_latency_ms: 2,
            socket_buffer_bytes: 212_992,
        },
        mixed: false,
        older: false,
        calm_start: true,
        keys: 1 + rng.below(12),
        safety_ms: if large { 10_000 } else { 20_000 + rng.below(60_000) },
        weights: KINDS.iter().map(|kind| weight(&mut rng, kind)).collect(),
        clients: 0,
        limits: (!large && rng.chance(0.2)).then(|| LoweredLimits {
            keyspaces: 4 + rng.index(12),
            entries: 40 + rng.index(200),
            writers: 18 + rng.index(20),
        }),
        lasting: lasting
            .into_iter()
            .filter(|&(_, p)| !large && rng.chance(p))
            .map(|l| l.0)
            .collect(),
    };
    options.with_drawn_link()
}

/// The options of `overload`: the lowest rate limit for peers. Its bursts fill whole packets.
pub(super) fn draw_throttled(seed: u64) -> Options {
    let mut options = Options { workload: Workload::Overload, ..draw(seed) };
    options.settings.insert("peer_allowance".to_owned(), "1024".to_owned());
    options
}

fn draw_network_options(rng: &mut Rng) -> NetworkOptions {
    let latency = match rng.below(3) {
        0 => Delay::Constant(500),
        1 => Delay::Uniform(200, 800),
        _ => Delay::Exponential { floor: 300, mean: 1 + rng.below(10_000) },
    };
    NetworkOptions {
        latency,
        loss: if rng.chance(0.8) { 0.0 } else { rng.below(50) as f64 / 1000.0 },
        duplication: 0.0,
        corruption: 0.0,
        reordering: 0.0,
        reordered_by_us: 0,
        places: 1,
        between_places_us: 0,
        stream_bytes_per_second: 100_000_000,
        narrow_link: None,
    }
}

pub(super) fn draw_steps(run: &Run<'_>, rng: &mut Rng) -> Vec<Step> {
    let action = match run.options.draw_kind(&KINDS, rng).0 {
        "restore" => return episodes::restore(run, rng),
        "revoke" => return episodes::revoke(run, rng),
        kind => draw_action(kind, run, rng),
    };
    let period_ms = run.period().as_millis() as u64;
    let then_ms = match rng.below(100) {
        // Leave time for both processes to notice the conflict.
        _ if matches!(action, Action::Double { .. }) => period_ms * (8 + rng.below(8)),
        0..45 => rng.below(period_ms / 5),
        45..85 => rng.below(period_ms * 5),
        // long enough to declare a member failed and to collect tombstones
        _ => rng.below(period_ms * 40),
    };
    vec![Step { action, then_ms }]
}

fn draw_action(kind: &str, run: &Run<'_>, rng: &mut Rng) -> Action {
    let known = run.known();
    let any = |rng: &mut Rng| known[rng.index(known.len())];
    // The favourite node.
    let favourite = known[run.options.seed as usize % run.options.nodes];
    let host = if rng.chance(0.6) { favourite } else { any(rng) };
    let other = any(rng);
    let key = rng.below(run.options.keys);
    match kind {
        "set" => Action::Set { host: any(rng), key, times: 1 },
        "delete" => Action::Delete { host: any(rng), key },
        "burst" if run.options.workload == Workload::Overload => {
            Action::Burst { host, keys: 1500, bytes: 850 }
        }
        "burst" => {
            let (keys, bytes) = [(40, 20_000), (500, 100), (10, 100)][rng.index(3)];
            Action::Burst { host, keys, bytes }
        }
        "contest" => Action::Contest { key: 0, times: 1 + rng.below(20) },
        "count" => match 1 + rng.below(100) {
            1..=50 => Action::Count { host },
            draw => Action::Clash { key: draw % 10, first: draw as usize / 10 },
        },
        "keyspaces" => Action::Keyspaces { host, count: 1 + rng.below(10) },
        "ahead" => Action::Ahead { host, key, years: [1, 100, 10_000][rng.index(3)] },
        "stop" => Action::Stop { host },
        "leave" => Action::Leave { host },
        "crash" => Action::Crash { host },
        "crash loop" => {
            let times = 1 << rng.below(12);
            Action::CrashLoop { host, times, every_ms: 1 + rng.below(50) }
        }
        "start" if run.runs(host) => Action::StartAll,
        "start" => Action::Restart { host },
        "start all" => Action::StartAll,
        "isolate" if !run.runs(host) => Action::StartApart { host },
        "isolate" => Action::Split { side: vec![host] },
        "split" => Action::Split { side: known.into_iter().filter(|_| rng.chance(0.5)).collect() },
        "cut" if rng.chance(0.5) => Action::Cut { host, other },
        "cut" => Action::CutOneWay { host, other },
        "block" if rng.chance(0.5) => Action::BlockDatagrams { host, other },
        "block" => Action::BlockStreams { host, other },
        "pause" if run.is_stopped(host) => Action::Resume { host },
        "pause" => Action::Pause { host },
        "newcomer" if run.can_add_node() => {
            let period_ms = run.period().as_millis() as u64;
            let for_ms = Some(period_ms + rng.below(period_ms * 10));
            Action::Newcomer { new: run.next_added_node(), other, durable: false, for_ms }
        }
        "name" | "directory" if run.can_add_node() && host < FIRST_ADDED_NODE => {
            let (new, directory) = (run.next_added_node(), kind == "directory");
            Action::Double { host, other, new, directory }
        }
        "record" => Action::Record { host },
        "reuse" => Action::Reuse { host, key },
        "count starts" => {
            let small = run.options.nodes <= 3;
            let times = if small && rng.chance(0.02) { 1100 } else { 1 << rng.below(7) };
            Action::CountStarts { host, times, every_ms: 5 + rng.below(20_000 / times as u64) }
        }
        "backup" => Action::Backup { host },
        "roll back" => Action::RollBack { host },
        "force leave" => Action::ForceLeave { host: any(rng), other: host, prune: rng.chance(0.5) },
        _ => Action::Heal,
    }
}
