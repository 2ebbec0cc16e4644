//! Fuzzes the target `last_writes`; what must hold is in `crates/tidings/src/session/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings::trials::run("last_writes", data));
