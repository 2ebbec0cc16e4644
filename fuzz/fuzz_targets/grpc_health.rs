//! Fuzzes the reader of the answers to gRPC health checks.
#![no_main]

use tidings_server::checks::grpc::messages;

libfuzzer_sys::fuzz_target!(|fields: &[u8]| {
    let message = [&[0][..], &(fields.len() as u32).to_be_bytes(), fields].concat();
    messages::serving_status(&message);
    assert_eq!(messages::serving_status(&message[..message.len() - 1]), None);
});
