//! Reverse lookups: their answers after random changes, and their cost in allocations.

#[expect(dead_code)] // the tests of the core use the rest
#[path = "../../../proto/tests/meter/mod.rs"]
mod meter;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use fastrand::Rng;
use tidings::services::addresses::{TAG_V4, TAG_V6, parse_ip};
use tidings::services::{ExternalNode, Health, Registration};
use tidings::testing::Network;
use tidings::{Node, Service};
use tidings_sweep::{seeds, sized};
use tokio::time::sleep;

use super::{Addresses, Directory, Owner};

const ADDRESSES: [&str; 7] =
    ["192.0.2.1", "192.0.2.2", "::ffff:192.0.2.3", "[fd00::1]", "fd00::2", "0.0.0.0", "db.test"];
const NETWORKS: [&str; 3] = ["192.0.2.0/24", "192.0.3.0/24", "fd00::/16"];

#[tokio::test(start_paused = true)]
async fn the_owner_of_each_address_is_the_one_that_a_search_of_everything_finds() {
    for seed in seeds(sized(2, 20, 500)) {
        let node = start(seed).await;
        let directory = Directory::new(node.clone(), false);
        let mut random = Rng::with_seed(seed);

        for step in 0..150 {
            change(&node, &mut random).await;
            sleep(Duration::from_millis(10)).await;

            let owners = all_owners(&node);
            for ip in ADDRESSES.into_iter().filter_map(parse_ip).chain([node.addr().ip()]) {
                let found = directory.owner(ip.into());
                assert_eq!(found.as_ref(), owners.get(&ip), "seed {seed}, step {step}: {ip}");
            }
            for network in NETWORKS.map(|text| text.parse::<ipnet::IpNet>().unwrap()) {
                let exists = owners.keys().any(|ip| network.contains(ip));
                assert_eq!(directory.owner(network).is_some(), exists, "seed {seed}, step {step}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reverse_lookup_after_a_change_costs_the_same_in_a_larger_catalog() {
    assert_eq!(allocations_among(20).await, allocations_among(200).await);
}

async fn allocations_among(instances: u8) -> u64 {
    let node = start(1).await;
    let directory = Directory::new(node.clone(), false);
    for number in 0..instances {
        let service = Service::new("web", 80).id(number.to_string()).check("up");
        let address = format!("192.0.2.{number}");
        node.services().register(Service { address, ..service }).await.unwrap();
    }
    let address = IpAddr::from([192, 0, 2, 7]).into();
    assert!(directory.owner(address).is_some());
    node.services().set_health("0", "up", Health::Passing).await.unwrap();

    let before = meter::allocations();
    let owner = directory.owner(address);
    let allocations = meter::allocations() - before;
    assert_eq!(owner, Some(("web".to_owned(), "service")));
    allocations
}

async fn start(seed: u64) -> Node {
    let node = Network::seeded(seed).node("a").start().await.unwrap();
    node.joined().await.unwrap();
    node
}

async fn change(node: &Node, random: &mut Rng) {
    let address = |random: &mut Rng| random.choice(ADDRESSES).unwrap().to_owned();
    let tag = random.choice([TAG_V4, TAG_V6, "wan"]).unwrap().to_owned();
    let id = random.u8(..4).to_string();

    let name = random.choice(["web", "Web", "db"]).unwrap();
    let mut service = Service::new(name, 80).id(&id).check("up");
    service.address = address(random);
    service.tagged_addresses.insert(tag.clone(), (address(random), 80));
    service.checks[0].health = random.choice([Health::Passing, Health::Critical]).unwrap();

    let mut host = ExternalNode::new(random.choice(["x", "X", "y"]).unwrap(), address(random));
    host.tagged_addresses.insert(tag, address(random));

    let services = node.services();
    match random.u8(..6) {
        0 | 1 => services.replace(service).await.unwrap(),
        2 => services.deregister(&id).await.map(drop).unwrap(),
        3 => services.external().register(Registration::new(host).service(service)).await.unwrap(),
        _ => services.external().deregister_node(&host.name).await.unwrap(),
    }
}

/// Reads the whole catalog. The first owner of an address keeps it.
fn all_owners(node: &Node) -> BTreeMap<IpAddr, Owner> {
    let catalog = node.catalog();
    let mut owners = BTreeMap::from([(node.addr().ip(), ("a".to_owned(), "node"))]);
    for host in catalog.external_hosts() {
        for ip in Addresses::of_host(&host).iter().flat_map(Addresses::ips) {
            owners.entry(ip).or_insert((host.name.clone(), "node"));
        }
    }

    let names = catalog.names().borrow().clone();
    for name in names.tags.keys() {
        for instance in &catalog.service(name).instances {
            let service = &instance.service;
            let tagged = [TAG_V4, TAG_V6].map(|tag| service.tagged_addresses.get(tag));
            let texts = tagged.into_iter().flatten().map(|(text, _)| text);
            let ips = texts.chain([&service.address]).filter_map(|text| parse_ip(text));
            for ip in ips.filter(|ip| !ip.is_unspecified()) {
                owners.entry(ip).or_insert((name.to_string(), "service"));
            }
        }
    }
    owners
}
