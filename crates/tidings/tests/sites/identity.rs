//! Which cluster answers under the name of a site.

use tidings::sites::{Fault, Gateway};
use tokio::time::sleep;

use crate::sites::world::{World, call, seconds, within};

#[tokio::test(start_paused = true)]
async fn a_second_cluster_with_the_name_gets_no_requests_until_the_first_is_removed() {
    let world = World::of_two(1, |it| it).await;
    // Its clock would make its claim the older one.
    (1..=4).for_each(|number| drop(world.network.node(format!("x{number}"))));
    ["x1", "x2"].iter().for_each(|name| world.network.set_clock_error(name, -86_400_000));
    world.add_site("x", "WEST", |gateway| gateway.join(["e1.east:7947"])).await;
    world.offer("x3", 9).await;
    within(30, "it knows", async || world.node("x1").sites().health().is_namesake).await;
    sleep(seconds(5)).await;
    let east = world.node("e1").sites();
    assert_eq!(east.health().namesakes, ["x1.WEST", "x2.WEST"]);
    assert_eq!(world.ports("e3").await, Ok(vec![1]));
    assert_eq!(east.remove("west").await.unwrap_err().fault, Fault::Refused);
    assert_eq!(east.remove("east").await.unwrap_err().fault, Fault::Refused);

    ["w1", "w2", "w3", "w4"].iter().for_each(|name| world.network.crash(name));
    sleep(seconds(300)).await;
    assert_eq!(world.ports("e3").await.unwrap_err().fault, Fault::Unreachable);
    assert!(east.call(call(true, "w")).await.is_err() && world.calls.lock().unwrap().is_empty());
    assert_eq!(world.node("e3").sites().remove("west").await.unwrap_err().fault, Fault::Refused);
    east.remove("West").await.unwrap();
    within(30, "it takes the name", async || world.ports("e3").await == Ok(vec![9])).await;
    within(30, "the conflict ends", async || east.health().namesakes.is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_site_is_forgotten_with_its_copies() {
    let world = World::of_two(2, |it| it).await;
    let web = world.node("e3").discover("web").in_site("west").allow_stale();
    assert!(web.instances().await.is_ok());
    for name in ["w1", "w2"] {
        world.node(name).leave().await.unwrap();
        world.node(name).stop().await;
    }
    sleep(seconds(10)).await;
    assert!(web.instances().await.is_ok());
    assert_eq!(world.node("e3").sites().list().await.unwrap().len(), 2);
    world.node("e2").sites().remove("west").await.unwrap();
    let is_removed = async || web.instances().await.is_err_and(|it| it.fault == Fault::Removed);
    within(10, "the copy ends", is_removed).await;
    assert_eq!(world.node("e3").sites().list().await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_site_keeps_its_name_when_all_its_gateways_are_replaced() {
    let world = World::of_two(3, |it| it).await;
    ["w1", "w2"].iter().for_each(|name| world.network.erase_disk(name));
    let gateway = Gateway::new("127.0.0.1:7947").join(["e1.east:7947"]);
    let new = world.network.node("w5").cluster("w").site("west").data_dir("data");
    let new = new.join(["w3:7946"]).gateway(gateway).start().await.unwrap();
    within(30, "the new one answers", async || world.ports("e3").await == Ok(vec![1])).await;
    assert!(new.sites().health().namesakes.is_empty());
}

#[tokio::test(start_paused = true)]
async fn no_cluster_merges_with_another_or_with_the_pool() {
    let world = World::of_two(4, |it| it).await;
    let (home, pool) = (world.node("e1"), world.node("e1").pool().unwrap());
    assert!(pool.join([world.node("w3").addr()]).await.is_err());
    assert!(home.join([world.node("w1").pool().unwrap().addr()]).await.is_err());
    assert_eq!((home.members().len(), pool.members().len()), (4, 4));
    let refused = world.network.node("p").cluster(".pool").start().await.unwrap_err();
    assert!(refused.misuse() && refused.to_string().contains("pool"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_member_with_another_name_for_its_site_is_refused() {
    let world = World::of_two(5, |it| it).await;
    world.add("e", 5, "dc1", None).await;
    assert_eq!(world.ports("e5").await.unwrap_err().fault, Fault::Conflict);
    assert_eq!(world.node("e5").sites().health().strangers.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_gateway_whose_seeds_are_silent_starts_a_pool_and_finds_them_later() {
    let world = World::new(6);
    world.add_site("w", "west", |gateway| gateway).await;
    world.offer("w3", 1).await;
    world.cut_west();
    world.add_site("e", "east", |gateway| gateway.join(["w1.west:7947"])).await;
    within(60, "it serves", async || world.node("e1").sites().health().obstacle.is_none()).await;
    world.network.heal();
    within(30, "the pools merge", async || world.ports("e3").await == Ok(vec![1])).await;
}

#[tokio::test(start_paused = true)]
async fn an_older_namesake_from_another_pool_does_not_replace_a_known_site() {
    let world = World::new(7);
    world.add_site("x", "west", |gateway| gateway).await;
    world.offer("x3", 9).await;
    sleep(seconds(5)).await;
    world.add_site("w", "west", |gateway| gateway).await;
    world.add_site("e", "east", |gateway| gateway.join(["w1.west:7947"])).await;
    world.offer("w3", 1).await;
    within(30, "the sites meet", async || world.ports("e3").await == Ok(vec![1])).await;
    let pool = |name| world.node(name).pool().unwrap();
    pool("x1").join([pool("e1").addr()]).await.unwrap();
    sleep(seconds(30)).await;
    world.network.erase_disk("e2");
    world.restart("e2").await;
    sleep(seconds(30)).await;
    for name in ["e1", "e2"] {
        assert_eq!(world.ports(name).await, Ok(vec![1]));
        assert_eq!(world.node(name).sites().health().namesakes, ["x1.west", "x2.west"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_has_lost_its_gateways_takes_no_known_site_for_an_unknown_one() {
    let world = World::of_two(8, |it| it).await;
    world.cut_west();
    ["e1", "e2", "e4"].iter().for_each(|name| world.network.erase_disk(name));
    world.restart("e3").await;
    assert_eq!(world.ports("e3").await.unwrap_err().fault, Fault::Unreachable);
    assert!(world.node("e3").sites().health().cut_off.is_some());
    world.restart("e1").await;
    sleep(seconds(90)).await;
    assert_eq!(world.ports("e1").await.unwrap_err().fault, Fault::Unreachable);
    assert_eq!(world.node("e3").sites().list().await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_alone_is_cut_from_a_site_cannot_remove_it_and_its_members_move_on() {
    for (name, in_pool) in [("e1", "e1.east"), ("e2", "e2.east")] {
        let world = World::of_two(9, |it| it).await;
        assert_eq!(world.ports("e3").await, Ok(vec![1]));
        for other in ["w1.west", "w2.west"] {
            world.network.cut_link(in_pool, other);
            world.network.cut_link(other, in_pool);
        }
        world.offer("w4", 2).await;
        sleep(seconds(10)).await;
        assert_eq!(world.ports("e3").await, Ok(vec![1, 2]), "{name}");
        let refusal = world.node(name).sites().remove("west").await.unwrap_err();
        assert!(refusal.reason.contains("to be alive"), "{refusal}");
    }
}
