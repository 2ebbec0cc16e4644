//! The fuzz targets: for each decoder a function that must succeed for any bytes, and valid
//! messages as the initial corpus.
//!
//! `cargo fuzz run NAME` and `crates/proto/tests/corpus.rs` call the same functions, so an ordinary
//! test covers the corpus without cargo-fuzz.

pub mod choices;
pub mod decoders;
pub mod machine;
pub mod reseal;
pub mod samples;
pub mod signed;

/// A fuzz target. `run` panics if the decoder misbehaves.
pub struct Target {
    pub name: &'static str,
    pub run: fn(&[u8]),
    /// Valid inputs for the fuzzer to mutate.
    pub samples: fn() -> Vec<Vec<u8>>,
}

const fn target(name: &'static str, run: fn(&[u8]), samples: fn() -> Vec<Vec<u8>>) -> Target {
    Target { name, run, samples }
}

pub const TARGETS: [Target; 36] = [
    target("packet", decoders::packet, samples::packets),
    target("frames", decoders::frames, samples::frames),
    target("facts", decoders::facts, samples::facts),
    target("member", decoders::member, samples::members),
    target("accusation", decoders::accusation, samples::accusations),
    target("probe", decoders::probe, samples::probes),
    target("heartbeats", decoders::heartbeats, samples::heartbeats),
    target("entry", decoders::entry, samples::entries),
    target("entry_delta", decoders::entry_delta, samples::entry_deltas),
    target("advert", decoders::advert, samples::adverts),
    target("event", decoders::event, samples::events),
    target("event_part", decoders::event_part, samples::event_parts),
    target("member_digest", decoders::member_digest, samples::member_digests),
    target("roll", decoders::roll, samples::rolls),
    target("conflict", decoders::conflict, samples::conflicts),
    target("batch", decoders::batch, samples::batches),
    target("compressed", decoders::compressed, samples::compressed_blocks),
    target("pieces", decoders::pieces, samples::pieces),
    target("vectors", decoders::vectors, samples::vectors),
    target("delta", decoders::delta, samples::deltas),
    target("comparison", decoders::comparison, samples::comparisons),
    target("receipt", decoders::receipt, samples::receipts),
    target("handover", decoders::handover, samples::handovers),
    target("forgetting", decoders::forgetting, samples::forgettings),
    target("tree_page", decoders::tree_page, samples::tree_pages),
    target("filter", decoders::filter, samples::filters),
    target("disk", decoders::disk, samples::disks),
    target("certificate", signed::certificate, signed::certificates),
    target("revocation", signed::revocation, signed::revocations),
    target("signed_facts", signed::facts, signed::signed_facts),
    target("run_root", signed::run_root, signed::run_roots),
    target("signed_root", signed::root, signed::roots),
    target("content", signed::content, signed::contents),
    target("signed_change", signed::change, signed::changes),
    target("signed_comparison", signed::comparison, signed::comparisons),
    target("node", machine::node, samples::nodes),
];

/// Runs the target with this name.
pub fn run(name: &str, data: &[u8]) {
    let target = TARGETS.iter().find(|t| t.name == name);
    (target.expect("the name of a target").run)(data);
}
