//! What a node accepts comes back the same: at a peer, at a newcomer and after a restart. The values
//! are not round, or are at a limit.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings::flags::ValueType;
use tidings::kv::Policy;
use tidings::merge::{Kind, Operation};
use tidings::testing::Network;
use tidings::{Node, Service};
use tidings_proto::base::rng::Rng;
use tidings_proto::limits::{
    AGGREGATE_VALUE_MAX, EVENT_PAYLOAD_BYTES_MAX, FLAG_VALUE_BYTES_MAX, GOSSIP_BYTES_MAX,
    KEY_BYTES_MAX, LIFETIME_MS_MAX, SMALL_EVENT_BYTES_MAX, VALUE_BYTES_MAX,
};
use tidings_sweep::{seeds, sized};
use tokio::time::{sleep, timeout};

use crate::support::noise;

const SECOND: Duration = Duration::from_secs(1);

/// What the writer `a` has been given and has accepted, by the test's own account.
#[derive(Default)]
struct Written {
    keys: Vec<Key>,
    numbers: Vec<(Kind, i64)>,
    element: Vec<u8>,
    flags: Vec<(String, String)>,
    policy: Policy,
    service: Option<Service>,
    tag: String,
    member_keys: BTreeMap<Vec<u8>, Vec<u8>>,
    contribution: f64,
}

struct Key {
    name: Vec<u8>,
    value: Vec<u8>,
    ttl: Duration,
    flags: u64,
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_value_comes_back_at_a_peer_at_a_newcomer_and_after_a_restart() {
    for seed in seeds(sized(2, 12, 500)) {
        println!("seed {seed}");
        let mut rng = Rng::from_u64(seed);
        let network = Network::seeded(seed);
        let start = async |name: &str| {
            let node = network.node(name).data_dir("data").start().await.unwrap();
            node.joined().await.unwrap();
            node
        };
        let a = start("a").await;
        let b = start("b").await;
        sleep(2 * SECOND).await;

        let mut written = Written::default();
        written.write_keys(&a, &mut rng).await;
        written.write_merging_values(&a, &mut rng).await;
        written.write_flags_and_policy(&a, &mut rng).await;
        written.write_what_a_run_owns(&a, &mut rng).await;
        expect_event(&a, &b, &mut rng).await;

        let newcomer = start("c").await;
        sleep(60 * SECOND).await;
        for node in [&a, &b, &newcomer] {
            written.expect_stored(node).await;
            written.expect_what_a_run_owns(node).await;
            assert_eq!(node.stats().await.unwrap().drop_malformed, 0, "{node:?}");
        }

        // Each is alone then, so that no peer can make up for its disk.
        for name in ["a", "b", "c"] {
            network.crash(name);
        }
        for name in ["a", "b", "c"] {
            let node = start(name).await;
            written.expect_stored(&node).await;
            assert!(!node.query(|view, _| view.has_found_damage()).await.unwrap());
            network.crash(name);
        }
    }
}

impl Written {
    async fn write_keys(&mut self, node: &Node, rng: &mut Rng) {
        let longest = Duration::from_millis(LIFETIME_MS_MAX);
        let nanosecond = Duration::from_nanos(1);

        for number in 0..12 {
            let ttl = 3600 * SECOND + Duration::from_nanos(rng.u64() >> (10 + rng.below(54)));
            let ttls = [ttl, ttl, longest - nanosecond, longest + nanosecond];
            let key = Key {
                name: [vec![number], bytes(rng, KEY_BYTES_MAX - 1)].concat(),
                value: bytes(rng, VALUE_BYTES_MAX),
                ttl: ttls[rng.index(ttls.len())],
                flags: number_at_a_limit(rng) as u64,
            };
            let keyspace = node.keyspace("kv");
            keyspace.set(&key.name, &key.value).ttl(key.ttl).flags(key.flags).await.unwrap();
            self.keys.push(key);
        }
    }

    async fn write_merging_values(&mut self, node: &Node, rng: &mut Rng) {
        let merging = node.keyspace("merging");
        let update = async |kind: Kind, operation| {
            merging.update(kind.as_str(), kind, operation).await.unwrap();
        };

        for kind in [Kind::Counter, Kind::Max, Kind::Min] {
            let number = number_at_a_limit(rng).max(-i64::MAX);
            let operation = if kind == Kind::Counter { Operation::Add } else { Operation::Offer };
            update(kind, operation(number)).await;
            self.numbers.push((kind, number));
        }

        self.element = [vec![0], bytes(rng, KEY_BYTES_MAX - 1)].concat();
        let assign = || Operation::Assign { value: self.element.clone(), read: None };
        update(Kind::Set, Operation::Insert(self.element.clone())).await;
        update(Kind::Register, assign()).await;
        update(Kind::Flag, Operation::Enable).await;

        let name = self.element.clone();
        let operation = Box::new(assign());
        update(Kind::Map, Operation::Field { name, kind: Kind::Register, operation }).await;
    }

    async fn write_flags_and_policy(&mut self, node: &Node, rng: &mut Rng) {
        for (kind, value) in [
            (ValueType::Integer, format!("{:+}", number_at_a_limit(rng))),
            (ValueType::Number, format!("{:e}", f64::MAX * rng.unit())),
            (ValueType::Text, text(rng, FLAG_VALUE_BYTES_MAX)),
        ] {
            node.flags().set(kind.to_string(), kind, &value).await.unwrap();
            self.flags.push((kind.to_string(), value));
        }

        self.policy.lifetime_ms = Some(LIFETIME_MS_MAX >> rng.below(35));
        node.declare("declared", self.policy).await.unwrap();
    }

    /// These end with the writer's process.
    async fn write_what_a_run_owns(&mut self, node: &Node, rng: &mut Rng) {
        let mut service = Service::new("web", number_at_a_limit(rng) as u16);
        service.tags.push(text(rng, 2000));
        service.meta.insert("note".to_owned(), text(rng, 512));
        node.services().register(service.clone()).await.unwrap();
        self.service = Some(service);

        self.tag = text(rng, 255);
        node.set_tag("note", &self.tag).await.unwrap();

        for number in 0..6 {
            let key = [vec![number], bytes(rng, 255)].concat();
            let value = bytes(rng, 64 * 1024);
            node.member_keys().set(&key, &value).await.unwrap();
            self.member_keys.insert(key, value);
        }

        let aggregate = node.aggregate("limit").with_quantiles();
        for value in [f64::MAX, -AGGREGATE_VALUE_MAX.next_up(), f64::NAN] {
            assert!(aggregate.put(value).await.is_err(), "{value} is accepted");
        }
        let values = [AGGREGATE_VALUE_MAX, -AGGREGATE_VALUE_MAX, 1e-300, rng.unit()];
        self.contribution = values[rng.index(values.len())];
        aggregate.put(self.contribution).await.unwrap();
    }

    async fn expect_stored(&self, node: &Node) {
        for key in &self.keys {
            let entry = node.keyspace("kv").entry(&key.name).await.unwrap().expect("the key");
            assert!(entry.value.as_deref() == Some(&key.value[..]), "{node:?}: a value differs");
            assert_eq!(entry.client_flags, key.flags);

            let error = Duration::from_millis(entry.lifetime_ms).abs_diff(key.ttl);
            assert!(error < Duration::from_millis(1), "{node:?}: the TTL is off by {error:?}");
        }

        let merging = node.keyspace("merging");
        let merged = async |kind: Kind| merging.merged(kind.as_str()).await.unwrap().unwrap();
        for &(kind, number) in &self.numbers {
            assert_eq!(merged(kind).await.number(), Some(number.into()), "{kind}");
        }
        let element = &self.element[..];
        assert!(merged(Kind::Set).await.elements().map(|found| &**found).eq([element]));
        assert!(merged(Kind::Register).await.siblings().map(|found| &**found).eq([element]));
        assert!(merged(Kind::Flag).await.is_enabled());
        assert_eq!(merged(Kind::Map).await.register(element).map(|found| &**found), Some(element));

        for (name, value) in &self.flags {
            assert_eq!(&*node.flags().get(name).expect("the flag").value, value);
        }
        let declared = ("declared".to_owned(), Some(self.policy));
        assert!(node.keyspaces().await.unwrap().contains(&declared));
    }

    async fn expect_what_a_run_owns(&self, node: &Node) {
        let instances = node.discover("web").instances();
        let service = self.service.as_ref().unwrap();
        let found = &instances[0].service;
        assert_eq!((found.port, &found.tags), (service.port, &service.tags));
        assert_eq!(found.meta, service.meta);

        assert_eq!(node.members().get("a").unwrap().tag("note"), Some(self.tag.as_str()));

        let snapshot = node.member_keys().snapshot();
        let expected = self.member_keys.iter().map(|(key, value)| (&key[..], &value[..]));
        assert!(snapshot.list("a", "").into_iter().eq(expected), "{node:?}: the keys of a differ");

        let outcome = node.aggregate("limit").read().await.unwrap().expect("the aggregate");
        assert!((outcome.sum / self.contribution - 1.0).abs() < 0.01, "{outcome:?}");
        assert!(outcome.variance.is_finite(), "{outcome:?}");
    }
}

async fn expect_event(sender: &Node, receiver: &Node, rng: &mut Rng) {
    let lengths = [SMALL_EVENT_BYTES_MAX - rng.index(20), EVENT_PAYLOAD_BYTES_MAX];
    let payload = noise(rng.u64(), lengths[rng.index(lengths.len())]);
    let mut events = receiver.watch_events("deploy");

    sender.emit("deploy", payload.clone()).await.unwrap();
    let event = timeout(10 * SECOND, events.next()).await.unwrap().unwrap().unwrap();
    assert!(*event.payload == *payload, "the event differs");
}

/// None, one, about as many as gossip carries, or the most that are allowed.
fn length(rng: &mut Rng, most: usize) -> usize {
    let lengths = [0, 1, GOSSIP_BYTES_MAX + 20 - rng.index(120), rng.index(5000), most];
    lengths[rng.index(lengths.len())].min(most)
}

fn bytes(rng: &mut Rng, most: usize) -> Vec<u8> {
    noise(rng.u64(), length(rng, most))
}

/// Characters of one to four bytes.
fn text(rng: &mut Rng, most_bytes: usize) -> String {
    let pattern = "a\"é€😀";
    let mut text = pattern.repeat(most_bytes / pattern.len() + 1);
    text.truncate(text.floor_char_boundary(length(rng, most_bytes).max(1)));
    text
}

fn number_at_a_limit(rng: &mut Rng) -> i64 {
    let numbers = [i64::MIN, i64::MAX, -1, (1 << 53) + 1, rng.u64() as i64];
    numbers[rng.index(numbers.len())]
}
