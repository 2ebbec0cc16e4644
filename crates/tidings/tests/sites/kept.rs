//! Prefixes of another site that gateways keep on disk.

use std::sync::Arc;

use tidings::sites::{Call, Gateway, Inquiry, Visibility};
use tidings_sweep::sized;
use tokio::time::sleep;

use crate::sites::world::{World, call, seconds, within};
use crate::support::noise;

async fn kept(world: &World, name: &str) -> Option<Vec<u8>> {
    let call = Call { kept_key: Some(b"config/".to_vec()), ..call(false, "forwarded") };
    world.node(name).sites().call(call).await.ok()
}

async fn set(world: &World, key: &str, value: &str) {
    world.node("w3").keyspace("kv").set(key, value).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_large_value_crosses_a_slow_link_between_sites() {
    let world = World::of_two(1, |gateway| gateway.keep("west", "config/")).await;
    for gateway in ["e1.east", "e2.east"] {
        world.network.set_bandwidth(gateway, 8000);
    }

    // Its bytes take 38 s, and each of its pieces takes longer than a gateway may be silent.
    let value = noise(1, 300_000);
    world.node("w3").keyspace("kv").set("config/a", value.clone()).await.unwrap();
    sleep(seconds(45)).await;
    assert!(kept(&world, "e1").await == Some(value));
}

/// The cut lasts some minutes, or with `SOAK=1` a week.
#[tokio::test(start_paused = true)]
async fn a_kept_prefix_answers_through_a_long_cut_with_restarts_and_is_equal_soon_after() {
    let world = World::of_two(1, |gateway| gateway.keep("West", "config/")).await;
    for (key, value) in [("config/a", "1"), ("config/b", "2"), ("other", "x")] {
        set(&world, key, value).await;
    }
    let mut watch = world.node("e4").discover("web").in_site("west").watch();
    assert!(watch.next().await.unwrap().is_ok());
    sleep(seconds(2)).await;
    world.cut_west();
    set(&world, "config/c", "3").await;
    world.node("w3").keyspace("kv").delete("config/a").await.unwrap();
    world.offer("w4", 2).await;
    let cut = sized(300, 1200, 7 * 86_400);
    for name in ["e1", "w1", "e2", "w2"] {
        sleep(seconds(cut / 4 - 60)).await;
        world.restart(name).await;
        for _ in 0..60 {
            for asker in ["e1", "e2", "e3"] {
                assert_eq!(kept(&world, asker).await.as_deref(), Some(&b"12"[..]), "{asker}");
            }
            sleep(seconds(1)).await;
        }
    }
    assert!(world.node("e1").sites().health().kept[0].contains("west:config/ is old"));
    world.network.heal();
    within(15, "all copies are equal", async || {
        let both = [kept(&world, "e1").await, kept(&world, "e2").await];
        both.iter().all(|it| it.as_deref() == Some(b"23"))
            && world.ports("e4").await == Ok(vec![1, 2])
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_prefix_that_outgrows_the_limit_is_reported_and_its_last_copy_stays() {
    let world = World::new(3);
    let gateway = Gateway::new("127.0.0.1:7947").hosted();
    let west = world.network.node("w1").cluster("w").site("west").data_dir("data");
    let west = west.gateway(gateway.clone()).start().await.unwrap();
    world.add("e", 1, "east", Some(gateway.join(["w1.west:7947"]).keep("west", "config/"))).await;
    west.sites().export(Some(Visibility::everything()));
    let Some(Inquiry::Keys { versions, .. }) = west.sites().inquiries().unwrap().recv().await
    else {
        panic!("expected the prefix")
    };
    let pair = |n: u8, value: &Arc<[u8]>| ([b"config/", &[n][..]].concat().into(), value.clone());
    versions.send(Ok(vec![pair(0, &b"1"[..].into())])).await.unwrap();
    within(5, "it is kept", async || kept(&world, "e1").await.as_deref() == Some(b"1")).await;
    let large = vec![0; 1 << 20].into();
    versions.send(Ok((0..33).map(|n| pair(n, &large)).collect())).await.unwrap();
    let east = world.node("e1").sites();
    within(5, "it is reported", async || east.health().too_large.is_some()).await;
    assert_eq!(kept(&world, "e1").await.unwrap(), b"1");
    assert!(east.health().copy_bytes < 1000);
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_is_reported_and_the_file_catches_up_afterwards() {
    let world = World::of_two(2, |gateway| gateway.keep("west", "config/")).await;
    world.network.fill_disk("e1");
    set(&world, "config/a", "1").await;
    sleep(seconds(3)).await;
    assert_eq!(kept(&world, "e1").await.unwrap(), b"1");
    assert!(world.node("e1").sites().health().kept[0].contains("sites.kept"));
    world.network.repair_disk("e1");
    sleep(seconds(1)).await;
    assert_eq!(world.node("e1").sites().health().kept, [""; 0]);
    world.cut_west();
    world.restart("e1").await;
    assert_eq!(kept(&world, "e1").await.unwrap(), b"1");
}

#[tokio::test(start_paused = true)]
async fn gateways_that_are_old_or_replaced_during_a_cut_take_the_newest_copy_from_each_other() {
    let world = World::of_two(4, |gateway| gateway.keep("west", "config/")).await;
    for value in ["1", "2"] {
        set(&world, "config/a", value).await;
        sleep(seconds(5)).await;
        world.network.crash("e2");
    }
    world.cut_west();
    for (name, is_new) in [("e2", false), ("e1", true), ("e2", true)] {
        if is_new {
            world.network.erase_disk(name);
        }
        world.restart(name).await;
        within(90, name, async || kept(&world, name).await.as_deref() == Some(b"2")).await;
        sleep(seconds(30)).await;
    }
    assert_eq!(kept(&world, "e3").await.unwrap(), b"2");
}

#[tokio::test(start_paused = true)]
#[ignore = "costly"]
async fn the_clock_of_a_gateway_with_an_old_copy_does_not_roll_the_others_back() {
    for error_ms in [-120_000, 120_000] {
        let world = World::of_two(5, |gateway| gateway.keep("west", "config/")).await;
        for value in ["1", "2"] {
            set(&world, "config/a", value).await;
            sleep(seconds(5)).await;
            world.network.crash("e2");
        }
        world.cut_west();
        sleep(seconds(200)).await;

        world.network.set_clock_error("e2", error_ms);
        world.restart("e1").await;
        world.restart("e2").await;
        sleep(seconds(60)).await;
        for name in ["e1", "e2", "e3"] {
            assert_eq!(kept(&world, name).await.unwrap(), b"2", "{name}, {error_ms} ms");
        }
    }
}
