//! Fuzzes patterns and JSON in scripts; what must hold is in `crates/redis/src/scripts/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    tidings_redis::script_trials::check_pattern(bytes);
    tidings_redis::script_trials::check_json(bytes);
});
