//! Fuzzes the reader of Redis requests: it finds the same in any pieces, and holds few bytes.
#![no_main]

use tidings_redis::requests::{Limits, Request, Requests};

const LIMITS: Limits = Limits { arguments: 8, argument_bytes: 64, request_bytes: 256 };

fn read(bytes: &[u8], piece_bytes: usize) -> Vec<Request> {
    let (mut requests, mut found) = (Requests::default(), Vec::new());
    for piece in bytes.chunks(piece_bytes) {
        requests.space().extend_from_slice(piece);
        while let Some(request) = requests.next(LIMITS) {
            let is_last = matches!(request, Request::Malformed(_) | Request::Http);
            found.push(request);
            if is_last {
                return found;
            }
        }
        assert!(requests.held_bytes() <= 2 * LIMITS.request_bytes);
    }
    found
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let whole = read(bytes, usize::MAX);
    assert_eq!(read(bytes, 1), whole);
    assert_eq!(read(bytes, 7), whole);
});
