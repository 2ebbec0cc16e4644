//! Fuzzes the reader of `redis_users`; what must hold is in `crates/redis/src/users/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    tidings_redis::user_trials::check(&String::from_utf8_lossy(bytes));
});
