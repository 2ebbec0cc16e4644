//! `tidings store list`, and the commands of the ring under `tidings store`.

use serde_json::{Value, json};

use super::Cluster;
use crate::support::eventually;

#[test]
fn a_list_has_each_matching_key_once_although_it_comes_in_parts() {
    let (cluster, _members) = Cluster::with(["b"]);
    for key in ["big/1", "big/2", "big/3", "big/4", "gone", "%FF%0A"] {
        let value = vec![b'x'; if key.starts_with("big") { 400_000 } else { 1 }];
        eventually("it is written", || {
            (cluster.key("PUT", key, &value).status == 200).then_some(())
        });
    }
    cluster.succeed(&["store", "rm", "gone"]);
    cluster.patch("Cart", r#"{"do":"insert","with":"tea"}"#);
    let list = |flags: &[&str]| {
        let listed = cluster.succeed(&[&["store", "list"], flags].concat());
        let mut keys: Vec<String> = listed.lines().map(str::to_owned).collect();
        keys.sort();
        keys
    };
    assert_eq!(list(&[]), ["Cart", "\\xff\\n", "big/1", "big/2", "big/3", "big/4"]);
    assert_eq!((list(&["big/"]).len(), list(&["big/", "--limit", "3"]).len()), (4, 3));
    let found: Value = serde_json::from_str(&list(&["--search", "cA", "--json"]).concat()).unwrap();
    assert_eq!(found, json!({"key": "Cart", "kind": "set", "deadline_ms": null}));

    assert!(cluster.succeed(&["ring", "status"]).starts_with("ring "));
    for (copies, warning) in [("2", "survives no failure"), ("4", "no more failures than 3")] {
        let output = cluster.run(&["ring", "plan", "--copies", copies]);
        assert!(String::from_utf8_lossy(&output.stderr).contains(warning), "{output:?}");
    }
    assert_eq!(cluster.run(&["ring", "plan", "--copies", "3"]).stderr, b"");
}
