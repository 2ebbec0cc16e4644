//! Fuzzes the messages between voters; what must hold is in
//! `crates/consensus/src/raft/network/message.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _accepted = tidings_consensus::raft::decode_message(data);
});
