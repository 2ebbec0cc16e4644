//! Fuzzes the guard of the HTTP port; what must hold is in
//! `crates/http/src/server/request/guard/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings_http::guard_trials::check(data));
