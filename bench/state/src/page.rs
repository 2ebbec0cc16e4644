//! The results page: a table and an explanation of the figures.

use std::fmt::Write as _;

use crate::measure::{Row, Sample};

const HEAD: &str = "\
# Replicated state compared with chitchat and merkle-search-tree

Written by `make bench-state` ([how](../../bench/README.md)). Tidings, chitchat 0.13.0 and merkle-search-tree
0.8.0 run in the same process. Do not edit this page by hand. The column *bar* is the target.

- Times are CPU time of one thread. The fastest run is compared, because other processes can only add time.
  The slowest run is in brackets.
- *Idle exchange*: two nodes have the same state, with 10 keys of 100 bytes per member. chitchat encodes and
  decodes SYN, SYN-ACK and ACK. Tidings sends a ping and an ack, with nothing piggybacked, between two complete
  cores. Its CPU time covers both cores, including timers and message delivery.
- *Taking in*: a new node receives all keys from another node. CPU time and bytes are totals for both nodes.
- *Differences*: each side has half of the differing keys. Only metadata is counted, not the entries. Trees and
  sketches are updated incrementally, so building them has a separate row. For merkle-search-tree, one side
  sends its page ranges and the other calls `diff`, as its documentation describes. The ranges that it then
  requests contain most of the keys.

| | ours | peer | ratio | bar | |
|---|---:|---:|---:|---|---|
";

pub fn page(rows: &[Row]) -> String {
    let mut page = HEAD.to_owned();
    for row in rows {
        let peer = row.peer.as_ref().map_or(String::new(), |peer| shown(peer, row.unit));
        let ratio = row.ratio().map_or(String::new(), |ratio| format!("{ratio:.4}"));
        let met = match row.passes() {
            Some(true) => "met",
            Some(false) => "**missed**",
            None => "",
        };
        let (name, ours) = (&row.name, shown(&row.ours, row.unit));
        // Writing to a string does not fail.
        let _ = writeln!(page, "| {name} | {ours} | {peer} | {ratio} | {} | {met} |", bar(row));
    }
    page
}

fn bar(row: &Row) -> String {
    match row.bar {
        crate::measure::Bar::Ratio(most) => format!("≤ {most}"),
        crate::measure::Bar::Limit(most) => format!("≤ {}", number(most, row.unit)),
        crate::measure::Bar::Shown => String::new(),
    }
}

fn shown(sample: &Sample, unit: &str) -> String {
    let (least, most) = (number(sample.least(), unit), number(sample.most(), unit));
    if least == most { least } else { format!("{least} ({most})") }
}

/// Formats a value with three digits and a suitable unit.
fn number(n: f64, unit: &str) -> String {
    if unit != "ns" {
        return format!("{n:.0} {unit}").trim_end().to_owned();
    }
    let steps = [(1e9, "s"), (1e6, "ms"), (1e3, "µs")];
    let (by, unit) = steps.into_iter().find(|&(by, _)| n >= by).unwrap_or((1.0, "ns"));
    let n = n / by;
    let digits = if n >= 100.0 {
        0
    } else if n >= 10.0 {
        1
    } else {
        2
    };
    format!("{n:.digits$} {unit}")
}
