//! Services of nodes that cannot write, because a disk is full or hangs or the state is at its limit.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings::services::{Check, Health};
use tidings::testing::Network;
use tidings::{Config, Node, Service};
use tidings_proto::base::rng::Rng;
use tidings_sweep::sized;
use tokio::time::sleep;

async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

/// As an agent does, whose services stay healthy through a restart.
async fn start(network: &Network, name: &str) -> Node {
    network.node(name).data_dir("data").keep_restored_health().start().await.unwrap()
}

/// An instance of `web`.
fn web(id: &str, health: Health) -> Service {
    let mut service = Service::new("web", 80).id(id).check("up");
    service.checks[0].health = health;
    service
}

/// Changes a service without waiting for the disk.
fn offer(node: &Node, id: &str, health: Health) {
    drop(node.services().replace(web(id, health)));
}

fn maintain(node: &Node, enable: bool) {
    let checks = Vec::from_iter(enable.then(|| Check::new("maintenance")));
    drop(node.services().set_node_checks(checks));
}

/// The ids of the instances that are in use a few seconds from now.
async fn passing(node: &Node) -> String {
    pass(4).await;
    let instances = node.discover("web").healthy().instances();
    instances.iter().map(|instance| instance.service.id.as_str()).collect()
}

async fn corrects(node: &Node) -> bool {
    node.query(|view, _| view.members().any(|m| m.tags.contains_key(".stale"))).await.unwrap()
}

/// A node with the healthy services `x`, `y` and `z`, and another node.
async fn fixture(seed: u64) -> (Network, Node, Node) {
    let network = Network::seeded(seed);
    let (owner, reader) = (start(&network, "owner").await, start(&network, "reader").await);
    ["x", "y", "z"].iter().for_each(|id| offer(&owner, id, Health::Passing));
    assert_eq!(passing(&reader).await, "xyz");
    assert!(!corrects(&reader).await);
    (network, owner, reader)
}

/// Lowers the limit of this node, and offers services until they have no room left.
async fn fill_state(node: &Node) {
    let mut config = Config::lan();
    config.state_bytes_max = 1 << 16;
    node.reconfigure(config).await.unwrap();

    let fits = async |id: usize, bytes: usize| {
        let mut ballast = Service::new("ballast", 1).id(id.to_string()).check("up");
        ballast.checks[0].notes = "n".repeat(bytes);
        node.services().replace(ballast).await.is_ok()
    };
    for id in 0..16 {
        assert!(fits(id, 3900).await);
    }

    let mut bytes = 0;
    for step in (0..12).rev().map(|bit| 1 << bit) {
        if fits(16, bytes + step).await {
            bytes += step;
        }
    }
    assert!(!fits(16, bytes + 1).await && fits(16, bytes).await);
    pass(40).await;
}

#[tokio::test(start_paused = true)]
async fn only_healthy_services_stay_in_use_while_a_disk_is_full_or_hangs() {
    for fault in [Network::fill_disk, Network::stall_disk] {
        let (network, owner, reader) = fixture(1).await;
        fault(&network, "owner");
        offer(&owner, "x", Health::Critical);
        assert!(owner.services().withdraw("y"));
        offer(&owner, "n", Health::Passing);
        assert_eq!([passing(&reader).await, passing(&owner).await], ["z", "z"]);
        assert_eq!(reader.discover("web").instances().len(), 2);
        maintain(&owner, true);
        assert_eq!(passing(&reader).await, "");
        maintain(&owner, false);
        offer(&owner, "x", Health::Passing);
        assert_eq!(passing(&reader).await, "xz");
        network.repair_disk("owner");
        assert_eq!(passing(&reader).await, "nxz");
        pass(40).await;
        assert!(!corrects(&reader).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_counts_as_published_only_if_others_can_see_it() {
    let (network, owner, _reader) = fixture(1).await;
    network.fill_disk("owner");
    offer(&owner, "x", Health::Critical);
    offer(&owner, "n", Health::Passing);
    assert!(owner.services().deregister("y").await.is_err(), "a restart would undo it");
    for (id, published) in [("x", true), ("y", true), ("z", true), ("n", false)] {
        assert_eq!(owner.services().published(Some(id)).await.is_ok(), published, "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_service_is_never_healthy_while_the_disk_recovers() {
    for seed in 0..6 {
        let (network, owner, reader) = fixture(seed).await;
        network.fill_disk("owner");
        // A large entry is fetched over a stream, so it is slower than the member's record.
        let mut failed = web("x", Health::Critical);
        failed.checks[0].notes = "n".repeat(4000);
        match seed % 2 {
            0 => drop(owner.services().replace(failed)),
            _ => drop(owner.services().set_node_checks(failed.checks)),
        }
        assert!(!passing(&reader).await.contains('x'));
        let mut healthy = reader.discover("web").healthy().watch();
        healthy.next().await;
        network.set_delay(Duration::ZERO..=Duration::from_millis(300));
        network.repair_disk("owner");
        while let Ok(Some(now)) =
            tokio::time::timeout(Duration::from_secs(40), healthy.next()).await
        {
            assert!(now.iter().all(|instance| instance.service.id != "x"), "seed {seed}");
        }
        assert!(!corrects(&reader).await);
    }
}

#[tokio::test(start_paused = true)]
async fn maintenance_is_seen_although_the_owner_or_the_reader_is_at_its_limit() {
    for owner_is_full in [true, false] {
        let (_network, owner, reader) = fixture(1).await;
        fill_state(if owner_is_full { &owner } else { &reader }).await;
        drop(owner.services().replace(web("x", Health::Passing).check("maintenance")));
        assert_eq!(passing(&reader).await, "yz", "{owner_is_full}");
        maintain(&owner, true);
        assert_eq!(passing(&reader).await, "");
        assert_eq!(corrects(&reader).await, owner_is_full);
        maintain(&owner, false);
        assert_eq!(passing(&reader).await, "yz");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarted_on_a_full_disk_does_not_run_out_of_incarnations() {
    let (network, _, reader) = fixture(1).await;
    network.fill_disk("owner");
    network.crash("owner");
    let owner = start(&network, "owner").await;
    for _ in 0..30 {
        offer(&owner, "x", Health::Critical);
        assert_eq!(passing(&reader).await, "yz");
        offer(&owner, "x", Health::Passing);
        assert_eq!(passing(&reader).await, "xyz");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarts_on_a_full_disk_and_finds_nobody_keeps_running() {
    let (network, ..) = &fixture(1).await;
    network.fill_disk("owner");
    ["owner", "reader"].iter().for_each(|name| network.crash(name));
    let owner = start(network, "owner").await;
    pass(60).await;
    offer(&owner, "x", Health::Critical);
    offer(&owner, "n", Health::Passing);
    assert_eq!(passing(&owner).await, "yz");
    network.repair_disk("owner");
    pass(60).await;
    assert_eq!(passing(&owner).await, "nyz");
}

#[tokio::test(start_paused = true)]
async fn the_last_incarnations_take_services_out_of_use() {
    let (network, owner, reader) = fixture(1).await;
    network.stall_disk("owner");
    for health in [Health::Critical, Health::Passing].repeat(20) {
        offer(&owner, "x", health);
        pass(3).await;
    }
    assert_eq!(passing(&reader).await, "yz", "a flapping service stays out");
    for load in 0..20 {
        let _ = owner.set_tags(vec![("load".to_owned(), load.to_string())], Vec::new()).await;
    }
    assert_eq!(passing(&reader).await, "yz");
    offer(&owner, "y", Health::Critical);
    assert_eq!(passing(&reader).await, "");
    network.repair_disk("owner");
    assert_eq!(passing(&reader).await, "xz");
}

#[tokio::test(start_paused = true)]
async fn too_many_corrections_make_the_whole_node_critical() {
    let (network, owner, reader) = fixture(1).await;
    (0..200).for_each(|id| offer(&owner, &id.to_string(), Health::Passing));
    pass(10).await;
    network.fill_disk("owner");
    (0..200).for_each(|id| offer(&owner, &id.to_string(), Health::Critical));
    assert_eq!(passing(&reader).await, "");
    network.repair_disk("owner");
    pass(10).await;
    assert_eq!(passing(&reader).await, "xyz");
}

const NAMES: [&str; 3] = ["a", "b", "c"];

#[tokio::test(start_paused = true)]
async fn after_random_faults_no_node_shows_as_passing_what_its_owner_does_not() {
    let seeds = sized(3, 20, 200);
    for seed in 0..seeds {
        let (network, mut rng) = (Network::seeded(seed), Rng::from_u64(seed));
        let mut nodes = Vec::new();
        for name in NAMES {
            nodes.push((start(&network, name).await, false));
        }
        for _ in 0..3 {
            for _ in 0..25 {
                let (node, maintained) = &mut nodes[rng.below(3) as usize];
                random_step(&network, node, maintained, &mut rng).await;
                sleep(Duration::from_millis(rng.below(1500))).await;
            }
            network.heal();
            pass(45).await;
            for (node, _) in &nodes {
                let (shown, offered) = (shown(node), offered(&nodes));
                assert!(shown.is_subset(&offered), "seed {seed}: {shown:?}, not {offered:?}");
            }
        }
        NAMES.iter().for_each(|name| network.repair_disk(name));
        pass(60).await;
        for (node, _) in &nodes {
            assert_eq!(shown(node), offered(&nodes), "seed {seed}");
            assert!(!corrects(node).await, "seed {seed}");
        }
    }
}

async fn random_step(network: &Network, node: &mut Node, maintained: &mut bool, rng: &mut Rng) {
    let (name, id) = (node.name().to_owned(), rng.below(3).to_string());
    match rng.below(17) {
        0 => network.fill_disk(&name),
        1 => network.stall_disk(&name),
        2 | 3 => network.repair_disk(&name),
        4 => network.partition([name.as_str()]),
        5 => network.heal(),
        6 => {
            network.crash(&name);
            match rng.chance(0.5) {
                true => network.fill_disk(&name),
                false => network.repair_disk(&name),
            }
            *node = restart(network, &name).await;
            maintain(node, *maintained);
        }
        7 => {
            *maintained = !*maintained && rng.chance(0.5);
            maintain(node, *maintained);
        }
        8 => drop(node.services().withdraw(&id)),
        9 => offer(node, &id, Health::Warning),
        10 | 11 => offer(node, &id, Health::Critical),
        choice => {
            let mut service = web(&id, Health::Passing);
            service.port += u16::from(choice == 12);
            drop(node.services().replace(service));
        }
    }
}

/// A node that remembers no member starts under a new identity, which it has to store first.
async fn restart(network: &Network, name: &str) -> Node {
    let mut starting = std::pin::pin!(start(network, name));
    if let Ok(node) = tokio::time::timeout(Duration::from_secs(1), &mut starting).await {
        return node;
    }
    network.repair_disk(name);
    starting.await
}

/// Node, id and port of the instances that this node shows as passing.
fn shown(node: &Node) -> BTreeSet<(String, String, u16)> {
    let instances = node.discover("web").healthy().instances();
    instances.iter().map(|i| (i.host.name.clone(), i.service.id.clone(), i.service.port)).collect()
}

/// The same for those that are passing according to their owners.
fn offered(nodes: &[(Node, bool)]) -> BTreeSet<(String, String, u16)> {
    let mut all = BTreeSet::new();
    for (node, _) in nodes.iter().filter(|(_, maintained)| !maintained) {
        let passing = node.services().list().into_iter().filter(|s| s.health() == Health::Passing);
        all.extend(passing.map(|s| (node.name().to_owned(), s.id.clone(), s.port)));
    }
    all
}
