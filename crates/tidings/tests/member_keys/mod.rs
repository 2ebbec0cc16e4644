//! The keys that members have of their own: their life, their cost and their limits.

pub(crate) mod seeded;

use std::time::Duration;

use tidings::errors::CommandError;
use tidings::member_keys::MemberKeyWatch;
use tidings::members::MemberChange;
use tidings::testing::Network;
use tidings::watch::What;
use tidings::{Builder, Config, Error, Event, Node, Service};
use tokio::time::{Instant, sleep, timeout};

use crate::support::{LIMIT, next, noise};

const SECOND: Duration = Duration::from_secs(1);

async fn joined(builder: Builder) -> Node {
    let node = builder.start().await.unwrap();
    node.joined_within(LIMIT).await.unwrap();
    node
}

async fn cluster<const N: usize>(network: &Network, config: &Config) -> [Node; N] {
    let mut nodes = Vec::new();
    for name in ('a'..).take(N) {
        nodes.push(joined(network.node(name).config(config.clone()).data_dir("data")).await);
    }
    sleep(5 * SECOND).await;
    nodes.try_into().unwrap()
}

async fn write_shards(node: &Node) {
    let shards = (0..1000).map(|shard| (format!("shard/{shard}"), Some(noise(shard, 60))));
    node.member_keys().write(shards).await.unwrap();
}

fn count_at(reader: &Node, member: &str) -> usize {
    reader.member_keys().snapshot().list(member, "").len()
}

/// The next changes, as in `a:ready=yes -b:ready`.
async fn changes(watch: &mut MemberKeyWatch) -> String {
    let mut texts = Vec::new();
    for change in timeout(60 * SECOND, watch.next()).await.expect("a change").expect("a node") {
        let place = format!("{}:{}", change.member.name, change.key.escape_ascii());
        texts.push(match change.value {
            Some(value) => format!("{place}={}", value.escape_ascii()),
            None => format!("-{place}"),
        });
    }
    texts.join(" ")
}

/// What these nodes send until the work is done.
async fn bytes_during(nodes: &[Node], work: impl Future<Output = ()>) -> u64 {
    let sent = async || {
        let mut bytes = 0;
        for node in nodes {
            bytes += node.stats().await.unwrap().bytes_sent();
        }
        bytes
    };

    let before = sent().await;
    work.await;
    sent().await - before
}

#[tokio::test(start_paused = true)]
async fn unchanged_keys_add_only_a_sum_to_each_ping_and_a_change_needs_no_stream() {
    let network = Network::seeded(1);
    let nodes: [Node; 5] = cluster(&network, &Config::lan()).await;
    let without_keys = bytes_during(&nodes, sleep(30 * SECOND)).await;

    for node in &nodes {
        write_shards(node).await;
    }
    sleep(10 * SECOND).await;
    let rewriting = async {
        write_shards(&nodes[0]).await;
        sleep(30 * SECOND).await;
    };
    let with_keys = bytes_during(&nodes, rewriting).await;
    assert!(with_keys <= without_keys + 5 * 30 * 15, "{with_keys} after {without_keys}");

    nodes[0].member_keys().set("ready", "yes").await.unwrap();
    let change = bytes_during(&nodes, sleep(SECOND / 20)).await;
    assert!(change < 1500, "{change} bytes");
    assert!(nodes.iter().all(|reader| count_at(reader, "a") == 1001));
}

#[tokio::test(start_paused = true)]
async fn a_loop_of_writes_does_not_wait_and_ready_arrives_after_all_of_them() {
    let network = Network::seeded(2);
    let [a, b] = cluster(&network, &Config::lan()).await;
    let mut watch = b.member_keys().watch("ready");
    assert_eq!(changes(&mut watch).await, "");

    let began = Instant::now();
    for shard in 0..100 {
        a.member_keys().set(format!("shard/{shard}"), noise(shard, 2000)).await.unwrap();
    }
    a.member_keys().set("ready", "yes").await.unwrap();
    assert_eq!((began.elapsed(), count_at(&a, "a")), (Duration::ZERO, 101));

    assert_eq!(changes(&mut watch).await, "a:ready=yes");
    assert_eq!(count_at(&b, "a"), 101);
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_has_all_keys_once_it_has_joined_and_may_write_before_that() {
    let network = Network::seeded(3);
    let [a, b] = cluster(&network, &Config::lan()).await;
    write_shards(&a).await;
    write_shards(&b).await;
    sleep(SECOND).await;

    let reader = joined(network.node("reader")).await;
    assert_eq!([count_at(&reader, "a"), count_at(&reader, "b")], [1000, 1000]);

    let writer = network.node("writer").start().await.unwrap();
    write_shards(&writer).await;
    sleep(SECOND).await;
    assert_eq!([&a, &b, &reader].map(|node| count_at(node, "writer")), [1000; 3]);
}

#[tokio::test(start_paused = true)]
async fn keys_are_hidden_while_their_member_is_failed_and_return_without_a_transfer() {
    let network = Network::seeded(4);
    let nodes: [Node; 3] = cluster(&network, &Config::lan()).await;
    let [a, b, _] = &nodes;
    write_shards(a).await;
    a.member_keys().set("ready", "yes").await.unwrap();
    sleep(SECOND).await;
    let mut watch = b.member_keys().watch("ready");
    assert_eq!(changes(&mut watch).await, "a:ready=yes");

    network.partition(["a"]);
    assert_eq!(changes(&mut watch).await, "-a:ready");
    assert_eq!([count_at(a, "a"), count_at(b, "a")], [1001, 0]);

    network.heal();
    let returning = async { assert_eq!(changes(&mut watch).await, "a:ready=yes") };
    let bytes = bytes_during(&nodes, returning).await;
    assert!(bytes < 30_000 && count_at(b, "a") == 1001, "{bytes} bytes");
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_members_that_have_left_or_are_forgotten_take_no_memory_and_no_traffic() {
    let network = Network::seeded(5);
    let mut config = Config::lan();
    config.member_retention = 60 * SECOND;
    let [a, _b, _c, leaver, crasher] = cluster(&network, &config).await;
    write_shards(&leaver).await;
    write_shards(&crasher).await;
    sleep(SECOND).await;
    let held = async || a.query(|view, _| view.member_keys_since(0).count()).await.unwrap();
    assert_eq!(held().await, 2);

    leaver.leave().await.unwrap();
    let refused = leaver.member_keys().set("ready", "yes").await;
    assert_eq!(refused, Err(Error::Refused(CommandError::Left)));
    network.crash(crasher.name());
    sleep(20 * SECOND).await;
    assert_eq!((held().await, a.member_keys().snapshot().members().count()), (1, 0));

    let comparisons = a.stats().await.unwrap().signed_syncs;
    sleep(100 * SECOND).await;
    assert_eq!((held().await, a.stats().await.unwrap().signed_syncs), (0, comparisons));
}

#[tokio::test(start_paused = true)]
async fn a_quick_restart_is_an_event_and_takes_all_keys_even_if_the_clock_went_back() {
    let network = Network::seeded(6);
    let [a, b, _c] = cluster(&network, &Config::lan()).await;
    a.member_keys().write([("old", Some("1")), ("ready", Some("yes"))]).await.unwrap();
    sleep(SECOND).await;
    let mut keys = b.member_keys().watch("");
    assert_eq!(changes(&mut keys).await, "a:old=1 a:ready=yes");

    let mut members = b.watch_members();
    let first_run = b.members().get("a").unwrap().run;
    a.set_tag("load", 1).await.unwrap();
    sleep(SECOND).await;

    network.crash("a");
    network.set_clock_error("a", -86_400_000);
    let again = joined(network.node("a").data_dir("data")).await;
    again.member_keys().set("ready", "yes").await.unwrap();
    sleep(SECOND).await;
    assert_eq!(again.id(), a.id());
    assert_eq!(changes(&mut keys).await, "-a:old -a:ready a:ready=yes");

    use MemberChange::{Restart, Update};
    for expected in [(Update, true), (Restart, false), (Update, false)] {
        let seen = next(&mut members, |change| match &change.what {
            What::Event(Event::Member { change, member }) => {
                Some((*change, member.run == first_run))
            }
            _ => None,
        });
        assert_eq!(seen.await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_to_take_a_new_identity_keeps_its_keys_and_its_watches() {
    let network = Network::seeded(7);
    let [a, b, _c] = cluster(&network, &Config::lan()).await;
    let first_id = a.id();
    let mut watch = a.member_keys().watch("later");
    assert_eq!(changes(&mut watch).await, "");
    let config = a.keyspace("config").watch("").await.unwrap().view();
    write_shards(&a).await;

    network.partition(["a"]);
    sleep(30 * SECOND).await;
    b.force_leave("a", true).await.unwrap();
    network.heal();
    sleep(60 * SECOND).await;
    assert_ne!(a.id(), first_id);
    assert_eq!([count_at(&a, "a"), count_at(&b, "a")], [1000, 1000]);

    b.member_keys().set("later", "yes").await.unwrap();
    b.keyspace("config").set("later", "yes").await.unwrap();
    sleep(SECOND).await;
    assert_eq!(changes(&mut watch).await, "b:later=yes");
    assert_eq!(config.get("later"), Ok(Some("yes".into())));

    a.stop().await;
    assert_eq!(watch.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_write_beyond_a_limit_changes_nothing_and_services_have_their_own_room() {
    let network = Network::seeded(8);
    let [a, b] = cluster(&network, &Config::lan()).await;
    let keys = a.member_keys();
    keys.write((0..16_384).map(|key| (key.to_string(), Some("")))).await.unwrap();

    let large = vec![0; 512 << 10];
    let refusals = [
        keys.set("one more", "").await,
        keys.write((0..8).map(|key| (key.to_string(), Some(&large)))).await,
        keys.write([("0", Some("changed")), ("", Some(""))]).await,
    ];
    let expected = [
        CommandError::Full { what: "keys of one member", max: 16_384 },
        CommandError::Full { what: "bytes in the keys of one member", max: 4 << 20 },
        CommandError::KeyLength { bytes: 0 },
    ];
    assert_eq!(refusals, expected.map(|error| Err(Error::Refused(error))));
    assert_eq!(keys.snapshot().get("a", "0"), Some(&b""[..]));

    a.services().register(Service::new("web", 80)).await.unwrap();
    keys.delete("0").await.unwrap();
    sleep(SECOND).await;
    assert_eq!((count_at(&b, "a"), b.discover("web").instances().len()), (16_383, 1));
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_members_that_keep_failing_take_limited_memory() {
    let network = Network::seeded(9);
    let [a] = cluster(&network, &Config::lan()).await;
    let large = vec![0; 512 << 10];
    for number in 0..11 {
        let pod = joined(network.node(format!("pod-{number:02}"))).await;
        pod.member_keys().write((0..7).map(|key| (key.to_string(), Some(&large)))).await.unwrap();
        sleep(SECOND).await;
        network.crash(pod.name());
        sleep(30 * SECOND).await;
    }

    let held = a.query(|view, _| {
        Vec::from_iter(view.member_keys_since(0).map(|member| member.name.to_string()))
    });
    // Nine times 3.5 MiB fit into 32 MiB.
    assert_eq!(held.await.unwrap(), Vec::from_iter((2..11).map(|n| format!("pod-{n:02}"))));
}
