//! Fuzzes the JSON bodies of Tidings' own API; what must hold is in
//! `crates/http/src/native/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _accepted = tidings_http::native_trials::run(data);
});
