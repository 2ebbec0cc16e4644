//! Fuzzes the target `run_root`; what must hold is in `src/`, where an ordinary test calls it too.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings_fuzz::run("run_root", data));
