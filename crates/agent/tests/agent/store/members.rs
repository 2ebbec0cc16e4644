//! Adds, removes and replaces members while a client writes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{Cluster, RING};
use crate::support::{eventually, request};

const KEYS: usize = 40;

/// Ends the load, also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "costly"]
fn no_write_is_lost_while_members_are_added_removed_and_replaced() {
    let (cluster, [mut x, mut y, mut z]) = Cluster::with(["x", "y", "z"]);
    for number in 0..KEYS {
        assert_eq!(cluster.key("PUT", &format!("old/{number}"), b"old").status, 200);
    }
    let (stop, http) = (AtomicBool::new(false), &cluster.agent().http);
    let (written, _members) = std::thread::scope(|scope| {
        let (load, stop) = (scope.spawn(|| write_until(http, &stop)), Stop(&stop));
        let w = cluster.offer("w", "w");
        assert!(cluster.succeed(&["ring", "plan"]).contains("768 of 3072 copies"));
        let offered = || cluster.succeed(&["ring", "status"]).contains("w offers a store");
        eventually("w is listed", || offered().then_some(()));
        cluster.succeed(&["ring", "commit", "--no-wait"]);
        assert!(cluster.succeed(&["ring", "status", "--wait"]).contains("change  none"));

        let removed = cluster.succeed(&["ring", "commit", "--remove", "x"]);
        assert!(removed.contains("x is no member now, and may be stopped"), "{removed}");
        x.kill();
        y.kill();
        let has_failed = |name| cluster.agent().sees(name, "failed");
        eventually("both have failed", || (has_failed("x") && has_failed("y")).then_some(()));
        let wiped = cluster.offer("y", "empty");
        let replaced = cluster.succeed(&["ring", "commit"]);
        assert!(replaced.contains("is replaced") && !replaced.contains("stopped"), "{replaced}");
        drop(stop);
        (load.join().unwrap(), [w, wiped])
    });
    eventually("each member has each key", || {
        let ring = cluster.agent().get(RING).json();
        let mut members = ring["members"].as_array()?.iter();
        members.all(|it| it["report"]["keys"] == KEYS + written).then_some(())
    });
    // None of the disks that took the first writes is left.
    z.kill();
    for number in 0..KEYS {
        assert_eq!(cluster.key("GET", &format!("old/{number}"), b"").text(), "old");
    }
    for number in 0..written {
        assert_eq!(cluster.key("GET", &format!("new/{number}"), b"").text(), number.to_string());
    }
}

/// Writes new keys, and returns their number. No request may fail.
fn write_until(http: &str, stop: &AtomicBool) -> usize {
    let mut written = 0;
    while !stop.load(Ordering::Relaxed) {
        let path = format!("/v1/tidings/store/new/{written}");
        let answer = request(http, "PUT", &path, written.to_string().as_bytes());
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        written += 1;
        std::thread::sleep(Duration::from_millis(20));
    }
    written
}
