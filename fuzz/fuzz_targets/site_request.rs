//! Fuzzes the target `site_request`; what must hold is in `crates/http/src/consul/sites/message.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tidings_http::site_trial(data));
