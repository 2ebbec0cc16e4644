//! A test rig for one component without a cluster. The test drives the component by hand; the
//! others only supply the state that it reads.

use std::net::SocketAddr;
use std::time::Duration;

use super::env::Env;
use super::gossip::{Gossip, GossipCx};
use super::majority::{Majorities, MajorityCx};
use super::replica::{Replica, ReplicaCx};
use super::swim::{Swim, SwimCx};
use super::{Identity, own_record};
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::time::{Now, Time};
use crate::config::Config;
use crate::io::{CommandId, Output};
use crate::membership::facts::{FactStore, Facts};
use crate::membership::table::Slot;
use crate::state::disk::Recovered;
use crate::state::store::Store;

/// The components and the outbox of one node, by default node 1.
pub(crate) struct Alone {
    pub env: Env,
    pub gossip: Gossip,
    pub swim: Swim,
    pub majority: Majorities,
    pub replica: Replica,
}

pub(crate) fn identity(number: u8) -> Identity {
    Identity {
        id: NodeId([number; 16]),
        name: format!("n{number}"),
        addr: addr(number),
        tags: Vec::new(),
        boot: u64::from(number),
        replaces: None,
        fresh: true,
    }
}

pub(crate) fn addr(number: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number], 7946))
}

impl Alone {
    pub(crate) fn new(config: Config) -> Alone {
        Alone::with_identity(config, &identity(1))
    }

    pub(crate) fn with_identity(config: Config, me: &Identity) -> Alone {
        let (seed, key) = ([7; 32], HashKey::for_cluster(&config.cluster));
        let now = Now { mono: Time::ZERO + Duration::from_secs(1), wall_ms: 1_800_000_000_000 };
        let (own, precedence) = own_record(&key, &config, me, None, now).expect("a short name");
        let own = (FactStore::default(), own, precedence);
        let store = Store::with_limits(key, config.durable, config.limits);
        let env = Env::new(config.clone(), key, me, &seed, &Recovered::default(), now);
        Alone {
            gossip: Gossip::new(&config, &seed, now.mono),
            swim: Swim::new(&config, me.id, &seed, own, now.mono),
            replica: Replica::new(&config, me.id, &seed, store, &Recovered::default(), now),
            majority: Majorities::new(&env),
            env,
        }
    }

    /// Adds another live member.
    pub(crate) fn add_member(&mut self, number: u8) -> Slot {
        self.add_member_with(number, |_| {})
    }

    /// Adds another live member with changed facts.
    pub(crate) fn add_member_with(&mut self, number: u8, change: impl FnOnce(&mut Facts)) -> Slot {
        let record =
            own_record(&self.env.key, &self.env.config, &identity(number), None, self.env.now);
        let (mut facts, precedence) = record.expect("a short name");
        change(&mut facts);
        self.swim.insert(facts, precedence, self.env.now.mono)
    }

    /// Advances the clock. Timers do not run until the test calls them.
    pub(crate) fn wait(&mut self, span: Duration) {
        let Now { mono, wall_ms } = self.env.now;
        self.env.now = Now { mono: mono + span, wall_ms: wall_ms + span.as_millis() as u64 };
    }

    pub(crate) fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(&mut self.env, &mut self.gossip, &self.replica)
    }

    /// Writes a key of the keyspace `kv`.
    pub(crate) fn set(&mut self, key: &str) {
        let writes = vec![(key.into(), Some(b"v".to_vec()))];
        self.replica().write(CommandId(1), "kv".to_owned(), writes, None, 0);
    }

    pub(crate) fn swim(&mut self) -> SwimCx<'_> {
        SwimCx {
            env: &mut self.env,
            gossip: &mut self.gossip,
            swim: &mut self.swim,
            counted: &self.majority,
            state: &self.replica,
        }
    }

    pub(crate) fn majority(&mut self) -> MajorityCx<'_> {
        let Alone { env, gossip, swim, majority, replica } = self;
        MajorityCx { env, gossip, swim, majority, state: replica }
    }

    pub(crate) fn replica(&mut self) -> ReplicaCx<'_> {
        ReplicaCx {
            env: &mut self.env,
            gossip: &mut self.gossip,
            swim: &mut self.swim,
            majority: &self.majority,
            replica: &mut self.replica,
        }
    }

    /// Returns the destinations of all datagrams since the last call.
    pub(crate) fn sent_to(&mut self) -> Vec<SocketAddr> {
        let items = std::mem::take(&mut self.env.out.items);
        let to = |item: &Output| match item {
            Output::Datagram { to, .. } => Some(*to),
            _ => None,
        };
        items.iter().filter_map(to).collect()
    }
}
