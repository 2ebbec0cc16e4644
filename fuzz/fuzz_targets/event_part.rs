//! Fuzzes the target `event_part`; what must hold is in `src/`, where a test calls it too.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings_fuzz::run("event_part", data));
