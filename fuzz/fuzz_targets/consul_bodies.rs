//! Fuzzes the readers of sessions and transactions: what they accept is within the limits of the log.
#![no_main]

// The agent is no library, so its files are compiled here again.
#[allow(dead_code)]
#[path = "../../crates/agent/src/http/consul/bodies/mod.rs"]
mod bodies;

use tidings_consensus::limits::SESSION_BYTES_MAX;
use tidings_consensus::model::{Command, SessionId};
use tidings_consensus::state;

libfuzzer_sys::fuzz_target!(|body: &[u8]| {
    if let Ok(spec) = bodies::session::parse(body, "own") {
        let command = Command::CreateSession { id: SessionId([0; 16]), spec };
        // The handler checks the size of a session.
        assert!(state::check(&command).is_ok() || body.len() > SESSION_BYTES_MAX / 2);
    }
    if let Ok(operations) = bodies::txn::parse(body) {
        assert_eq!(state::check(&Command::Transact(operations)), Ok(()));
    }
});
