//! Fuzzes the target `lasting_stream`; what must hold is in
//! `crates/tidings/src/transport/lasting/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings::trials::run("lasting_stream", data));
