//! Which side of a network partition takes itself for connected, in a cluster without Raft.

use std::time::Duration;

use tidings::Node;
use tidings::members::ConnectionState::{self, Connected, Isolated, Joining};
use tidings::testing::Network;
use tidings_sweep::{seeds, sized};
use tokio::time::sleep;

const SETTLED: Duration = Duration::from_secs(60);

async fn start(network: &Network, number: usize, seeds: usize) -> Node {
    let seeds = (0..seeds).map(|seed| format!("n{seed}:7946"));
    network.node(format!("n{number}")).data_dir("data").join(seeds).start().await.unwrap()
}

/// The first hosts are the seeds.
async fn cluster(network: &Network, members: usize, seeds: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..members {
        nodes.push(start(network, number, seeds).await);
    }
    sleep(SETTLED).await;
    assert_eq!(connected(&nodes), Vec::from_iter(0..members));
    nodes
}

fn connected(nodes: &[Node]) -> Vec<usize> {
    (0..nodes.len()).filter(|&number| nodes[number].connection() == Connected).collect()
}

fn age(state: ConnectionState) -> Option<Duration> {
    let Isolated { age } = state else { panic!("{state:?}") };
    age
}

#[tokio::test(start_paused = true)]
async fn at_most_one_side_of_a_partition_is_connected() {
    // The members, the seeds among them, one side, and the members that stay connected.
    let cases: [(_, _, &[usize], &[usize]); 6] = [
        (6, 3, &[0, 1, 2], &[0, 1, 2]),
        (6, 1, &[0, 1, 2], &[0, 1, 2]),
        (6, 2, &[1, 2, 3], &[]),
        (3, 3, &[0], &[1, 2]),
        (3, 1, &[0], &[1, 2]),
        (2, 1, &[0], &[]),
    ];
    for seed in seeds(sized(1, 4, 200)) {
        for (members, seeds, side, expected) in cases {
            let network = Network::seeded(seed);
            let nodes = cluster(&network, members, seeds).await;
            network.partition(side.iter().map(|&number| nodes[number].name()));

            // No side may take its own vote on the roll, or the passing of time, for evidence.
            for minutes in [1, 6] {
                sleep(SETTLED * minutes).await;
                assert_eq!(connected(&nodes), expected, "seed {seed}, {side:?} of {members}");
            }
            for node in nodes.iter().filter(|node| node.connection() != Connected) {
                let age = age(node.connection()).unwrap();
                assert!((SETTLED * 7..SETTLED * 8).contains(&age), "seed {seed}: {age:?}");
            }

            network.heal();
            sleep(SETTLED).await;
            assert_eq!(connected(&nodes).len(), members, "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn closed_ports_isolate_together_but_not_one_by_one_and_force_leave_ends_that() {
    for (pause, is_isolated) in [(Duration::ZERO, true), (Duration::from_secs(15), false)] {
        let network = Network::seeded(1);
        let nodes = cluster(&network, 5, 1).await;
        for node in &nodes[..3] {
            network.crash(node.name());
            sleep(pause).await;
        }
        sleep(SETTLED).await;
        assert_eq!(connected(&nodes[3..]).is_empty(), is_isolated);

        for node in &nodes[..3] {
            nodes[3].force_leave(node.name(), false).await.unwrap();
        }
        sleep(SETTLED).await;
        assert_eq!(connected(&nodes[3..]), [0, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_restart_behind_a_partition_know_no_age_and_a_new_one_is_joining() {
    for side in [&[4][..], &[3, 4]] {
        let network = Network::seeded(2);
        let mut nodes = cluster(&network, 5, 3).await;
        side.iter().for_each(|&number| network.crash(nodes[number].name()));
        network.partition(side.iter().map(|&number| nodes[number].name()));
        for &number in side {
            nodes[number] = start(&network, number, 3).await;
        }

        assert_eq!(nodes[4].connection(), Joining);
        nodes[4].joined().await.unwrap();
        for _ in 0..2 {
            assert_eq!(age(nodes[4].connection()), None, "{side:?}");
            sleep(SETTLED * 2).await;
        }

        network.heal();
        sleep(SETTLED).await;
        assert_eq!(connected(&nodes).len(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_in_a_healthy_cluster_is_connected_as_soon_as_it_has_joined() {
    let network = Network::seeded(3);
    let mut nodes = cluster(&network, 3, 3).await;
    for (number, node) in nodes.iter_mut().enumerate() {
        network.crash(node.name());
        *node = start(&network, number, 3).await;
        node.joined().await.unwrap();
        assert_eq!(node.connection(), Connected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sole_seed_and_its_neighbour_agree_on_vanished_hosts() {
    let network = Network::seeded(4);
    let nodes = cluster(&network, 7, 1).await;
    for node in &nodes[2..] {
        node.services().register(tidings::Service::new("web", 80)).await.unwrap();
    }
    sleep(SETTLED).await;
    network.partition(["n0", "n1"]);
    sleep(SETTLED).await;

    for node in &nodes[..2] {
        assert_eq!(node.discover("web").healthy().try_instances(), Ok(Vec::new()));
    }
}
