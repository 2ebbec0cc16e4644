//! Reads and writes over HTTP and with commands, while the owners die one by one.

use serde_json::{Value, json};

use super::{Cluster, RING};
use crate::support::{eventually, one_line_failure};

#[test]
fn requests_get_their_quorum_or_the_names_of_the_silent_owners() {
    let (cluster, [mut x, mut y, z]) = Cluster::with(["x", "y", "z"]);
    commands_read_and_write(&cluster);
    let owners: Value =
        serde_json::from_str(&cluster.succeed(&["ring", "owners", "foo", "--json"])).unwrap();
    assert_eq!((&owners["slot"], owners["owners"].as_array().unwrap().len()), (&json!(12182), 3));
    assert_eq!(cluster.agent().get("/v1/tidings/overview").json()["ring"], true);
    assert!(cluster.succeed(&["status"]).contains("client  epoch 1  3 members"));
    assert!(z.get("/metrics").text().contains("\ntidings_store_epoch 1\n"));

    x.kill();
    cluster.succeed(&["store", "put", "late", "1"]);
    assert_eq!(cluster.succeed(&["store", "get", "late"]), "1");
    let warning = "x does not answer: tombstones stay until it returns or is removed";
    eventually("x is silent", || {
        cluster.succeed(&["ring", "status"]).contains(warning).then_some(())
    });

    y.kill();
    let has_failed = |name| cluster.agent().sees(name, "failed");
    eventually("both have failed", || (has_failed("x") && has_failed("y")).then_some(()));
    let read = cluster.key_once("GET", "late", b"");
    let write = cluster.key_once("PUT", "other", b"2");
    assert_eq!((read.status, write.status), (503, 503), "{read:?} {write:?}");
    for text in [read.text(), write.text()] {
        assert!(text.contains("x does not answer") && text.contains("y does not answer"), "{text}");
        assert!(!text.contains("z does not answer"), "{text}");
    }
    assert_eq!(cluster.key("GET", "late?r=1", b"").text(), "1");
    let sloppy = cluster.key("PUT", "late?quorum=sloppy", b"3");
    assert_eq!((sloppy.status, sloppy.header("x-tidings-acks")), (200, Some("1")));
    assert_eq!(sloppy.header("x-tidings-quorum"), Some("sloppy; r=2; w=2; n=3"));
    eventually("no quorum", || {
        (cluster.agent().get(RING).json()["without_quorum"] == 1024).then_some(())
    });
    let line = one_line_failure(&cluster.run(&["ring", "status"]), 1);
    assert!(line.contains("1024 of 1024 partitions: x does not answer; y does not"), "{line}");
}

fn commands_read_and_write(cluster: &Cluster) {
    cluster.succeed(&["store", "put", "..", "brief", "--ttl", "1ms"]);
    eventually("it expires", || (cluster.key("GET", "..", b"").status == 404).then_some(()));
    assert!(one_line_failure(&cluster.run(&["store", "get", ".."]), 1).contains("not found"));

    assert_eq!(cluster.patch("cart", r#"{"do":"insert","with":["tea","egg"]}"#), "2");
    assert_eq!(cluster.patch("cart", r#"{"do":"expire","with":"1h"}"#), "1");
    assert_eq!(cluster.patch("cart", r#"{"do":"persist"}"#), "1");
    let cart: Value =
        serde_json::from_str(&cluster.succeed(&["store", "get", "cart", "--json"])).unwrap();
    assert_eq!(
        json!([cart["kind"], cart["value"], cart["ttl_ms"]]),
        json!(["set", ["egg", "tea"], null])
    );

    assert!(
        one_line_failure(&cluster.run(&["ring", "commit", "--remove", "q"]), 2)
            .contains("no member")
    );
    assert!(cluster.succeed(&["ring", "commit"]).ends_with("Nothing changes.\n"));
}
