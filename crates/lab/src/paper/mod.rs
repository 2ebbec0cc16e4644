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

use crate::report::number;
use crate::report::table::Table;

/// An experiment on the subject of a paper, with the name for `tidings sim paper NAME`.
pub struct Paper {
    pub name: &'static str,
    /// Its content in one line.
    pub about: &'static str,
    /// The publications that the experiment is based on. Not every expected value is from them.
    pub source: &'static str,
    /// Whether the experiment runs the protocol's code or a model.
    pub what_runs: &'static str,
    /// The main result. `{NAME}` stands for the value of a row, and `{%NAME}` for its percentage.
    finding: &'static str,
    pub run: fn(&Work<'_>) -> Table,
}

impl Paper {
    /// The main result of a run, in sentences. `None` if the run lacks a row that they quote, as a
    /// stopped one may.
    pub fn finding(&self, found: &Table) -> Option<String> {
        let value = |name: &str| found.rows.iter().find(|row| row.what == name).map(|row| row.ours);

        let mut parts = self.finding.split('{');
        let mut text = parts.next()?.to_owned();
        for part in parts {
            let (name, rest) = part.split_once('}').expect("each brace is closed");
            text.push_str(&match name.strip_prefix('%') {
                Some(name) => number::percent(value(name)?),
                None => number::brief(value(name)?),
            });
            text.push_str(rest);
        }
        Some(text)
    }
}

/// The profile `lan`, except that nodes choose whom to probe as they do in the papers.
fn lan_with_random_probes() -> Config {
    Config { probe_order: ProbeOrder::Random, ..Config::lan() }
}

/// All papers in the order of the list.
pub const PAPERS: &[Paper] = &[
    Paper {
        name: "demers",
        about: "rumor mongering: nodes missed, traffic and delay (tables 1 to 3 and other variants)",
        source: DEMERS,
        what_runs: "A model of the paper's rumor mongering, and not the protocol's code.",
        finding: "Each of 1,000 nodes pushed an update until k of its contacts knew it already. \
                  With k = 1, the update missed \
                  {%table 1: push, feedback, counter, k 1: residue s} of the nodes, and cost \
                  {table 1: push, feedback, counter, k 1: traffic m, updates per node} messages \
                  per node. With k = 5, it missed \
                  {%table 1: push, feedback, counter, k 5: residue s}, and cost \
                  {table 1: push, feedback, counter, k 5: traffic m, updates per node}.",
        run: demers::run,
    },
    Paper {
        name: "endgame",
        about: "anti-entropy: nodes without an update after each cycle, starting with 10 %",
        source: DEMERS,
        what_runs: "A model of the paper's anti-entropy, and not the protocol's code.",
        finding: "A tenth of a million nodes lacked an update. After two cycles of anti-entropy, \
                  about {push, 10 % of 10^6: nodes left after cycle 2} still lacked it with push, \
                  {pull, 10 % of 10^6: nodes left after cycle 2} with pull, and \
                  {push-pull, 10 % of 10^6: nodes left after cycle 2} with push-pull.",
        run: endgame::run,
    },
    Paper {
        name: "announced",
        about: "updates that are announced before they are sent: copies, nodes missed and delay",
        source: DEMERS,
        what_runs: "A model of rumor mongering, and not the protocol's code. It assumes that a \
                    node requests an announced update only once.",
        finding: "Among 1,000 nodes, an update that was sent at once cost \
                  {1000 nodes, sent at once: copies of the update per node} copies per node, and \
                  reached the last node after \
                  {1000 nodes, sent at once: cycles until the last node has it} cycles. One that \
                  was announced first cost {1000 nodes, announced: copies of the update per node} \
                  copies per node, and took \
                  {1000 nodes, announced: cycles until the last node has it} cycles.",
        run: announced::run,
    },
    Paper {
        name: "rounds",
        about: "rounds until all nodes know an update, by mode, fanout, loss and cluster size",
        source: "the model of Frieze, Grimmett 1985 and Pittel 1987",
        what_runs: "A model of gossip in rounds, and not the protocol's code.",
        finding: "Push to one peer in each round reached 1,000 nodes in \
                  {1000 nodes, push, fanout 1, loss 0 %: rounds, mean} rounds on average, and a \
                  million in {1000000 nodes, push, fanout 1, loss 0 %: rounds, mean}. With three \
                  peers, it took {1000 nodes, push, fanout 3, loss 0 %: rounds, mean} and \
                  {1000000 nodes, push, fanout 3, loss 0 %: rounds, mean} rounds.",
        run: rounds::run,
    },
    Paper {
        name: "median-counter",
        about: "messages per node if nodes decide by themselves when to stop",
        source: "Karp, Schindelhauer, Shenker, Vöcking 2000",
        what_runs: "A model of the paper's rule with fixed counters, and not the protocol's code.",
        finding: "With the counters (2, 2), an update cost \
                  {(2, 2), 1000 nodes: messages per node} messages per node among 1,000 nodes, \
                  and {(2, 2), 10000 nodes: messages per node} among 10,000. With the counters \
                  (1, 2), it cost {(1, 2), 10000 nodes: messages per node}, and reached all \
                  10,000 nodes in {%(1, 2), 10000 nodes: share of runs that reach all} of the \
                  runs.",
        run: median_counter::run,
    },
    Paper {
        name: "swim-load",
        about: "datagrams per member and period in an idle cluster",
        source: SWIM,
        what_runs: PROTOCOL_CODE,
        finding: "In each probe period, an idle member sent and received \
                  {n=10: datagrams sent + received per member and period} datagrams in a cluster \
                  of 10, and {n=1000: datagrams sent + received per member and period} in a \
                  cluster of 1,000.",
        run: swim_load::run,
    },
    Paper {
        name: "swim-detection",
        about: "periods until a dead member is detected",
        source: SWIM,
        what_runs: "For Tidings, the protocol's code on a virtual network. For the paper's \
                    formula, a model of the order of probes.",
        finding: "Among 16 members of Tidings, all knew of a killed process after \
                  {core, n=16, kill: all members know, mean} probe periods on average, and of a \
                  silent host after {core, n=16, silence: all members know, mean}. Among 128 \
                  members, they took {core, n=128, kill: all members know, mean} and \
                  {core, n=128, silence: all members know, mean} periods.",
        run: swim_detection::run,
    },
    Paper {
        name: "false-alarms",
        about: "false alarms and detection time, by helpers, loss and protections",
        source: SWIM,
        what_runs: "For Tidings, the protocol's code on a virtual network. For the paper's \
                    formula, a model of single probes.",
        finding: "At 30 % packet loss, \
                  {core, only helpers, 30 % loss, k=0: failed probes per 1,000} of 1,000 probes \
                  of a live member failed in Tidings without helpers, and \
                  {core, only helpers, 30 % loss, k=3: failed probes per 1,000} with three \
                  helpers. With the defaults and this loss, all members knew of a silent host \
                  after {core, defaults, 30 % loss, k=3: all members know it, s} s.",
        run: false_alarms::run,
    },
    Paper {
        name: "swim-figure4",
        about: "group size after 17 joins under 10 % loss",
        source: SWIM,
        what_runs: "For the prototype of 2002, a model. For Tidings, the protocol's code on a \
                    virtual network.",
        finding: "After 17 processes had joined under 10 % packet loss, a member of the paper's \
                  prototype listed {Infection: members listed} members on average without \
                  suspicion, and {Infection + suspicion: members listed} with it.",
        run: swim_figure4::run,
    },
    Paper {
        name: "lifeguard",
        about: "false positives, messages and detection time while members are blocked",
        source: "Dadgar, Phillips, Currey 2017",
        what_runs: "For SWIM and Lifeguard, a model of memberlist. For Tidings, the protocol's \
                    code on a virtual network.",
        finding: "While members were blocked, SWIM falsely declared a member failed about \
                  {model, SWIM: FP events} times. Lifeguard reduced that to \
                  {model, Lifeguard alpha=5: FP, % of SWIM} % of it. Tidings did so \
                  {ours, LAN profile: FP events} times, but its figure is not comparable, because \
                  its timers stop while it is blocked.",
        run: lifeguard::run,
    },
    Paper {
        name: "phi",
        about: "phi accrual failure detector: error rate of a threshold, with and without loss",
        source: "Hayashibara et al. 2004; Akka; Cassandra",
        what_runs: "The protocol's code for phi alone, on a model of heartbeats that are late or \
                    lost. No cluster runs.",
        finding: "At 5 % packet loss, the original form of phi at the threshold 8 was wrong about \
                  {loss 5 %, normal at 8: mistakes per million} times in a million heartbeats, \
                  where its definition promises 0.01. The loss-aware form of Tidings at the \
                  threshold 2 was wrong {loss 5 %, loss-aware: mistakes at 2 / 10^-2} times as \
                  often as promised.",
        run: phi::run,
    },
    Paper {
        name: "scuttlebutt",
        about: "scuttlebutt under overload, and its flow control",
        source: "van Renesse, Dumitriu, Gough, Thomas, LADIS 2008",
        what_runs: "A model of the paper's protocol, and not the protocol's code.",
        finding: "In a group that can carry 200 updates per second, the stalest entry was \
                  {scuttle-depth, 64 updates/s: longest staleness, s} s behind at 64 updates per \
                  second, and {scuttle-depth, 256 updates/s: longest staleness, s} s at 256. Flow \
                  control admitted {AIMD, 256 updates/s offered: admitted rate, updates/s} of \
                  these 256, and the stalest entry was then \
                  {AIMD: mean over time of the longest staleness, s, worst run} s behind.",
        run: scuttlebutt::run,
    },
    Paper {
        name: "broadcast",
        about: "the broadcast tree: copies, bytes and time of an update, with loss and failures",
        source: "El-Ansary et al. 2003; Gossip Glomers",
        what_runs: PROTOCOL_CODE,
        finding: "Among 100 nodes, the tree sent each member \
                  {100 nodes: copies per update and member} copies of an update, and 99 of 100 \
                  updates reached all members within {100 nodes: p99 of the time, ms} ms. At 5 % \
                  packet loss, it sent {100 nodes, 5 % loss: copies per update and member} \
                  copies, and took {100 nodes, 5 % loss: p99 of the time, ms} ms.",
        run: broadcast::run,
    },
];

const PROTOCOL_CODE: &str = "The protocol's code, on a virtual network.";
const DEMERS: &str = "Demers et al. 1987, CSL-89-1";
const SWIM: &str = "Das, Gupta, Motivala 2002";

pub fn find(name: &str) -> Option<&'static Paper> {
    PAPERS.iter().find(|p| p.name == name)
}
