//! Hosts move between two clusters with equal names, and their stored data stays behind.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings::errors::{CommandError, JoinError};
use tidings::keyring::add_key;
use tidings::testing::Network;
use tidings::{Node, Service};
use tidings_proto::base::rng::Rng;
use tidings_sweep::{seeds, sized};
use tokio::time::sleep;

const SETTLED: Duration = Duration::from_secs(40);
const CLUSTERS: [&str; 2] = ["production", "staging"];
const HOSTS: usize = 4;

/// Each host is named after the cluster in which it has begun, and so is each key that it writes.
struct Fleet {
    network: Network,
    keyrings: Option<tempfile::TempDir>,
}

fn seeds_of(cluster: &str) -> Vec<String> {
    (0..3).map(|number| format!("{cluster}{number}:7946")).collect()
}

impl Fleet {
    fn new(seed: u64, has_keyrings: bool) -> Fleet {
        let keyrings = has_keyrings.then(|| tempfile::tempdir().unwrap());
        for (folder, cluster) in keyrings.iter().flat_map(|it| CLUSTERS.map(|name| (it, name))) {
            add_key(&folder.path().join(cluster), "tidings").unwrap();
        }
        Fleet { network: Network::seeded(seed), keyrings }
    }

    /// Starts a host with the seeds and the keyring of a cluster.
    async fn start(&self, host: &str, cluster: &str) -> Node {
        let mut node = self.network.node(host).data_dir("data").join(seeds_of(cluster));
        if let Some(folder) = &self.keyrings {
            node = node.keyring(folder.path().join(cluster));
        }
        node.start().await.unwrap()
    }

    async fn cluster(&self, cluster: &str) -> Vec<Node> {
        let mut nodes = Vec::new();
        for number in 0..HOSTS {
            nodes.push(self.start(&format!("{cluster}{number}"), cluster).await);
        }
        for node in &nodes {
            node.joined().await.unwrap();
            node.keyspace("kv").set(node.name(), "value").await.unwrap();
            node.services().register(Service::new(cluster, 80)).await.unwrap();
        }
        nodes
    }

    /// A node that has run alone, and is down now.
    async fn try_alone(&self, trial: impl AsyncFn(&Node)) {
        let alone = self.network.node("trial").data_dir("data").join(["trial:7946"]);
        let node = alone.start().await.unwrap();
        node.joined().await.unwrap();
        trial(&node).await;
        sleep(SETTLED).await;
        self.network.crash("trial");
    }
}

fn home_of(name: &str) -> &str {
    name.trim_end_matches(|it: char| it.is_ascii_digit())
}

/// The clusters from which the members and the keys of a node come.
async fn origins(node: &Node) -> BTreeSet<String> {
    let keys = node.query(|view, _| Vec::from_iter(view.entries("kv", b""))).await.unwrap();
    let keys = keys.iter().map(|entry| String::from_utf8_lossy(&entry.key).into_owned());
    let members = node.members();
    let names = members.iter().map(|member| member.name.to_string()).chain(keys);
    names.map(|name| home_of(&name).to_owned()).collect()
}

async fn assert_apart(node: &Node, context: &str) {
    let own = BTreeSet::from([home_of(node.name()).to_owned()]);
    assert_eq!(origins(node).await, own, "{}, {context}", node.name());
}

async fn is_kept_out(node: &Node) -> bool {
    let cause = match node.joined_within(Duration::from_secs(1)).await {
        Err(JoinError::Timeout { cause, .. }) => Some(cause),
        _ => None,
    };
    matches!(cause, Some(CommandError::OtherCluster { directory, .. }) if directory == "data")
}

async fn write_key(node: &Node) {
    node.keyspace("kv").set("trial", "value").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn nothing_crosses_while_hosts_restart_with_the_seeds_of_either_cluster() {
    for seed in seeds(sized(4, 24, 2000)) {
        let (fleet, mut rng) = (Fleet::new(seed, seed % 2 == 1), Rng::from_u64(seed));
        let mut nodes = fleet.cluster(CLUSTERS[0]).await;
        nodes.extend(fleet.cluster(CLUSTERS[1]).await);
        sleep(SETTLED).await;

        let names = Vec::from_iter(nodes.iter().map(|node| node.name().to_owned()));
        for step in 0..8 {
            // Up to a whole cluster is down at once, so that a host may find only strangers.
            let down = BTreeSet::from_iter((0..=rng.index(5)).map(|_| rng.index(names.len())));
            for &host in &down {
                if rng.chance(0.3) {
                    drop(nodes[host].leave().await); // it may have nobody to hand its keys to
                }
                fleet.network.crash(&names[host]);
            }
            for &host in &down {
                sleep(Duration::from_millis(rng.below(3000))).await;
                nodes[host] = fleet.start(&names[host], CLUSTERS[rng.index(2)]).await;
            }

            sleep(Duration::from_millis(rng.below(25_000))).await;
            for node in &nodes {
                assert_apart(node, &format!("seed {seed}, step {step}")).await;
            }
        }

        // With their own seeds, all find their cluster again.
        for (host, name) in names.iter().enumerate() {
            fleet.network.crash(name);
            nodes[host] = fleet.start(name, home_of(name)).await;
        }
        sleep(SETTLED).await;
        for node in &nodes {
            assert_apart(node, &format!("seed {seed}")).await;
            assert_eq!(node.members().healthy().count(), HOSTS, "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_finds_only_strangers_stays_unready_until_it_is_joined_on_purpose() {
    let fleet = Fleet::new(1, false);
    let (production, staging) = (fleet.cluster("production").await, fleet.cluster("staging").await);
    sleep(SETTLED).await;
    staging.iter().for_each(|node| fleet.network.crash(node.name()));

    // The second start must not take the seeds of the first for former ones.
    for start in 0..2 {
        fleet.network.crash("staging3");
        let moved = fleet.start("staging3", "production").await;
        sleep(SETTLED).await;
        assert!(is_kept_out(&moved).await);
        assert_apart(&production[0], "before the join").await;

        if start == 1 {
            moved.join([production[0].addr()]).await.unwrap();
            moved.joined_within(SETTLED).await.unwrap();
            assert!(moved.keyspace("kv").get("production0").await.unwrap().is_some());
            sleep(SETTLED).await;
            assert_eq!(origins(&production[1]).await.len(), 2);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_seeds_of_a_running_node_merge_nothing() {
    let fleet = Fleet::new(2, false);
    let (production, staging) = (fleet.cluster("production").await, fleet.cluster("staging").await);
    staging[3].set_seed_names(seeds_of("production")).await.unwrap();
    sleep(SETTLED * 3).await;

    for node in production.iter().chain(&staging) {
        assert_apart(node, "after the change").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_node_with_seeds_in_two_clusters_joins_only_one() {
    for seed in seeds(sized(2, 6, 200)) {
        let fleet = Fleet::new(seed, false);
        let mut nodes = fleet.cluster("production").await;
        nodes.extend(fleet.cluster("staging").await);
        let both = [seeds_of("production"), seeds_of("staging")].concat();
        let new = fleet.network.node("new").data_dir("data").join(both).start().await.unwrap();
        new.joined().await.unwrap();
        sleep(SETTLED * 3).await;

        assert_eq!(new.members().healthy().count(), HOSTS + 1, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_a_trial_wait_for_the_seeds_and_enter_no_cluster_with_data() {
    let fleet = Fleet::new(3, false);
    let production = fleet.cluster("production").await;
    fleet.try_alone(write_key).await;

    fleet.network.partition(["trial"]);
    let trial = fleet.start("trial", "production").await;
    sleep(SETTLED).await;
    assert!(is_kept_out(&trial).await);

    fleet.network.heal();
    sleep(SETTLED).await;
    assert!(is_kept_out(&trial).await);
    assert_apart(&production[0], "after the trial").await;
}

#[tokio::test(start_paused = true)]
async fn the_services_of_a_trial_neither_make_it_ready_nor_keep_it_out() {
    let fleet = Fleet::new(4, false);
    let _production = fleet.cluster("production").await;
    let register = async |node: &Node| {
        node.services().register(Service::new("web", 80)).await.map(drop).unwrap();
    };
    fleet.try_alone(register).await;

    fleet.network.partition(["trial"]);
    let trial = fleet.start("trial", "production").await;
    assert!(trial.joined_within(SETTLED).await.is_err());

    fleet.network.heal();
    trial.joined_within(SETTLED).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn stored_keys_enter_an_empty_cluster_but_no_node_that_is_still_joining() {
    let fleet = Fleet::new(5, false);
    fleet.try_alone(write_key).await;
    let first = fleet.start("production0", "production").await;
    let trial = fleet.start("trial", "production").await;
    sleep(SETTLED).await;
    assert!(is_kept_out(&trial).await);
    assert_apart(&first, "while it joins").await;

    let _second = fleet.start("production1", "production").await;
    trial.joined_within(SETTLED).await.unwrap();
    sleep(SETTLED).await;
    assert!(first.keyspace("kv").get("trial").await.unwrap().is_some());
}

/// Otherwise the newcomer would carry its keys to the other seeds.
#[tokio::test(start_paused = true)]
async fn a_trial_that_has_become_a_seed_admits_no_newcomer() {
    let fleet = Fleet::new(6, false);
    let production = fleet.cluster("production").await;
    fleet.try_alone(write_key).await;

    let seeds = ["trial:7946", "production0:7946"];
    let start = |name| fleet.network.node(name).data_dir("data").join(seeds).start();
    let trial = start("trial").await.unwrap();
    let new = start("production9");
    fleet.network.cut_link("production9", "production0");
    let new = new.await.unwrap();
    sleep(SETTLED / 2).await;
    fleet.network.heal();

    sleep(SETTLED).await;
    new.joined_within(SETTLED).await.unwrap();
    assert!(is_kept_out(&trial).await);
    assert_apart(&production[0], "after the newcomer").await;
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_outlives_its_members_and_then_lists_them_keeps_them() {
    let network = Network::seeded(7);
    let start = async |name: &str, seeds: &[&str]| {
        network.node(name).data_dir("data").join(seeds).start().await.unwrap()
    };
    let all = ["a:7946", "b:7946", "c:7946"];
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        nodes.push(start(name, &all[..1]).await);
        nodes.last().unwrap().joined().await.unwrap();
    }
    write_key(&nodes[1]).await;
    for node in nodes.iter().rev() {
        sleep(SETTLED).await;
        node.leave().await.unwrap();
        network.crash(node.name());
    }

    let founder = start("a", &all).await;
    founder.joined_within(SETTLED).await.unwrap();
    founder.keyspace("kv").set("later", "value").await.unwrap();
    let _others = [start("b", &all).await, start("c", &all).await];
    sleep(SETTLED).await;
    assert_eq!(founder.members().healthy().count(), 3);
}

/// Nothing but the names of the seeds connects the survivor with the restored cluster.
#[tokio::test(start_paused = true)]
async fn a_late_survivor_joins_the_cluster_that_has_replaced_its_seeds_at_new_addresses() {
    let fleet = Fleet::new(8, false);
    let old = fleet.cluster("production").await;
    sleep(SETTLED).await;
    old.iter().for_each(|node| fleet.network.crash(node.name()));

    let mut new = Vec::new();
    for lost in &old[..3] {
        fleet.network.erase_disk(lost.name());
        fleet.network.change_address(lost.name());
        new.push(fleet.start(lost.name(), "production").await);
    }
    new[0].joined().await.unwrap();
    new[0].keyspace("kv").set("restored", "value").await.unwrap();

    let survivor = fleet.start("production3", "production").await;
    sleep(SETTLED).await;
    assert!(survivor.keyspace("kv").get("restored").await.unwrap().is_some());
    assert!(new[1].keyspace("kv").get("production3").await.unwrap().is_some());
}
