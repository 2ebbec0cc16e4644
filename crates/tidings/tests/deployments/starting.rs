//! A start tells the truth: about the cluster to the program, and about the program to the cluster.

use std::time::Duration;

use futures_util::future::join_all;
use tidings::services::Health;
use tidings::testing::Network;
use tidings::{Node, Service};
use tidings_proto::base::rng::Rng;
use tidings_sweep::{seeds, sized};
use tokio::time::{sleep, timeout};

use crate::support::LIMIT;

const SECOND: Duration = Duration::from_secs(1);
const MEMBERS: usize = 12;

async fn start_among_seeds(network: &Network, number: usize) -> Node {
    let seeds = (0..MEMBERS).map(|seed| format!("n{seed}:7946"));
    let node = network.node(format!("n{number}")).join(seeds).start().await.unwrap();
    node.joined_within(LIMIT).await.unwrap();
    node
}

/// Each seed has 100 starts.
#[tokio::test(start_paused = true)]
async fn nodes_that_restart_together_join_with_the_members_that_ran_all_along() {
    for seed in seeds(sized(1, 4, 100)) {
        let network = Network::seeded(seed);
        let mut rng = Rng::from_u64(seed);
        (0..MEMBERS).for_each(|number| drop(network.node(format!("n{number}"))));
        let mut nodes =
            join_all((0..MEMBERS).map(|number| start_among_seeds(&network, number))).await;

        for round in 0..25 {
            for node in &nodes {
                node.member_keys().set("ready", "yes").await.unwrap();
            }
            sleep(3 * SECOND).await;

            let mut numbers = Vec::from_iter(0..MEMBERS);
            rng.shuffle(&mut numbers);
            let (restarted, running) = numbers.split_at(4);
            let delays = [(); 4].map(|()| Duration::from_millis(rng.below(20)));

            let restarts = restarted.iter().zip(delays).map(async |(&number, delay)| {
                nodes[number].stop().await;
                sleep(delay).await;
                let node = start_among_seeds(&network, number).await;

                let keys = node.member_keys().snapshot();
                for name in running.iter().map(|&other| nodes[other].name()) {
                    assert!(
                        keys.get(name, "ready").is_some(),
                        "seed {seed}, round {round}: {keys:?}"
                    );
                }
                (number, node)
            });
            for (number, node) in join_all(restarts).await {
                nodes[number] = node;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_service_is_not_healthy_for_a_moment_before_it_is_registered_again() {
    let network = Network::seeded(1);
    let reader = network.node("reader").start().await.unwrap();
    let start = async || network.node("program").data_dir("data").start().await.unwrap();
    let checked = || Service::new("web", 80).id("checked").check("ready");
    let unchecked = || Service::new("web", 81).id("unchecked");
    let healthy = || {
        let instances = reader.discover("web").healthy().instances();
        Vec::from_iter(instances.iter().map(|instance| instance.service.id.clone()))
    };

    let mut program = start().await;
    for has_left in [true, false] {
        program.services().register(checked()).await.unwrap();
        program.services().register(unchecked()).await.unwrap();
        program.services().set_health("checked", "ready", Health::Passing).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(healthy(), ["checked", "unchecked"]);

        if has_left {
            program.leave().await.unwrap();
        }
        program.stop().await;
        sleep(30 * SECOND).await;

        let mut watch = reader.discover("web").healthy().watch();
        assert_eq!(watch.next().await, Some(Vec::new()));
        program = start().await;
        assert_eq!(timeout(60 * SECOND, watch.next()).await.ok(), None);
        assert_eq!(reader.discover("web").instances().len(), 2);

        for restored in program.services().list() {
            program.services().register(Service::clone(&restored)).await.unwrap();
        }
        sleep(SECOND).await;
        assert_eq!(healthy(), ["unchecked"]);
    }
}
