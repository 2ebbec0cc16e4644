//! Neither a start nor the renewal of an identity holds the values twice.

use tidings_proto::base::clocks::{Dot, Hlc};
use tidings_proto::base::hash::HashKey;
use tidings_proto::membership::facts::FactStore;
use tidings_proto::node::renewal::{Renewal, Successor};
use tidings_proto::state::disk::{DiskPair, entry_change};
use tidings_proto::state::entry::Entry;
use tidings_proto::{Config, Identity, Node, NodeId, Now, Snapshot};

use crate::meter::most_held;

const KEYS: usize = 100;
const VALUE_BYTES: usize = 50_000;

#[test]
fn a_start_frees_each_pair_once_it_has_read_it() {
    let most = most_held(|| assert_holds(&start(), 1));
    assert!(most < KEYS * VALUE_BYTES * 6 / 5, "{most}");
}

#[test]
fn a_renewal_shares_the_values_of_the_old_node() {
    let old = start();
    let with_disk = most_held(|| assert_holds(&renew(&old, Some(&mut pairs(1))), 1));
    let without_disk = most_held(|| assert_holds(&renew(&old, None), 1));
    assert!(with_disk.max(without_disk) < KEYS * VALUE_BYTES / 5, "{with_disk}, {without_disk}");
}

#[test]
fn a_renewal_takes_the_stored_values_where_they_differ() {
    assert_holds(&renew(&start(), Some(&mut pairs(2))), 2);
}

fn pairs(filling: u8) -> impl Iterator<Item = DiskPair> {
    let key = HashKey::for_cluster(&Config::lan().cluster);
    (1..=KEYS as u64).map(move |seq| {
        let entry = Entry {
            keyspace: "kv".into(),
            key: seq.to_be_bytes().into(),
            value: Some(vec![filling; VALUE_BYTES].into()),
            merged: None,
            timestamp: Hlc::new(1, 0),
            dot: Dot { origin: NodeId([9; 16]), seq },
            group: (seq, 1),
            superseded: Default::default(),
            fields: Default::default(),
        };
        let (place, stored) = entry_change(&entry, &key, Now::default());
        (place, stored.unwrap().into_boxed_slice().into_vec())
    })
}

fn start() -> Node {
    let identity = Identity {
        id: NodeId([1; 16]),
        name: "alone".to_owned(),
        addr: "10.0.0.1:7946".parse().unwrap(),
        tags: Vec::new(),
        boot: 1,
        replaces: None,
        fresh: false,
    };
    let state = Snapshot { pairs: pairs(1).collect(), members: None };
    Node::new(Config::lan(), identity, [1; 32], state, FactStore::default(), Now::default())
        .unwrap()
}

fn renew(old: &Node, stored: Option<&mut dyn Iterator<Item = DiskPair>>) -> Node {
    let facts = FactStore::default();
    let next = Successor { id: NodeId([2; 16]), boot: 2, seed: [2; 32], stored, facts };
    Renewal::default().finish(old, next, Now::default()).unwrap()
}

#[track_caller]
fn assert_holds(node: &Node, filling: u8) {
    let view = node.view();
    let values = view.entries("kv", b"").filter_map(|entry| entry.value);
    assert_eq!(values.filter(|value| **value == [filling; VALUE_BYTES]).count(), KEYS);
}
