//! Fuzzes the files of the Raft log; what must hold is in
//! `crates/consensus/src/raft/storage/file/trials.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _accepted = tidings_consensus::raft::file_trials::run(data);
});
