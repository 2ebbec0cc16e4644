//! Fuzzes the target `credentials`; what must hold is in
//! `crates/tidings/src/transport/secure/specimens.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings::trials::run("credentials", data));
