//! Reads and writes over HTTP and with commands, while the owners die one by one.

use serde_json::{Value, json};

use super::{Cluster, RING};
use crate::support::{eventually, one_line_failure};

#[test]
fn requests_get_their_quorum_or_the_names_of_the_silent_owners() {
    let (cluster, [mut x, mut y, z]) = Cluster::with(["x", "y", "z"]);
    bytes_are_kept_as_they_are(&cluster);
    counters_sets_and_hashes_are_patched(&cluster);
    bad_requests_change_nothing(&cluster);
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
    let (read, write) = (cluster.key("GET", "late", b""), cluster.key("PUT", "other", b"2"));
    assert_eq!((read.status, write.status), (503, 504), "{read:?} {write:?}");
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

fn bytes_are_kept_as_they_are(cluster: &Cluster) {
    let written = cluster.key("PUT", "a/%FF%00?ttl=1h&w=3", b"<p>\xff");
    let headers = ["epoch", "acks", "hints", "quorum", "warning"];
    let headers = headers.map(|name| written.header(&format!("x-tidings-{name}")));
    assert_eq!(headers, [Some("1"), Some("3"), Some("0"), Some("strict; r=2; w=3; n=3"), None]);
    let read = cluster.key("GET", "?key=a/%FF%00&r=1", b"");
    assert_eq!(read.body, b"<p>\xff");
    assert_eq!(read.header("content-type"), Some("application/octet-stream"));
    assert_eq!(read.header("x-tidings-warning"), Some("R + W <= N, so reads may be stale"));
    let left: u64 = read.header("x-tidings-ttl-ms").unwrap().parse().unwrap();
    assert!((3_000_000..=3_600_000).contains(&left), "{left}");
    let deletes = [(); 2].map(|()| cluster.key("DELETE", "a/%FF%00", b"").text());
    assert_eq!(deletes, ["true", "false"]);
    assert_eq!(cluster.key("GET", "a/%FF%00", b"").status, 404);

    cluster.succeed(&["store", "put", "..", "brief", "--ttl", "1ms"]);
    eventually("it expires", || (cluster.key("GET", "..", b"").status == 404).then_some(()));
    assert!(one_line_failure(&cluster.run(&["store", "get", ".."]), 1).contains("not found"));
}

fn counters_sets_and_hashes_are_patched(cluster: &Cluster) {
    assert_eq!(cluster.patch("visits", r#"{"do":"add","with":5}"#), "5");
    assert_eq!(cluster.patch("visits", r#"{"do":"add","with":-7}"#), "-2");
    assert_eq!(cluster.patch("cart", r#"{"do":"insert","with":["tea","jam","egg"]}"#), "3");
    assert_eq!(cluster.patch("cart", r#"{"do":"remove","with":"jam"}"#), "1");
    assert_eq!(cluster.patch("cart", r#"{"do":"expire","with":"1h"}"#), "1");
    assert_eq!(cluster.patch("cart", r#"{"do":"persist"}"#), "1");
    assert_eq!(cluster.patch("user", r#"{"do":"assign","field":"name","with":"Ada"}"#), "1");
    assert_eq!(cluster.patch("user", r#"{"do":"assign","field":"age","with":"36"}"#), "1");
    assert_eq!(cluster.patch("user", r#"{"do":"remove-field","field":"age"}"#), "1");
    assert_eq!(cluster.key("GET", "user", b"").json(), json!({"name": "Ada"}));
    assert_eq!(cluster.key("GET", "cart?base64", b"").json(), json!(["ZWdn", "dGVh"]));
    let cart: Value =
        serde_json::from_str(&cluster.succeed(&["store", "get", "cart", "--json"])).unwrap();
    assert_eq!(
        json!([cart["kind"], cart["value"], cart["ttl_ms"]]),
        json!(["set", ["egg", "tea"], null])
    );
}

fn bad_requests_change_nothing(cluster: &Cluster) {
    let long = "k".repeat(4097);
    for (method, key, body, status, text) in [
        ("PUT", "visits?cas=0", "1", 400, "unknown parameter \"cas\""),
        ("PUT", "visits?w=4", "1", 400, "expected 1 to 3"),
        ("PUT", "visits?r=two", "1", 400, "expected a number"),
        ("PUT", "visits?quorum=lax", "1", 400, "strict or sloppy"),
        ("PUT", "visits?ttl=0", "1", 400, "expected a duration"),
        ("PUT", "", "1", 400, "key: expected one"),
        ("PUT", long.as_str(), "1", 400, "at most 4096"),
        ("PATCH", "visits?ttl=1s", r#"{"do":"add","with":1}"#, 400, "unknown parameter"),
        ("PATCH", "visits", r#"{"do":"add","with":"1"}"#, 400, "64-bit integer"),
        ("PATCH", "visits", r#"{"do":"add","with":1,"field":"f"}"#, 400, "expected none"),
        ("PATCH", "visits", r#"{"do":"raise","with":1}"#, 400, "expected add, insert"),
        ("PATCH", "visits", r#"{"do":"insert","with":"x"}"#, 409, "another kind"),
        ("PATCH", "visits", r#"{"do":"add","with":-9223372036854775807}"#, 409, "64 bits"),
    ] {
        let answer = cluster.key(method, key, body.as_bytes());
        assert!(
            answer.status == status && answer.text().contains(text),
            "{key} {body}: {}",
            answer.text()
        );
    }
    assert_eq!(cluster.key("PUT", "visits", &vec![0; (512 << 10) + 1]).status, 413);
    assert_eq!(cluster.key("GET", "visits", b"").text(), "-2");
    assert_eq!(cluster.agent().put("/v1/tidings/ring/commit?remov=x", b"").status, 400);
    assert!(
        one_line_failure(&cluster.run(&["ring", "commit", "--remove", "q"]), 2)
            .contains("no member")
    );
    assert!(cluster.succeed(&["ring", "commit"]).ends_with("Nothing changes.\n"));
}
