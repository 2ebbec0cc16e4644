//! The keys of members that sign, also beside members that do not, or that are older.

use std::time::Duration;

use tidings::Node;
use tidings::signatures::Signatures::{Off, Require, Warn};
use tidings_sweep::{seeds, sized};
use tokio::time::sleep;

use crate::member_keys::seeded::run_scenario;
use crate::signatures::fixture::{Alarms, Fixture, joined, meet, until};

fn ready_at(node: &Node) -> Vec<String> {
    node.member_keys().snapshot().having("ready").map(|(member, _)| member.name.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn signed_keys_stay_in_order_during_cuts_and_restarts() {
    for seed in seeds(sized(1, 3, 500)) {
        let fixture = Fixture::new(seed);
        run_scenario(seed, &fixture.network, &|name| fixture.node(name, Require)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn keys_outlast_a_renewed_certificate_and_go_with_a_revoked_one() {
    let fixture = Fixture::new(1);
    let [a, b, _c] = fixture.cluster(["a", "b", "c"], Require).await;
    a.member_keys().set("ready", "yes").await.unwrap();
    until("the key arrives", async || ready_at(&b) == ["a"]).await;

    std::fs::remove_file(fixture.certificate("a")).unwrap();
    fixture.reload(&a, Require).await;
    for _ in 0..100 {
        sleep(Duration::from_millis(1)).await;
        assert_eq!(ready_at(&b), ["a"]);
    }
    sleep(Duration::from_secs(5)).await;
    let newcomer = joined(fixture.node("d", Require)).await;
    assert_eq!(ready_at(&newcomer), ["a"]);

    fixture.revoke("a");
    fixture.reload(&b, Require).await;
    until("the key goes", async || ready_at(&newcomer).is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn keys_pass_between_modes() {
    let fixture = Fixture::new(2);
    let signing = joined(fixture.node("signing", Warn)).await;
    let unsigned = joined(fixture.node("unsigned", Off)).await;
    meet([&signing, &unsigned]).await;
    sleep(Duration::from_secs(10)).await;

    let alarms = Alarms::of(&signing);
    signing.member_keys().set("ready", "yes").await.unwrap();
    unsigned.member_keys().set("ready", "yes").await.unwrap();
    sleep(Duration::from_millis(100)).await;
    assert_eq!([ready_at(&signing), ready_at(&unsigned)], [["signing", "unsigned"]; 2]);

    sleep(Duration::from_secs(20)).await;
    assert!(alarms.named("rejected").is_empty());
}
