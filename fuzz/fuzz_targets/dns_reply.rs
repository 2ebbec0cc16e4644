//! Fuzzes the replies of DNS recursors; what must hold is in
//! `crates/dns/src/recursors/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _accepted = tidings_dns::recursor_trials::run(data);
});
