//! Question 9: a partition with writes on both sides, and the state afterwards.

use tidings_proto::Config;
use tidings_proto::io::MemberChange;
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use super::cluster::{idle_cluster, secs, total, until};
use super::{Question, exactly, row, table};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 9, run };

const NODES: usize = 40;
const SIDE: usize = 20;
const KEYS: usize = 30;
const SPLIT_SECONDS: u64 = 60;

fn run(work: &Work<'_>) -> Table {
    let mut world = split_and_write(work.seed, &Config::lan());
    let lost = world.view(0).counts().1;
    world.net.heal();
    let views = until(&mut world, secs(60), |w| w.all_see_alive(NODES));
    let equal = until(&mut world, secs(60), |w| w.check_quiet().is_ok());
    let key = |side: &str, i: usize| format!("{side} {i}");
    let kept = |w: &World, side: &str| {
        let here = |host: usize| (0..KEYS).filter(|&i| w.get(host, key(side, i)).is_some()).count();
        w.up().map(here).min().unwrap_or(0)
    };
    let (left, right) = (kept(&world, "left"), kept(&world, "right"));
    let reported = world.up().filter(|&h| world.node(h).stats().conflicts_discarded > 0).count();
    let joins = world.seen().counts.of(MemberChange::Join) as f64;
    let alone = Config { recontacts: 0, seed_every: 10_000, ..Config::lan() };
    let mut abandoned = split_and_write(work.seed, &alone);
    abandoned.net.heal();
    let never = until(&mut abandoned, secs(120), |w| w.all_see_alive(NODES));
    let rows = vec![
        row(
            "members declared failed after a partition of 60 s, 20 and 20 members",
            lost as f64,
            exactly(SIDE as f64),
        ),
        row(
            "seconds after the partition until all members know all",
            views,
            Tolerance::AtMost(5.0),
        ),
        row("further seconds until all data is in sync", equal, Tolerance::AtMost(5.0)),
        row("keys of one side that every member has, of 30", left as f64, exactly(KEYS as f64)),
        row(
            "keys of the other side that every member has, of 30",
            right as f64,
            exactly(KEYS as f64),
        ),
        row("different values of the key that both sides wrote", values(&world), exactly(1.0)),
        row("members that counted the discarded write", reported as f64, Tolerance::AtLeast(1.0)),
        row("returned members, as counted by all others", joins, Tolerance::AtLeast(800.0)),
        row("without recontact: in sync within 120 s (1: yes)", healed(never), exactly(0.0)),
        row("without recontact: messages to failed members", contacts(&abandoned), exactly(0.0)),
    ];
    table(
        "A partition of 60 s with writes on both sides",
        &[
            "The core with 40 members on a LAN. Each side writes 30 keys of its own, and both write \
             one more. By default the last write wins, and the member that discards the other one \
             counts it. Without recontact (recontacts = 0, no seeds), the two sides never \
             communicate again.",
        ],
        rows,
    )
}

fn split_and_write(seed: u64, config: &Config) -> World {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, config);
    world.split_off(0..SIDE);
    world.run_for(secs(SPLIT_SECONDS / 2));
    for i in 0..KEYS {
        world.set(i % SIDE, format!("left {i}"), "v");
        world.set(SIDE + i % SIDE, format!("right {i}"), "v");
    }
    world.set(0, "both", "left");
    world.set(NODES - 1, "both", "right");
    world.run_for(secs(SPLIT_SECONDS / 2));
    world
}

fn values(world: &World) -> f64 {
    let values: std::collections::BTreeSet<_> = world.up().map(|h| world.get(h, "both")).collect();
    values.len() as f64
}

fn healed(seconds: f64) -> f64 {
    f64::from(u8::from(seconds.is_finite()))
}

fn contacts(world: &World) -> f64 {
    total(world, |s| s.recontacts + s.seed_contacts)
}
