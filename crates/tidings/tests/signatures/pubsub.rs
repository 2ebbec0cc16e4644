//! The relay of pub/sub: what arrives under faults, and how long a publisher waits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings::relay::{Answer, Kind, Relay, Request, Setup};
use tidings::signatures::{Role, Signatures};
use tidings::testing::Network;
use tidings::{Builder, Node, Status};
use tidings_proto::base::rng::Rng;
use tidings_sweep::sized;
use tokio::time::{Instant, sleep};

use crate::signatures::fixture::{Alarms, Fixture};

const SECOND: Duration = Duration::from_secs(1);
const NAMES: [&str; 3] = ["a", "b", "c"];

struct Agent {
    node: Node,
    relay: Relay,
    heard: Arc<Mutex<Vec<usize>>>,
}

impl Agent {
    async fn start(builder: Builder, needs_role: bool) -> Agent {
        let (node, heard) = (builder.start().await.unwrap(), Arc::<Mutex<Vec<_>>>::default());
        let (noted, runtime) = (heard.clone(), tokio::runtime::Handle::current());
        let answer = Box::new(move |request: &Request| {
            let Request::Publish { channel, .. } = request else { panic!("{request:?}") };
            noted.lock().unwrap().push(str::from_utf8(channel).unwrap().parse().unwrap());
            Answer::Counts(vec![1])
        });
        let (delegations, _) = tokio::sync::mpsc::unbounded_channel();
        let relay =
            node.open_relay(Setup { runtime, needs_role, answer, delegations }).await.unwrap();
        for _ in 0..30 {
            if relay.ready().await {
                return Agent { node, relay, heard };
            }
        }
        panic!("{} has not joined", node.name());
    }

    /// Returns how many have answered.
    async fn publish(&self, number: usize, bytes: usize) -> usize {
        let (channel, payload) = (number.to_string().as_bytes().into(), vec![0; bytes].into());
        self.relay
            .send(Request::Publish { kind: Kind::Channel, channel, payload })
            .await
            .given
            .len()
    }

    fn heard(&self) -> Vec<usize> {
        self.heard.lock().unwrap().clone()
    }
}

async fn three(network: &Network) -> [Agent; 3] {
    let start = |name| Agent::start(network.node(name).data_dir("data"), false);
    tokio::join!(start("a"), start("b"), start("c")).into()
}

#[tokio::test(start_paused = true)]
async fn what_is_published_in_reach_arrives_once_and_in_order_under_faults() {
    for seed in 0..sized(2, 10, 500) {
        scenario(seed).await;
    }
}

async fn scenario(seed: u64) {
    let (network, mut rng) = (Network::seeded(seed), Rng::from_u64(seed));
    network.set_delay(SECOND / 1000..=SECOND / 50);
    network.set_loss(0.02);
    let mut agents = three(&network).await;
    let (mut publishers, mut owed) = (Vec::new(), BTreeSet::new());
    for _ in 0..6 {
        let (victim, fault, steps) = (rng.index(3), rng.below(4), rng.below(40));
        let name = NAMES[victim];
        match fault {
            0 => network.partition([name]),
            1 => network.cut_link(name, NAMES[(victim + 1) % 3]),
            2 => network.pause(name),
            _ => network.crash(name),
        }
        for step in 0..steps + 6 {
            if step == steps {
                network.heal();
                if fault == 2 {
                    network.resume(name);
                } else if fault == 3 {
                    agents[victim] = Agent::start(network.node(name).data_dir("data"), false).await;
                }
            }
            let is_well = |agent: usize| step >= steps || agent != victim;
            for from in (0..3).filter(|&from| is_well(from) || fault < 2) {
                let reached = (0..3).filter(|&to| to != from && is_well(from) && is_well(to));
                owed.extend(reached.map(|to| (to, publishers.len())));
                agents[from].publish(publishers.len(), rng.index(300)).await;
                publishers.push(from);
            }
            sleep(Duration::from_millis(rng.below(1500))).await;
        }
        sleep(10 * SECOND).await;
        for (to, agent) in agents.iter().enumerate() {
            let mut latest = BTreeMap::new();
            for number in agent.heard() {
                assert!(latest.insert(publishers[number], number) < Some(number), "seed {seed}");
                owed.remove(&(to, number));
            }
        }
        assert!(owed.is_empty(), "seed {seed}, fault {fault} of {name}: {owed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_member_delays_one_message_and_its_losses_are_reported() {
    let network = Network::seeded(1);
    let [a, b, c] = three(&network).await;
    let alarms = Alarms::of(&a.node);
    let _without_relay = network.node("d").start().await.unwrap();
    assert_eq!(a.publish(0, 0).await, 2);
    network.partition(["c"]);
    let began = Instant::now();
    for number in 1..=70 {
        assert_eq!(a.publish(number, 512 << 10).await, 1);
    }
    assert!(began.elapsed() < 2 * SECOND, "{:?}", began.elapsed());
    assert_eq!(a.relay.lost(), 7, "the others fit into the queue");
    sleep(300 * SECOND).await;
    assert_eq!(a.node.members().get("c").unwrap().status, Status::Failed);
    network.heal();
    a.publish(71, 0).await;
    sleep(20 * SECOND).await;
    assert_eq!((a.relay.lost(), b.heard().len(), c.heard().last()), (70, 72, Some(&71)));
    let lost = alarms.named("pubsub_lost");
    assert!(!lost.is_empty() && lost.len() < 5, "{lost:?}");
    assert!(lost.iter().all(|text| text.starts_with("subscribers at \"c\"")), "{lost:?}");
}

#[tokio::test(start_paused = true)]
async fn where_the_role_is_needed_a_member_without_it_neither_hears_nor_is_heard() {
    let fixture = Fixture::new(1);
    fixture.issue("a", |terms| terms.role(Role::Store));
    fixture.issue("b", |terms| terms.role(Role::Store));
    fixture.issue("x", |terms| terms);
    fixture.issue("y", |terms| terms);
    let start =
        |name, needs_role| Agent::start(fixture.node(name, Signatures::Require), needs_role);
    let (a, b) = (start("a", true).await, start("b", true).await);
    let (x, y) = (start("x", false).await, start("y", true).await);
    assert!(y.relay.lacks_role() && !a.relay.lacks_role());
    assert_eq!((a.publish(1, 0).await, x.publish(2, 0).await), (1, 0));
    sleep(11 * SECOND).await;
    assert_eq!([a.heard(), b.heard(), x.heard(), y.heard()], [vec![], vec![1], vec![], vec![]]);
}
