//! Fuzzes `services.json` and `services.journal`; what must hold is in
//! `crates/server/src/checks/store/disk/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _accepted = tidings_server::checks::saved_trials::run(data);
});
