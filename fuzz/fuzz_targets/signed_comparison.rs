//! Fuzzes the target `signed_comparison`; what must hold is in `src/`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings_fuzz::run("signed_comparison", data));
