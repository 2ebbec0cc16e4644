//! Parts of the protocol without a simulated network: the test carries every packet itself, so it can
//! lose exactly the ones that matter.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use tidings_proto::base::policy::SERVICES;
use tidings_proto::config::{Broadcast, Reconciliation};
use tidings_proto::io::{
    Command, CommandError, CommandId, Event, Input, JoinFailure, Outbox, Output, Reply,
    RequestError, Stats,
};
use tidings_proto::membership::facts::FactStore;
use tidings_proto::{Config, Identity, Node, NodeId, Now, Snapshot, Time};

/// Nodes, and what happened to them.
struct Hands {
    nodes: Vec<Node>,
    now: Now,
    events: Vec<(usize, Event)>,
    replies: Vec<Result<Reply, CommandError>>,
    /// This node receives nothing.
    deaf: Option<usize>,
}

fn addr(node: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, node as u8 + 1], 7946))
}

/// The upper half gives a member its place in the tree. With equal places, there are no branches.
fn id(number: u128) -> NodeId {
    NodeId::from_u128(number << 64)
}

impl Hands {
    fn new(names: &[&str], config: &Config) -> Hands {
        let now = Now { mono: Time::from_secs(100), wall_ms: 1_800_000_000_000 };
        let node = |(n, name): (usize, &&str)| {
            let identity = Identity {
                id: id(n as u128 + 1),
                name: (*name).to_owned(),
                addr: addr(n),
                tags: Vec::new(),
                boot: 1,
                replaces: None,
                fresh: true,
            };
            let seed = [n as u8; 32];
            let facts = FactStore::default();
            Node::new(config.clone(), identity, seed, Snapshot::default(), facts, now).unwrap()
        };
        let nodes = names.iter().enumerate().map(node).collect();
        let mut hands = Hands { nodes, now, events: Vec::new(), replies: Vec::new(), deaf: None };
        (0..names.len()).for_each(|n| hands.give(n, Input::Tick));
        hands
    }

    /// All nodes join the first one.
    fn cluster(names: &[&str], config: &Config) -> Hands {
        let mut hands = Hands::new(names, config);
        for n in 1..names.len() {
            hands.command(n, Command::Join { addrs: vec![addr(0)], retry: true });
        }
        hands.run_for(Duration::from_secs(2));
        hands
    }

    fn command(&mut self, node: usize, command: Command) {
        self.give(node, Input::Command { id: CommandId(1), command });
    }

    /// Handles an input and everything that follows from it at the same time.
    fn give(&mut self, node: usize, input: Input<'_>) {
        let mut out = Outbox::default();
        self.nodes[node].handle(self.now, input, &mut out);
        let mut queue: VecDeque<(usize, Outbox)> = VecDeque::from([(node, out)]);
        while let Some((from, out)) = queue.pop_front() {
            for item in out.items {
                let handle = |nodes: &mut Vec<Node>, to: usize, input: Input<'_>| {
                    let mut next = Outbox::default();
                    nodes[to].handle(self.now, input, &mut next);
                    next
                };
                match item {
                    Output::Datagram { to, bytes } => {
                        let Some(to) = self.listener(to) else { continue };
                        let bytes = &out.bytes[bytes];
                        let input = Input::Datagram { from: addr(from), sender: None, bytes };
                        let next = handle(&mut self.nodes, to, input);
                        queue.push_back((to, next));
                    }
                    Output::Request { to, id, bytes, .. } => {
                        let Some(to) = self.listener(to) else {
                            let input = Input::Response { id, result: Err(RequestError::Timeout) };
                            queue.push_back((from, handle(&mut self.nodes, from, input)));
                            continue;
                        };
                        let bytes = &out.bytes[bytes];
                        let input = Input::Request { from: addr(from), sender: None, id, bytes };
                        let mut served = handle(&mut self.nodes, to, input);
                        let is_response = |item: &Output| matches!(item, Output::Response { .. });
                        if let Some(at) = served.items.iter().position(is_response)
                            && let Output::Response { bytes, .. } = served.items.remove(at)
                        {
                            let result = Ok(&served.bytes[bytes]);
                            let next =
                                handle(&mut self.nodes, from, Input::Response { id, result });
                            queue.push_back((from, next));
                        }
                        queue.push_back((to, served));
                    }
                    Output::Event(event) => self.events.push((from, event)),
                    Output::Reply { result, .. } => self.replies.push(result),
                    Output::Response { .. } | Output::Persist(_) => {}
                }
            }
        }
    }

    fn listener(&self, at: SocketAddr) -> Option<usize> {
        (0..self.nodes.len()).find(|&n| addr(n) == at && self.deaf != Some(n))
    }

    fn run_for(&mut self, span: Duration) {
        let until = self.now.mono + span;
        loop {
            let due = (0..self.nodes.len()).min_by_key(|&n| self.nodes[n].next_deadline());
            let due = due.expect("there are nodes");
            let at = self.nodes[due].next_deadline().max(self.now.mono);
            if at > until {
                break;
            }
            self.now.wall_ms += at.since(self.now.mono).as_millis() as u64;
            self.now.mono = at;
            self.give(due, Input::Tick);
        }
        self.now.mono = until;
    }

    fn holds(&self, node: usize, key: &str) -> bool {
        self.nodes[node].view().entry("kv", key.as_bytes()).is_some()
    }
}

#[test]
fn a_node_with_a_taken_name_is_refused() {
    let mut hands = Hands::new(&["a", "b", "b"], &Config::local());
    for n in [1, 2] {
        hands.command(n, Command::Join { addrs: vec![addr(0)], retry: false });
        hands.run_for(Duration::from_secs(5));
    }
    let refused = |reply: &Result<Reply, CommandError>| {
        matches!(reply, Err(CommandError::JoinFailed { reason: JoinFailure::NameTaken, .. }))
    };
    assert!(hands.replies.iter().any(refused), "{:?}", hands.replies);
    assert_eq!(hands.nodes[0].view().alive(), 2, "the second b is no member");
}

/// Without gossip, only syncs deliver writes. Each method has to do it alone.
#[test]
fn each_method_of_sync_delivers_what_differs() {
    // Method, keys written, and the counter of the method that must have been used.
    let cases: [(Reconciliation, usize, fn(&Stats) -> u64); 5] = [
        (Reconciliation::Auto, 1, |stats| stats.syncs_single),
        (Reconciliation::Auto, 40, |stats| stats.syncs_digest), // one writer: vectors are short
        (Reconciliation::Sketch, 40, |stats| stats.syncs_sketch),
        (Reconciliation::Merkle, 40, |stats| stats.syncs_merkle),
        (Reconciliation::Digest, 40, |stats| stats.syncs_digest),
    ];
    for (method, keys, used) in cases {
        let config =
            Config { reconciliation: method, broadcast: Broadcast::Gossip, ..Config::local() };
        let mut hands = Hands::cluster(&["a", "b"], &config);
        let write = |hands: &mut Hands, keys: std::ops::Range<usize>| {
            let write = |n| (format!("key/{n}").into_bytes(), Some(b"value".to_vec()));
            let command =
                Command::Write { keyspace: "kv".to_owned(), writes: keys.map(write).collect() };
            hands.command(0, command);
        };
        write(&mut hands, 0..50);
        hands.run_for(Duration::from_secs(1));
        assert!(hands.holds(1, "key/49"), "gossip delivers it");
        // The other node misses the next writes, and the gossip about them ends.
        hands.deaf = Some(1);
        write(&mut hands, 50..50 + keys);
        hands.run_for(Duration::from_millis(150));
        let last = format!("key/{}", 49 + keys);
        assert!(!hands.holds(1, &last));
        hands.deaf = None;
        hands.run_for(Duration::from_secs(10));
        assert!(hands.holds(1, &last), "{method}: {keys} keys");
        let total: u64 = hands.nodes.iter().map(|node| used(node.stats())).sum();
        assert!(total > 0, "{method}: another method delivered {keys} keys");
    }
}

#[test]
fn an_event_takes_another_branch_around_a_member_that_is_gone() {
    let config = Config { broadcast: Broadcast::Tree, ..Config::local() };
    let names = ["a", "b", "c", "d", "e", "f"];
    let mut hands = Hands::cluster(&names, &config);
    assert_eq!(hands.nodes[0].view().alive(), names.len());
    for deaf in 1..names.len() {
        hands.deaf = Some(deaf);
        hands.events.clear();
        let command = Command::Emit { name: "deploy".to_owned(), payload: b"7".to_vec() };
        hands.command(0, command);
        hands.run_for(Duration::from_secs(1));
        let has = |node: usize| {
            hands.events.iter().any(|(at, e)| *at == node && matches!(e, Event::User(_)))
        };
        let missing: Vec<usize> = (0..names.len()).filter(|&n| n != deaf && !has(n)).collect();
        assert!(missing.is_empty(), "without {deaf}, {missing:?} did not get the event");
        hands.deaf = None;
        hands.run_for(Duration::from_secs(5));
    }
    let moved: u64 = hands.nodes.iter().map(|node| node.stats().branches_moved).sum();
    assert!(moved > 0, "no branch was moved");
}

#[test]
fn a_node_changes_only_its_own_services_and_deletes_those_without_an_owner() {
    let mut hands = Hands::cluster(&["a", "b", "c"], &Config::local());
    let key = |owner: u128| [&id(owner).0[..], b"web"].concat();
    let offer = |hands: &mut Hands, owner: u128, value: Option<&[u8]>| {
        hands.replies.clear();
        let writes = vec![(key(owner), value.map(<[u8]>::to_vec))];
        hands.command(0, Command::Offer { writes });
        hands.replies.remove(0)
    };
    let refused = Err(CommandError::Reserved { keyspace: SERVICES.to_owned() });
    assert!(offer(&mut hands, 1, Some(b"here")).is_ok());
    assert_eq!(offer(&mut hands, 2, Some(b"there")), refused);
    assert_eq!(offer(&mut hands, 2, None), refused, "b is alive");
    assert_eq!(offer(&mut hands, 9, Some(b"there")), refused);
    assert!(offer(&mut hands, 9, None).is_ok(), "no member has this identity");
    let stored = hands.nodes[2].view().entry(SERVICES, &key(1)).and_then(|entry| entry.value);
    assert_eq!(stored.as_deref(), Some(&b"here"[..]));
}
