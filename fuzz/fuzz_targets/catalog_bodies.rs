//! Fuzzes the registrations and deregistrations of external nodes; what must hold is in
//! `crates/http/src/consul/external/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _accepted = tidings_http::catalog_trials::run(data);
});
