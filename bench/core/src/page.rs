//! The results page: a table and an explanation of the figures.

use std::fmt::Write as _;

use crate::measure::{Row, Sample};

const HEAD: &str = "\
# The core compared with foca

Written by `make bench-core` ([how](../../bench/README.md)). Tidings and foca 2.0.0 run in the same
process, on one core. Do not edit this page by hand. The ratio is the comparison.

The column *bar* is an absolute goal, stricter than matching foca. Missing one costs only CPU time or memory, and
that matters when thousands of members change at once: a row of 100 ns is 0.1 s per million updates. An idle node
answers one ping per second.

- Times are CPU time of one thread: the median of nine runs, with minimum and maximum in brackets. The machine
  was shared, so a row can vary by a factor of two between runs; use foca's value from the same run as a
  baseline. Instruction counts are not affected.
- *Update* rows show the time that `Node::handle` takes for a whole datagram, divided by the number of updates
  in it. This includes the packet checksum, the sender lookup, all timers and the next deadline. A Tidings
  update has 65 bytes (name, address, boot number and checksum), and a datagram holds 21. foca gets its best
  case: a copyable identity of 8 bytes (9 on the wire), 100 updates per packet, and no checksum.
- *Fresh*: a thousand random members get a higher incarnation, two seconds after the previous batch. foca
  starts with an empty backlog, which is its best case.
- *One packet*: one round of gossip, from choosing the peer to the finished packet. The packet holds about 60
  refutations, which change only the incarnation. For foca, it is one packet from its `gossip` method.
- *Join*: runs in virtual time with 1 ms of one-way latency, no loss and default LAN settings. Datagram and
  stream bytes are counted until every node knows every other (for foca, for 60 s). *Encoded records* are
  these bytes divided by the library's record size.
- *Heap*: the memory freed by dropping the nodes after the run, divided by the number of (node, member) pairs.
  Nodes in one process share their members' facts.
- *Instructions*: counted by valgrind. The count of a shorter run is subtracted to exclude the setup.

| | ours | foca | ratio | bar | |
|---|---:|---:|---:|---|---|
";

pub fn page(rows: &[Row]) -> String {
    let mut page = HEAD.to_owned();
    for row in rows {
        let peer = row.peer.as_ref().map_or(String::new(), |peer| shown(peer, row.unit));
        let ratio = row.ratio().map_or(String::new(), |ratio| format!("{ratio:.4}"));
        let bar = row.most.map_or(String::new(), |most| format!("≤ {}", number(most, row.unit)));
        let met = match row.passes() {
            Some(true) => "met",
            Some(false) => "**missed**",
            None => "",
        };
        let (name, ours) = (&row.name, shown(&row.ours, row.unit));
        // Writing to a string does not fail.
        let _ = writeln!(page, "| {name} | {ours} | {peer} | {ratio} | {bar} | {met} |");
    }
    page
}

fn shown(sample: &Sample, unit: &str) -> String {
    let [least, median, most] =
        [sample.least(), sample.median(), sample.most()].map(|n| number(n, unit));
    if least == most { median } else { format!("{median} ({least}–{most})") }
}

/// Formats a value with three digits and a suitable unit.
fn number(n: f64, unit: &str) -> String {
    if n.is_infinite() {
        return "never".to_owned();
    }
    let steps = [(1e9, "s"), (1e6, "ms"), (1e3, "µs")];
    let step = steps.into_iter().find(|&(by, _)| unit == "ns" && n >= by);
    let (by, unit) = step.unwrap_or((1.0, unit));
    let n = n / by;
    let digits = match n {
        n if n >= 100.0 || n.fract() == 0.0 => 0,
        n if n >= 10.0 => 1,
        _ => 2,
    };
    format!("{n:.digits$} {unit}")
}
