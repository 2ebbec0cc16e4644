//! The catalog decodes a record only if it may have changed. Allocations show how often it does,
//! because each tag takes one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings::services::{Check, ExternalNode, Health, Instance, Registration};
use tidings::testing::Network;
use tidings::{Node, Service, Status};
use tidings_proto::base::rng::Rng;
use tidings_sweep::{seeds, sized};
use tokio::time::sleep;

use crate::meter::allocations;

const RECORDS: usize = 600;
const TAGS: usize = 200;
/// The allocations to decode all records once.
const ONE_PASS: u64 = (RECORDS * TAGS) as u64;
const STEP: Duration = Duration::from_millis(20);

#[tokio::test(start_paused = true)]
async fn no_change_of_status_decodes_the_records_of_a_member() {
    let (network, bystander, _owner) = cluster(|service| service.tags = texts().collect()).await;
    let before = allocations();

    for status in [Status::Suspect, Status::Failed] {
        network.pause("owner");
        wait_for(&bystander, status).await;
        let serves = !bystander.discover("probe").healthy().instances().is_empty();
        assert_eq!(serves, status == Status::Suspect);

        network.resume("owner");
        wait_for(&bystander, Status::Alive).await;
    }

    let spent = allocations() - before;
    assert!(spent < ONE_PASS / 2, "{spent} allocations");
    let listing = bystander.catalog().packed("web");
    assert!(listing.instances.iter().all(|instance| instance.health == Health::Passing));
}

#[tokio::test(start_paused = true)]
async fn a_restart_decodes_each_record_once_and_ends_with_all_of_them() {
    // The catalog also copies tags, so these records have their texts in `meta`.
    let with_meta = |service: &mut Service| {
        service.meta = texts().take(TAGS / 2).map(|text| (text.clone(), text)).collect();
    };
    let (network, bystander, _owner) = cluster(with_meta).await;
    let external = bystander.services().external();
    for number in 0..RECORDS {
        let node = ExternalNode::new(format!("external-{number}"), "192.0.2.1");
        external.register(Registration::new(node)).await.unwrap();
    }
    sleep(Duration::from_secs(5)).await;
    bystander.stop().await;

    let before = allocations();
    let bystander = start(&network, "bystander").await;
    assert_eq!(bystander.catalog().external_hosts().len(), RECORDS);

    bystander.joined().await.unwrap();
    sleep(Duration::from_secs(5)).await;
    let spent = allocations() - before;
    assert!((ONE_PASS..2 * ONE_PASS).contains(&spent), "{spent} allocations");
    assert_eq!(bystander.catalog().packed("web").instances.len(), RECORDS);
}

#[tokio::test(start_paused = true)]
async fn a_start_shows_its_own_records_in_several_steps_before_it_ends() {
    let (network, _bystander, owner) = cluster(|_| {}).await;
    network.crash("owner");
    drop(owner);

    let listing = start(&network, "owner").await.catalog().service("web");
    assert_eq!(listing.instances.len(), RECORDS);

    let mut by_index = BTreeMap::<u64, usize>::new();
    for instance in &listing.instances {
        *by_index.entry(instance.registered).or_default() += 1;
    }
    assert!(by_index.values().all(|count| *count < RECORDS / 2), "{by_index:?}");
}

#[tokio::test(start_paused = true)]
async fn after_random_faults_the_catalog_equals_that_of_a_node_that_reads_everything() {
    for seed in seeds(sized(2, 20, 500)) {
        let network = Network::seeded(seed);
        let bystander = start(&network, "bystander").await;
        let owner = start(&network, "owner").await;
        let mut reader = start(&network, "reader").await;
        let mut random = Rng::from_u64(seed);
        sleep(Duration::from_secs(5)).await;

        for round in 0..12 {
            disturb(&network, &owner, &bystander, &mut random).await;
            reader.stop().await;
            reader = start(&network, "reader").await;
            sleep(Duration::from_secs(40)).await;
            assert_eq!(shown(&bystander), shown(&reader), "seed {seed}, round {round}");
        }
    }
}

/// Changes what the records of the owner are without changing their entries, by corrections and by
/// the marks that hide the services of a failed member.
async fn disturb(network: &Network, owner: &Node, bystander: &Node, random: &mut Rng) {
    network.resume("owner");
    if random.below(2) == 0 {
        network.fill_disk("owner");
    } else {
        network.repair_disk("owner");
    }

    for id in ["x", "y", "z"] {
        let mut service = Service::new("web", 80).id(id).check("up");
        service.checks[0].health = [Health::Passing, Health::Critical][random.below(2) as usize];
        drop(owner.services().replace(service));
    }
    let maintenance = (random.below(3) == 0).then(|| Check::new("maintenance"));
    drop(owner.services().set_node_checks(Vec::from_iter(maintenance)));
    sleep(Duration::from_secs(10)).await;

    if random.below(3) == 0 {
        network.pause("owner");
        wait_for(bystander, Status::Failed).await;
        bystander.services().external().deregister_service("owner", "x").await.unwrap();
    }
}

fn shown(node: &Node) -> Vec<(Service, Vec<Check>, Health)> {
    let listing = node.catalog().service("web");
    let describe = |instance: &Arc<Instance>| {
        (Service::clone(&instance.service), instance.host.checks.clone(), instance.health())
    };
    listing.instances.iter().map(describe).collect()
}

fn texts() -> impl Iterator<Item = String> {
    (0..TAGS).map(|number| number.to_string())
}

async fn start(network: &Network, name: &str) -> Node {
    network.node(name).data_dir("data").start().await.unwrap()
}

/// A bystander, and the owner of all instances of `web` and of one of `probe`.
async fn cluster(complete: impl Fn(&mut Service)) -> (Network, Node, Node) {
    let network = Network::seeded(1);
    let bystander = start(&network, "bystander").await;
    let owner = start(&network, "owner").await;
    owner.joined().await.unwrap();

    for number in 0..RECORDS {
        let mut service = Service::new("web", 80).id(number.to_string());
        complete(&mut service);
        drop(owner.services().replace(service));
    }
    owner.services().register(Service::new("probe", 80)).await.unwrap();

    sleep(Duration::from_secs(30)).await;
    assert_eq!(bystander.catalog().packed("web").instances.len(), RECORDS);
    (network, bystander, owner)
}

async fn wait_for(bystander: &Node, status: Status) {
    for _ in 0..6000 {
        sleep(STEP).await;
        if bystander.members().get("owner").is_some_and(|owner| owner.status == status) {
            return;
        }
    }
    panic!("the owner has not become {status:?}");
}
