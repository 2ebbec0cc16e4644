//! Fuzzes the JSON of policies, roles and tokens; what must hold is in
//! `crates/http/src/consul/acl/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _accepted = tidings_http::acl_trials::run(data);
});
