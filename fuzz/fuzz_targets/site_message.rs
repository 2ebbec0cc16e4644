//! Fuzzes the target `site_message`; what must hold is in `crates/tidings/src/sites/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings::trials::run("site_message", data));
