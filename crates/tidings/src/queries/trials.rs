//! Checks properties of the messages of queries that must hold for any bytes. Only fuzzing and tests
//! use this module, through the feature `_trials`.

use std::time::Duration;

use super::message::{Asked, Reply};
use super::{PAYLOAD_BYTES_MAX, TIMEOUT_MAX, check_name};

/// Parses the input as a query and as a reply.
pub(crate) fn message(data: &[u8]) {
    if let Ok(asked) = Asked::decode(data) {
        assert!(check_name(&asked.name).is_ok());
        assert!(asked.payload.len() <= PAYLOAD_BYTES_MAX && asked.time_left <= TIMEOUT_MAX);
        assert!(Reply::decode(data).is_err(), "an echo is no reply");
        assert_eq!(Asked::decode(&asked.encode()), Ok(asked));
    }
    if let Ok(Some(reply)) = Reply::decode(data) {
        assert_eq!(Reply::decode(&reply.encode()), Ok(Some(reply)));
    }
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let (name, from) = ("load".to_owned(), "web-1".to_owned());
    let asked = Asked { name, from, time_left: Duration::from_secs(10), payload: vec![7; 200] };
    let (answer, failed) = (Reply::Answer(b"0.25\n".to_vec()), Reply::Failed("größe".to_owned()));
    let replies = [Reply::Received, answer, failed, Reply::NoHandler, Reply::Busy];
    replies.iter().map(Reply::encode).chain([asked.encode()]).collect()
}
