//! Hosts with another key keep a cluster from starting only if they are not fewer, and never serve.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::join_all;
use tidings::Node;
use tidings::keyring::add_key;
use tidings::testing::Network;
use tidings_proto::base::rng::Rng;
use tidings_sweep::{seeds, sized};
use tokio::time::sleep;

const WITHIN: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Key {
    Right,
    Wrong,
}

struct Fleet {
    network: Network,
    folder: tempfile::TempDir,
    names: Vec<String>,
}

impl Fleet {
    /// Members with data directories that have run together, and are down now.
    async fn after_power_cut(seed: u64, members: usize) -> Fleet {
        let names = Vec::from_iter((0..members).map(|number| format!("n{number}")));
        let folder = tempfile::tempdir().unwrap();
        let fleet = Fleet { network: Network::seeded(seed), folder, names };
        for key in [Key::Right, Key::Wrong] {
            add_key(&fleet.keyring(key), "tidings").unwrap();
        }

        let nodes = fleet.start(0..members, Key::Right).await;
        nodes[0].joined().await.unwrap();
        // A cluster without any key has to start as well.
        if seed.is_multiple_of(2) {
            nodes[0].keyspace("kv").set("key", "value").await.unwrap();
        }
        sleep(WITHIN * 2).await;
        fleet.names.iter().for_each(|name| fleet.network.crash(name));
        fleet
    }

    fn keyring(&self, key: Key) -> PathBuf {
        self.folder.path().join(format!("{key:?}.key"))
    }

    async fn start(&self, hosts: Range<usize>, key: Key) -> Vec<Node> {
        let start = async |name: &String| {
            let node = self.network.node(name).data_dir("data").keyring(self.keyring(key));
            node.join(["n0:7946", "n1:7946", "n2:7946"]).start().await.unwrap()
        };
        join_all(self.names[hosts].iter().map(start)).await
    }
}

async fn count_ready(nodes: &[Node]) -> usize {
    let answers = join_all(nodes.iter().map(|node| node.joined_within(WITHIN))).await;
    answers.into_iter().filter(Result::is_ok).count()
}

#[tokio::test(start_paused = true)]
async fn after_a_power_cut_only_the_majority_with_one_key_is_ready() {
    for seed in seeds(sized(4, 24, 500)) {
        let mut rng = Rng::from_u64(seed);
        let members = [3, 5, 11][rng.index(3)];
        let wrong = 1 + rng.index(members / 2);
        let fleet = Fleet::after_power_cut(seed, members).await;

        let (odd, healthy) = tokio::join!(
            fleet.start(0..wrong, Key::Wrong),
            fleet.start(wrong..members, Key::Right)
        );
        assert_eq!(count_ready(&healthy).await, members - wrong, "seed {seed}");
        sleep(WITHIN).await;
        assert_eq!(count_ready(&odd).await, 0, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rolling_deployment_of_a_wrong_key_stops_at_its_first_host() {
    for members in [2, 3] {
        let fleet = Fleet::after_power_cut(0, members).await;
        let running = fleet.start(0..members, Key::Right).await;
        assert_eq!(count_ready(&running).await, members);

        fleet.network.crash("n0");
        let deployed = fleet.start(0..1, Key::Wrong).await;
        let error = deployed[0].joined_within(WITHIN * 5).await.unwrap_err();
        assert!(error.to_string().contains("no key in common"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_goes_on_once_the_host_that_has_refused_it_is_down() {
    let fleet = Fleet::after_power_cut(0, 5).await;
    let (_odd, healthy) =
        tokio::join!(fleet.start(3..4, Key::Wrong), fleet.start(4..5, Key::Right));
    assert_eq!(count_ready(&healthy).await, 0);

    fleet.network.crash("n3");
    assert_eq!(count_ready(&healthy).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_member_goes_on_once_an_operator_has_removed_the_one_that_refuses_it() {
    let fleet = Fleet::after_power_cut(0, 2).await;
    let (_odd, healthy) =
        tokio::join!(fleet.start(0..1, Key::Wrong), fleet.start(1..2, Key::Right));
    assert_eq!(count_ready(&healthy).await, 0);

    healthy[0].force_leave("n0", false).await.unwrap();
    assert_eq!(count_ready(&healthy).await, 1);
}
