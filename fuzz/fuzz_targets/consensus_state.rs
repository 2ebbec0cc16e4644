//! Fuzzes the state of consensus and its commands; what must hold is in
//! `crates/consensus/src/state/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings_consensus::state::trials::run(data));
