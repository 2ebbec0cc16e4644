//! Fuzzes forwarded requests, directories and backups; what must hold is in
//! `crates/consensus/src/service/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings_consensus::service::trials::run(data));
