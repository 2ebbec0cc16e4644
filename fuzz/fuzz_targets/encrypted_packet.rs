//! Fuzzes the target `encrypted_packet`; what must hold is in
//! `crates/tidings/src/transport/secure/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings::trials::run("encrypted_packet", data));
