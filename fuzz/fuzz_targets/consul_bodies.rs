//! Fuzzes the readers of sessions and transactions: what they accept is within the limits of the log.
#![no_main]

use tidings_consensus::limits::SESSION_BYTES_MAX;
use tidings_consensus::model::{Command, SessionId};
use tidings_consensus::state;
use tidings_http::bodies;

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
