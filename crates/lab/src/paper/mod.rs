//! Experiments from papers. Each row says whether its expected value is a paper's or our own.

pub mod announced;
mod broadcast;
pub mod demers;
pub mod endgame;
mod false_alarms;
pub mod lifeguard;
pub mod median_counter;
pub mod phi;
pub mod rounds;
pub mod scuttlebutt;
pub mod swim_detection;
pub mod swim_figure4;
pub mod swim_load;

use tidings_proto::Config;
use tidings_proto::config::ProbeOrder;
use tidings_sim::work::Work;

use crate::report::table::Table;

/// An experiment on the subject of a paper, with the name for `tidings sim paper NAME`.
pub struct Paper {
    pub name: &'static str,
    /// Its content in one line.
    pub about: &'static str,
    /// The publications that the experiment is based on. Not every expected value is from them.
    pub source: &'static str,
    pub run: fn(&Work<'_>) -> Table,
}

/// The profile `lan`, except that nodes choose whom to probe as they do in the papers.
fn lan_with_random_probes() -> Config {
    Config { probe_order: ProbeOrder::Random, ..Config::lan() }
}

/// All papers in the order of the list.
pub const PAPERS: &[Paper] = &[
    Paper {
        name: "demers",
        about: "rumor mongering: sites missed, traffic and delay (tables 1 to 3 and other variants)",
        source: DEMERS,
        run: demers::run,
    },
    Paper {
        name: "endgame",
        about: "anti-entropy: sites without an update after each cycle, starting with 10 %",
        source: DEMERS,
        run: endgame::run,
    },
    Paper {
        name: "announced",
        about: "updates that are announced before they are sent: copies, sites missed and delay",
        source: DEMERS,
        run: announced::run,
    },
    Paper {
        name: "rounds",
        about: "rounds until all nodes know an update, by mode, fanout, loss and cluster size",
        source: "the model of Frieze, Grimmett 1985 and Pittel 1987",
        run: rounds::run,
    },
    Paper {
        name: "median-counter",
        about: "messages per node if sites decide by themselves when to stop",
        source: "Karp, Schindelhauer, Shenker, Vöcking 2000",
        run: median_counter::run,
    },
    Paper {
        name: "swim-load",
        about: "datagrams per member and period in an idle cluster",
        source: SWIM,
        run: swim_load::run,
    },
    Paper {
        name: "swim-detection",
        about: "periods until a dead member is detected",
        source: SWIM,
        run: swim_detection::run,
    },
    Paper {
        name: "false-alarms",
        about: "false alarms and detection time, by helpers, loss and protections",
        source: SWIM,
        run: false_alarms::run,
    },
    Paper {
        name: "swim-figure4",
        about: "group size after 17 joins under 10 % loss",
        source: SWIM,
        run: swim_figure4::run,
    },
    Paper {
        name: "lifeguard",
        about: "false positives, messages and detection time while members are blocked",
        source: "Dadgar, Phillips, Currey 2017",
        run: lifeguard::run,
    },
    Paper {
        name: "phi",
        about: "phi accrual failure detector: error rate of a threshold, with and without loss",
        source: "Hayashibara et al. 2004; Akka; Cassandra",
        run: phi::run,
    },
    Paper {
        name: "scuttlebutt",
        about: "scuttlebutt under overload, and its flow control",
        source: "van Renesse, Dumitriu, Gough, Thomas, LADIS 2008",
        run: scuttlebutt::run,
    },
    Paper {
        name: "broadcast",
        about: "the broadcast tree: copies, bytes and time of an update, with loss and failures",
        source: "El-Ansary et al. 2003; Gossip Glomers",
        run: broadcast::run,
    },
];

const DEMERS: &str = "Demers et al. 1987, CSL-89-1";
const SWIM: &str = "Das, Gupta, Motivala 2002";

pub fn find(name: &str) -> Option<&'static Paper> {
    PAPERS.iter().find(|p| p.name == name)
}
