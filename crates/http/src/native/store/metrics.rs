//! The metrics of the store. An agent has them only while its store runs.

use tidings_store::io::{Condition, Report, Stats};

use crate::server::App;

/// The name, the description and the value.
type Sample = (String, &'static str, u64);

pub(in crate::native) fn metrics(app: &App) -> Vec<Sample> {
    let (store, mut samples) = (app.node.store(), Vec::new());
    let counter = |(name, help, value)| (format!("tidings_store_{name}_total"), help, value);
    let gauge = |(name, help, value)| (format!("tidings_store_{name}"), help, value);
    samples.extend(store.stats().into_iter().flat_map(counters).map(counter));
    if let Some(report) = store.report() {
        let is_changing = app.node.ring().current().is_some_and(|ring| ring.change.is_some());
        let of_ring = [
            ("epoch", "The epoch of the ring that this agent follows, or 0.", report.epoch),
            ("changing", "1 while a change of the ring is under way.", is_changing.into()),
        ];
        let of_disk = app.about.offers_store.then(|| gauges(&report));
        samples.extend(of_ring.into_iter().chain(of_disk.into_iter().flatten()).map(gauge));
    }
    samples
}

fn counters(stats: Stats) -> [(&'static str, &'static str, u64); 15] {
    [
        ("requests", "Requests to the store that began on this agent.", stats.requests),
        ("no_quorum", "Requests that failed without any effect.", stats.no_quorum),
        ("outcome_unknown", "Failed writes that may take effect.", stats.outcome_unknown),
        ("busy", "Requests refused because too many were under way.", stats.busy),
        ("second_rounds", "Writes repeated with a later timestamp.", stats.second_rounds),
        ("read_repairs", "Reads that found different copies.", stats.read_repairs),
        ("hints_sent", "Records sent to owners that had missed them.", stats.hints_sent),
        ("records_pulled", "Records changed here by a comparison or a move.", stats.records_pulled),
        ("strays_delivered", "Records handed over to their owners.", stats.strays_delivered),
        ("tombstones_removed", "Tombstones removed by agreement.", stats.tombstones_removed),
        ("malformed_packets", "Packets that the store could not read.", stats.malformed_packets),
        ("ordered", "Requests of this agent that the owners had to order.", stats.ordered),
        ("ordered_resends", "Ordered requests that were sent again.", stats.ordered_resends),
        ("ballots", "Attempts of this agent to lead a partition.", stats.ballots),
        ("batches", "Batches of ordered requests that this agent has decided.", stats.batches),
    ]
}

fn gauges(report: &Report) -> [(&'static str, &'static str, u64); 13] {
    let Condition { room, has_disk_failed, lacking, damaged, is_stranger, .. } =
        report.condition.clone();
    let is_ready = report.is_loaded
        && report.is_warm
        && !has_disk_failed
        && lacking.is_empty()
        && !is_stranger;
    [
        (
            "ready",
            "1 while this member has compared its disk, and counts in all quorums.",
            is_ready.into(),
        ),
        ("keys", "Keys in the partitions that this agent owns.", report.keys),
        ("tombstones", "Deleted keys that this member still remembers.", report.tombstones),
        ("bytes", "Size of this member's keys and records, before compression.", report.bytes),
        ("hints", "Keys remembered for owners that missed a write.", report.hints as u64),
        ("strays", "Records that this member holds for their owners.", report.strays),
        ("partitions_to_copy", "Partitions that this member has to copy.", report.to_copy as u64),
        (
            "partitions_lacking",
            "Partitions in whose quorums this member does not count.",
            lacking.len() as u64,
        ),
        ("damaged", "1 until corrupt files are repaired.", (!damaged.is_empty()).into()),
        (
            "disk_failed",
            "1 while the store's files cannot be opened or written.",
            has_disk_failed.into(),
        ),
        ("full", "1 while this member refuses additions.", room.is_low.into()),
        ("disk_bytes", "Size of the store's files.", room.disk_bytes),
        ("free_bytes", "Free space on the store's file system.", room.free_bytes),
    ]
}
