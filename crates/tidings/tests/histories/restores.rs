//! Histories in which a restore that keeps existing values races with the clients of the same keys.
//!
//! In whichever order the two run, a key ends with what its client was told, so nothing is excused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings::Builder;
use tidings::store::{Change, Restored, Store};
use tidings_proto::base::rng::Rng;
use tidings_store::Bytes;
use tidings_store::io::{Error, Lifetime};
use tidings_store::record::{Score, SortedSet, Value};
use tokio::time::sleep;

use crate::cluster::{Cluster, NAMES, Planted};
use crate::faults::{Fault, Mishap, Stage, millis};
use crate::history::{Failure, History, in_virtual_time, within};
use crate::system::Rule;
use crate::{assert_happened, seeds, sweep};

#[test]
fn a_restore_that_keeps_replaces_no_acknowledged_write() {
    let total = sweep(seeds(8), "restores::", |seed| run(seed, Way::Conditional));
    assert_happened(&total, &["keys restored", "keys kept", "writes checked"], &[]);
}

#[test]
#[ignore = "costly"]
fn a_restore_that_reads_and_then_writes_is_found() {
    for seed in [0, 1] {
        assert!(matches!(run(seed, Way::ReadsFirst), Err(Failure::Store(Rule::Kept, _))));
    }
}

#[test]
fn a_large_hash_becomes_whole_around_the_fields_that_a_client_keeps_writing() {
    with_two_seeds(async |restorer, client| {
        let restoring = begin_large(&restorer, large_hash()).await;
        let mut expected =
            BTreeMap::from_iter(names().map(|name| (name.to_vec(), FILLER.to_vec())));
        for name in names().take_while(|_| !restoring.is_finished()) {
            client.set_fields(LARGE, [(&name, "new")]).await.unwrap();
            expected.insert(name.to_vec(), "new".into());
        }

        assert_eq!(restoring.await.unwrap(), Ok(Restored::Written));
        assert!(expected.values().filter(|value| *value == b"new").count() > 3);
        assert!(client.fields(LARGE).await.unwrap() == expected);
        assert!(client.persist(LARGE).await.unwrap().outcome, "it had its lifetime");
    });
}

#[test]
fn a_large_value_adds_nothing_to_one_that_has_taken_its_place() {
    with_two_seeds(async |restorer, client| {
        let restoring = begin_large(&restorer, large_set()).await;
        let own = Value::Set(vec![bytes("own")]);
        client.put(bytes(LARGE).into(), own, Lifetime::Unlimited).await.unwrap();
        assert_eq!(restoring.await.unwrap(), Ok(Restored::Interrupted));

        let again = restore(&restorer, LARGE, large_set(), Way::Conditional).await;
        assert_eq!(again, Ok(Restored::Superseded));
        assert_eq!(client.elements(LARGE).await.unwrap(), ["own".into()].into());
        assert!(!client.persist(LARGE).await.unwrap().outcome, "it has got no lifetime");
    });
}

#[test]
fn a_repeated_restore_finds_its_values() {
    with_two_seeds(async |restorer, _| {
        for (key, value) in [("a", large_set()), ("b", large_hash()), ("c", saved(0))] {
            for expected in [Restored::Written, Restored::Present] {
                assert_eq!(
                    restore(&restorer, key, value.clone(), Way::Conditional).await,
                    Ok(expected)
                );
            }
        }
    });
}

#[derive(Clone, Copy)]
enum Way {
    /// That of the agent.
    Conditional,
    /// A planted fault.
    ReadsFirst,
}

async fn restore(store: &Store, key: &str, value: Value, way: Way) -> Result<Restored, Error> {
    let name = bytes(key).into();
    match way {
        Way::Conditional => store.put_if_absent(name, value, LIFETIME).await,
        Way::ReadsFirst if store.entry(key).await != Ok(None) => Ok(Restored::Superseded),
        Way::ReadsFirst => store.put(name, value, LIFETIME).await.map(|()| Restored::Written),
    }
}

fn run(seed: u64, way: Way) -> Result<History, Failure> {
    let (outcome, panic) = in_virtual_time(async {
        let cluster = within("is founded", found(seed)).await.map_err(Failure::Stuck)?;
        let mut races = Vec::new();
        for number in 0..KEYS {
            races.push(tokio::spawn(race(cluster.clone(), number, way)));
        }
        sleep(millis(&mut cluster.rng(), RACES_MS)).await;
        Stage::new(&cluster).play(FAULTS[seed as usize / 2 % FAULTS.len()], cluster.rng()).await;

        for race in races {
            let Some(key) = race.await.unwrap() else { continue };
            within("serves its keys", check(&cluster, &key)).await.map_err(Failure::Stuck)??;
        }
        Ok(cluster.end())
    });
    panic.map_or(outcome, |panic| Err(Failure::Panic(panic)))
}

/// Returns the key, if the write of the client was acknowledged.
async fn race(cluster: Arc<Cluster>, number: usize, way: Way) -> Option<String> {
    let mut rng = cluster.rng();
    let key = format!("{{{}}}{number}", number % 3);
    sleep(millis(&mut rng, RACES_MS)).await;
    let client = cluster.node(rng.index(cluster.size()))?.store();
    let restorer = cluster.node(rng.index(cluster.size()))?.store();
    if rng.chance(0.5) {
        client.set(&key, "deleted").await.ok()?;
        client.delete(&key).await.ok()?;
    }

    let pauses = [(); 2].map(|()| millis(&mut rng, 15));
    let restoring = async {
        sleep(pauses[0]).await;
        restore(&restorer, &key, saved(number), way).await
    };
    let writing = async {
        sleep(pauses[1]).await;
        client.set(&key, "new").await
    };
    let (restored, written) = tokio::join!(restoring, writing);

    cluster.count("keys restored", (restored == Ok(Restored::Written)).into());
    cluster.count("keys kept", (restored == Ok(Restored::Superseded)).into());
    written.is_ok().then_some(key)
}

async fn check(cluster: &Cluster, key: &str) -> Result<(), Failure> {
    let entry = loop {
        match cluster.node(0).unwrap().store().entry(key).await {
            Ok(entry) => break entry,
            Err(_) => sleep(PAUSE).await,
        }
    };

    cluster.count("writes checked", 1);
    match entry {
        Some(entry) if entry.value == tidings::store::Value::Bytes("new".into()) => Ok(()),
        other => Err(Failure::Store(Rule::Kept, format!("{key} was written, but has {other:?}"))),
    }
}

/// Three owners and a plain node.
async fn found(seed: u64) -> Arc<Cluster> {
    let describe = |machine, node: Builder| if machine > 0 { node.store() } else { node };
    let cluster = Cluster::new(Rng::from_u64(seed), 4, Planted::Nothing, Box::new(describe)).await;
    let node = cluster.node(0).unwrap();
    let voters = NAMES[1..4].iter().map(ToString::to_string).collect();
    node.consensus().init(voters, false).await.unwrap();
    while node.ring().offers().await.unwrap().len() < 3 {
        sleep(PAUSE).await;
    }

    let plan = node.ring().plan(Change::new()).await;
    node.ring().commit(&plan.unwrap()).await.unwrap();
    sleep(10 * PAUSE).await;
    cluster
}

fn with_two_seeds(script: impl AsyncFn(Store, Store)) {
    for seed in [0, 1] {
        let ((), panic) = in_virtual_time(async {
            let cluster = within("is founded", found(seed)).await.unwrap();
            let [restorer, client] = [0, 1].map(|machine| cluster.node(machine).unwrap().store());
            within("ends the script", script(restorer, client)).await.unwrap();
        });
        assert_eq!(panic, None);
    }
}

/// Returns once the first chunk is there.
async fn begin_large(
    store: &Store,
    value: Value,
) -> tokio::task::JoinHandle<Result<Restored, Error>> {
    let restorer = store.clone();
    let restoring =
        tokio::spawn(async move { restore(&restorer, LARGE, value, Way::Conditional).await });
    while store.get(LARGE).await == Ok(None) {}
    restoring
}

fn saved(number: usize) -> Value {
    let old = bytes("old");
    match number % 4 {
        0 => Value::Bytes(old),
        1 => Value::Set(vec![old]),
        2 => Value::Hash(vec![(old.clone(), old)]),
        _ => Value::Sorted(SortedSet::of([(Score::ZERO, &old[..])])),
    }
}

fn large_hash() -> Value {
    Value::Hash(names().map(|name| (name, FILLER.into())).collect())
}

fn large_set() -> Value {
    Value::Set(names().map(|name| [&name, FILLER].concat().into()).collect())
}

fn names() -> impl Iterator<Item = Bytes> {
    (100..400).map(|number| bytes(&number.to_string()))
}

fn bytes(text: &str) -> Bytes {
    text.as_bytes().into()
}

const FAULTS: [Fault; 4] =
    [Fault::Loss, Fault::Machine(Mishap::Crash), Fault::Partition, Fault::Machine(Mishap::Pause)];
const KEYS: usize = 80;
/// The races begin within this time.
const RACES_MS: u64 = 1500;
const LARGE: &str = "large";
const FILLER: &[u8] = &[b'x'; 4000];
const LIFETIME: Lifetime = Lifetime::For { ms: 3_600_000 };
const PAUSE: Duration = Duration::from_millis(200);
