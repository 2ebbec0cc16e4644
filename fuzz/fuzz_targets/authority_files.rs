//! Fuzzes the target `authority_files`; what must hold is in `crates/tidings/src/signatures/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings::trials::run("authority_files", data));
