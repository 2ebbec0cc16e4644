//! Question 17: reading your own writes at the writer, with a token, and after its death.

use tidings_proto::Config;
use tidings_proto::base::clocks::Dot;
use tidings_proto::io::Reply;
use tidings_sim::network::{Conditions, Latency};
use tidings_sim::work::Work;
use tidings_sim::world::{World, WorldConfig};

use super::cluster::{idle_cluster, ms, secs, until};
use super::{Question, exactly, row, table};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 17, run };

const NODES: usize = 40;
const WRITER: usize = 5;

fn run(work: &Work<'_>) -> Table {
    let mut world = cluster(work.seed, false);
    let dot = write(&mut world);
    let (at_once, at_writer) = (lacking(&world, dot), usize::from(!world.view(WRITER).covers(dot)));
    let seconds = until(&mut world, secs(10), |w| lacking(w, dot) == 0);
    let died = after_death(work.seed, Death { cable: true, ..DEATH });
    let sent = after_death(work.seed, DEATH);
    let returned = after_death(work.seed, Death { cable: true, disk: true });
    let others = (NODES - 1) as f64;
    let rows = vec![
        row("stale members at the acknowledgement, of 40", at_once as f64, exactly(others)),
        row("stale reads at the writer", at_writer as f64, exactly(0.0)),
        row("seconds until every member has the write", seconds, Tolerance::AtMost(1.0)),
        row("writer is cut off and dies: other members with the write", died.others, exactly(0.0)),
        row(
            "the same, but it returns with its disk: other members with it",
            returned.others,
            exactly(others),
        ),
        row(
            "writer dies right after its answer: other members with it",
            sent.others,
            exactly(others),
        ),
        row("stale answers that a reader with the dot accepts", died.accepted, exactly(0.0)),
    ];
    table(
        "Reading your own writes",
        &["The core with 40 members and 5 to 20 ms one-way delay. The token of a write is its \
           dot. A member answers a session only if its version vector covers the dot; otherwise \
           it says that it lacks the write. After the writer's death, the others are read for 15 \
           s."],
        rows,
    )
}

fn cluster(seed: u64, durable: bool) -> World {
    let conditions = Conditions { latency: Latency::Uniform(ms(5), ms(20)), ..Conditions::lan() };
    let weather = WorldConfig { conditions, ..WorldConfig::default() };
    let config = Config { durable, ..Config::lan() };
    let mut world = idle_cluster(seed, weather, NODES, &config);
    for host in 0..NODES {
        world.set_join(host, &[(host + 1) % NODES]);
    }
    world
}

/// Writes at the writer and waits only for the acknowledgement.
fn write(world: &mut World) -> Dot {
    let command = world.set(WRITER, "profile", "mine");
    loop {
        if let Some(Ok(Reply::Written { dots, .. })) = world.reply_to(command) {
            return dots[0];
        }
        assert!(world.step(), "a write is answered");
    }
}

/// Running members that do not have the write.
fn lacking(world: &World, dot: Dot) -> usize {
    world.up().filter(|&h| !world.view(h).covers(dot)).count()
}

struct AfterDeath {
    others: f64,
    /// Members that claimed to have the write but had no value.
    accepted: f64,
}

/// How the writer dies right after its acknowledgement.
#[derive(Clone, Copy)]
struct Death {
    /// It is cut off first, so no packet leaves it.
    cable: bool,
    /// It has a disk, and restarts after 5 s.
    disk: bool,
}

const DEATH: Death = Death { cable: false, disk: false };

fn after_death(seed: u64, death: Death) -> AfterDeath {
    let mut world = cluster(seed, death.disk);
    if death.cable {
        world.split_off([WRITER]);
    }
    let dot = write(&mut world);
    world.crash(WRITER);
    world.net.heal();
    world.run_for(secs(5));
    if death.disk {
        world.restart(WRITER);
    }
    world.run_for(secs(10));
    let others =
        |has: &dyn Fn(usize) -> bool| world.up().filter(|&h| h != WRITER && has(h)).count();
    AfterDeath {
        others: others(&|h| world.get(h, "profile").is_some()) as f64,
        accepted: others(&|h| world.view(h).covers(dot) && world.get(h, "profile").is_none())
            as f64,
    }
}
