//! Tests how a long listing of strong keys is sent.

use super::*;

#[test]
fn a_listing_longer_than_a_message_arrives_whole() {
    let (_voters, x) = cluster();
    let value = "v".repeat(512 * 1024);

    // Up to 8 MiB, readers share one body.
    for (added, encoding) in [(0..5, None), (5..16, Some("chunked"))] {
        added.clone().for_each(|at| assert!(change(&x, "PUT", &format!("s/{at}"), &value)));
        let listing = get(&x, "/v1/kv/s/?recurse");
        assert_eq!(listing.header("transfer-encoding"), encoding);
        assert_eq!(listing.json().as_array().unwrap().len(), added.end);
    }
    assert!(get(&x, "/v1/kv/s/4?raw").text() == value);
}
