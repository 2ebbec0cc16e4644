//! Fuzzes the target `query_message`; what must hold is in `crates/tidings/src/queries/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings::trials::run("query_message", data));
