//! The protocol state machine of one node. It routes each input to the component that owns it and
//! collects output and timers.
//!
//! | component | owns |
//! |---|---|
//! | `lifecycle` | starting, joining and leaving |
//! | `receipts`, `aggregates` | proofs of which members applied a write; values over all members |
//! | `signed` | signed documents and revocations, if signatures are on; the keys of members |
//! | `replica` | replicated keys and user events: writes, the disk, sync, garbage collection |
//! | `majority` | the roll of the members that count, and what this node may own |
//! | `swim` | the member table, probes, suspicions, failure verdicts |
//! | `gossip` | the sending of updates, the choice of peers, rate limits |
//! | `env` | what all share: settings, identity, counters, the disk journal, pending requests |
//!
//! A component keeps its fields private, and names only those below it in this table. It runs
//! through a context, such as `SwimCx`, that borrows the ones it needs. What a component above it
//! must do, it reports as a notice.
//!
//! | file | what the router itself does |
//! |---|---|
//! | `components` | creates the contexts, runs the timers and delivers the notices |
//! | `commands`, `settings` | dispatches user commands and new settings |
//! | `packets`, `probes`, `tree_packets` | dispatches the frames of datagrams |
//! | `backlog` | orders the datagrams that wait; the caller owns it |
//! | `requests`, `serving` | dispatches the responses to requests, and the requests of peers |
//! | `long_responses` | carries a response in pieces if it is too long for one message |
//! | `trusting` | takes certificates, and dispatches the commands for signed state |
//! | `member_keys` | creates the component for the keys of members, and shows them |
//! | `room` | takes the measured memory, and shows what uses it |
//! | `view`, `signed_view` | read-only access for the library, HTTP and tests |

mod acl;
mod aggregates;
#[cfg(test)]
mod alone;
pub mod backlog;
mod commands;
mod components;
mod env;
mod gossip;
mod lifecycle;
mod long_responses;
mod majority;
mod member_keys;
mod packets;
mod probes;
mod progress;
mod receipts;
pub mod renewal;
mod replica;
mod requests;
mod room;
mod serving;
mod settings;
mod signed;
mod signed_view;
mod swim;
mod tree_packets;
mod trusting;
mod view;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::base::clocks::Hlc;
use crate::base::hash::HashKey;
use crate::base::policy::ACL;
use crate::base::policy::LOGS;
use crate::base::time::{Now, Time};
use crate::config::Config;
use crate::detection::connection::WitnessKind;
use crate::io::{Alarm, CommandError, Contribution, Event, Input, Outbox, Output, Stats};
use crate::membership::facts::{FactStore, Facts};
use crate::membership::known::Known;
use crate::membership::record::{Precedence, Standing, record_checksum};
use crate::signed::collection::Collection;
use crate::state::disk::{self, DiskPair, Reserved};
use crate::state::store::Store;
use crate::trust::Trust;
use crate::trust::certificate::Role;
use crate::trust::verifier::Verifier;
use aggregates::Aggregates;
use env::guard::Guard;
use env::{Env, Phase};
use gossip::Gossip;
use lifecycle::Lifecycle;
use long_responses::Transfers;
use majority::Majorities;
use receipts::Receipts;
use replica::Replica;
use signed::Signed;
use swim::Swim;

pub use env::{Identity, Usage};
pub use gossip::pace::PaceStatus;
pub use majority::attendance::Majority;
#[doc(hidden)]
pub use room::KeyspaceUse;
#[doc(hidden)]
pub use signed::KeyDelivery;
#[doc(hidden)]
pub use swim::former_seeds::SeedSettings;
pub use swim::past::{Measurement, PastSuspicion};
pub use swim::report::{Evidence, SuspicionLevel};
pub use view::{Contact, EntryView, FlagView, View};

/// State recovered at the start: the pairs of all [`Persist`](crate::io::Output::Persist)
/// transactions and, in simulations, members that are known from the beginning.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub pairs: Vec<(Vec<u8>, Vec<u8>)>,
    /// Live members at incarnation 1. All nodes of a simulation share this table.
    pub members: Option<Arc<Known>>,
}

/// What a node starts with.
struct Inheritance<'a> {
    pairs: &'a mut dyn Iterator<Item = DiskPair>,
    members: Option<&'a Known>,
    /// The store of the node that it replaces in a renewal.
    predecessor: Option<&'a Store>,
}

/// One node of the cluster. The table in the module documentation lists the file for each task.
pub struct Node {
    env: Env,
    gossip: Gossip,
    swim: Swim,
    majority: Majorities,
    replica: Replica,
    signed: Option<Box<Signed>>,
    member_keys: Option<Box<Signed>>,
    aggregates: Aggregates,
    receipts: Receipts,
    lifecycle: Lifecycle,
    transfers: Transfers,
    housekeeping: Time,
    deadline: Time,
}

impl Node {
    /// Creates a node. `config` must have passed [`Config::check`]. Fails if the name or the tags
    /// exceed their limits.
    pub fn new(
        config: Config,
        identity: Identity,
        seed: [u8; 32],
        recovered: Snapshot,
        facts: FactStore,
        now: Now,
    ) -> Result<Node, CommandError> {
        Node::with_trust(config, identity, seed, recovered, facts, now, None)
    }

    /// The same for a node that signs if it has `trust`. Its id must then be bound to its name, and
    /// the caller must prove the sender of each request and response, and of datagrams where it can.
    #[doc(hidden)]
    pub fn with_trust(
        config: Config,
        identity: Identity,
        seed: [u8; 32],
        recovered: Snapshot,
        facts: FactStore,
        now: Now,
        trust: Option<Trust>,
    ) -> Result<Node, CommandError> {
        let pairs = &mut recovered.pairs.into_iter();
        let state = Inheritance { pairs, members: recovered.members.as_deref(), predecessor: None };
        Node::assemble(config, identity, seed, state, facts, now, trust)
    }

    /// The same with pairs that are read one by one, so that the state is never in memory twice.
    #[doc(hidden)]
    pub fn load(
        config: Config,
        identity: Identity,
        seed: [u8; 32],
        pairs: &mut dyn Iterator<Item = DiskPair>,
        facts: FactStore,
        now: Now,
        trust: Option<Trust>,
    ) -> Result<Node, CommandError> {
        let state = Inheritance { pairs, members: None, predecessor: None };
        Node::assemble(config, identity, seed, state, facts, now, trust)
    }

    fn assemble(
        config: Config,
        mut identity: Identity,
        seed: [u8; 32],
        Inheritance { pairs, members, predecessor }: Inheritance<'_>,
        facts: FactStore,
        now: Now,
        trust: Option<Trust>,
    ) -> Result<Node, CommandError> {
        let key = HashKey::for_cluster(&config.cluster);
        let mut store = Store::with_limits(key, config.durable, config.limits);
        let disk = disk::recover_beside(predecessor, pairs, &mut store, &key, now);
        let status = swim::tags::take_status_tags(&mut identity.tags);
        let (own, precedence) = own_record(&key, &config, &identity, disk.reserved, now)?;
        let mut env = Env::new(config, key, &identity, &seed, &disk, now);
        if let Some(trust) = &trust {
            let mut verifier = Verifier::new(&env.config.cluster, trust.verify);
            verifier.set_authorities(&trust.authorities);
            signed::recover_verifier(&disk.signed, &mut verifier);
            // A certificate may expire before a renewal. The node then waits for the next one.
            if predecessor.is_none() {
                let me = (identity.id, identity.name.as_str());
                trusting::check_trust(trust, &verifier, me, &env.config, now.wall_ms)?;
            }
            let kept = trust.without_revocations();
            env.guard = Some(Box::new(Guard::new(kept, verifier, identity.addr)));
        }
        let own = swim::tags::first_facts(&env, own, &status, precedence.incarnation)?;
        let sum = record_checksum(&key, precedence.incarnation, &own.bytes);
        let (config, precedence) = (&env.config, Precedence { sum, ..precedence });
        let mut node = Node {
            gossip: Gossip::new(config, &seed, now.mono),
            swim: Swim::new(config, identity.id, &seed, (facts, own, precedence), now.mono),
            majority: Majorities::new(&env),
            replica: Replica::new(config, env.writer, &seed, store, &disk, now),
            signed: trust
                .as_ref()
                .map(|_| Box::new(Signed::new(Collection::SignedState, now.mono))),
            member_keys: None,
            aggregates: Aggregates::new(&seed),
            receipts: Receipts::new(&seed),
            lifecycle: Lifecycle::default(),
            transfers: Transfers::default(),
            housekeeping: now.mono + housekeeping_interval(config),
            deadline: Time::NEVER,
            env,
        };
        node.swim.begin_with_status(status);
        node.replica().recover_flags();
        node.replica().read_modes();
        node.swim.restore_seeds(&disk, &node.replica);
        node.lifecycle().rejoin(&disk.members);
        node.swim.restore(&disk, members, now.mono);
        node.majority.restore(&disk.roll, members, &node.env);
        if let Some((mut signed, trust)) = node.signed().zip(trust) {
            trust.revocations.into_iter().for_each(|revocation| signed.revoke(revocation));
            trust.delegations.into_iter().for_each(|delegation| signed.delegate(delegation));
            signed.recover(&disk.signed);
            // What the disk held is no change. A cleared outbox would keep room for all of it.
            node.env.out = Outbox::default();
        }
        if node.env.journal.unreadable > 0 {
            node.replica.on_records_skipped(&disk.members, now.mono);
        }
        Ok(node)
    }

    /// Handles one input and appends all output to `out`. Call it with [`Input::Tick`] once after
    /// `new`.
    pub fn handle(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        self.env.now = now;
        std::mem::swap(&mut self.env.out, out);
        self.detect_pause();
        let is_silent = self.swim.silent_until(&self.env).is_some();
        self.replica.read_clock(now);
        self.env.has_acls = self.env.is_signed(ACL) || self.replica.store().has_values(ACL);
        self.gossip.refill_budget(now.mono);
        let is_push =
            matches!(input, Input::Datagram { .. } | Input::Tick | Input::Persisted { .. });
        match input {
            Input::Persisted { upto } => {
                self.replica().persisted(upto);
                self.lifecycle().on_persisted();
                self.majority().on_persisted();
                self.receipts.on_persisted(now.mono);
                self.with_signed(|signed| signed.on_disk_event());
            }
            Input::PersistFailed { seq } => {
                self.replica().persist_failed(seq);
                self.with_signed(|signed| signed.on_disk_event());
            }
            Input::Tick => {}
            _ if self.env.phase == Phase::Starting => self.handle_while_starting(input),
            Input::Datagram { .. } | Input::Request { .. } if is_silent => {}
            Input::Datagram { from, sender, bytes } => self.on_datagram(from, sender, bytes),
            Input::Request { from, sender, id, bytes } => {
                self.on_request(from, sender, id, bytes);
            }
            Input::Response { id, result } => self.on_response(id, result),
            Input::Unreachable { to } => self.on_unreachable(to),
            Input::Command { id, command } => self.on_command(id, command),
        }
        self.deliver_notices();
        self.with_documents(|documents| documents.follow_members());
        let has_work = self.has_work();
        if has_work {
            self.run_timers();
        }
        let is_urgent = !is_push || !self.receipts.is_idle() || self.env.phase != Phase::Running;
        self.replica().end_input(is_urgent);
        if has_work || self.env.config.durable || self.has_documents() {
            self.deadline = self.compute_deadline();
        }
        self.swim.note_fingerprint(now.mono);
        self.swim.follow_silences(&self.env);
        if self.replica.has_synced() {
            self.swim.on_state_synced();
        }
        if is_silent {
            self.env.out.items.retain(|output| !matches!(output, Output::Datagram { .. }));
        }
        std::mem::swap(&mut self.env.out, out);
    }

    /// Announces that other nodes reach this one at `addr` from now on. Call [`Node::handle`] with
    /// [`Input::Tick`] afterwards. This fails while the node waits for its disk, and once it leaves.
    pub fn set_address(
        &mut self,
        now: Now,
        addr: SocketAddr,
        out: &mut Outbox,
    ) -> Result<(), CommandError> {
        self.check_running()?;
        self.env.now = now;
        std::mem::swap(&mut self.env.out, out);
        let moved = self.swim().set_address(addr);
        std::mem::swap(&mut self.env.out, out);
        moved
    }

    /// Stops counting all members that are not live, so that the live ones are a [`Majority`].
    ///
    /// Returns the names of the failed ones, also of those that are no longer listed. Give each to
    /// [`Command::ForceLeave`](crate::io::Command::ForceLeave), which tells the other members.
    pub fn stop_counting_absent(
        &mut self,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Vec<String>, CommandError> {
        self.check_running()?;
        if self.env.requires_signatures() {
            self.env.check_role(Role::Administrator, "remove a member")?;
        }

        self.env.now = now;
        std::mem::swap(&mut self.env.out, out);
        let names = self.swim().names_of_absent();
        self.deliver_notices();
        self.majority().release_absent();
        self.deadline = self.compute_deadline();
        std::mem::swap(&mut self.env.out, out);
        Ok(names)
    }

    /// Writes the received entries that wait for the next transaction. Call this before the node
    /// ends without leaving; otherwise its next start has to fetch them again.
    pub fn commit(&mut self, out: &mut Outbox) {
        std::mem::swap(&mut self.env.out, out);
        self.with_signed(|signed| signed.store_all());
        self.replica().flush_disk(true);
        std::mem::swap(&mut self.env.out, out);
    }

    /// Withdraws this contribution after `lifetime`, unless another one replaces it. Call this right
    /// after the [`Command::Contribute`](crate::io::Command::Contribute) that sets it.
    pub fn limit_contribution(&mut self, name: &str, own: Contribution, lifetime: Duration) {
        self.aggregates().limit(name, own, lifetime);
    }

    /// Sets how many seeds are names without an address. They count as seeds that do not answer.
    /// Call this before [`Command::SetSeeds`](crate::io::Command::SetSeeds) gives the others.
    pub fn set_unresolved_seeds(&mut self, names: usize) {
        self.lifecycle.set_unresolved_seeds(names);
    }

    /// Call this before [`Command::SetSeeds`](crate::io::Command::SetSeeds) too.
    #[doc(hidden)]
    pub fn describe_seeds(&mut self, settings: SeedSettings) {
        self.swim.describe_seeds(settings);
    }

    /// Ends an isolation, because a witness has answered a request that was sent at `asked_at`.
    #[doc(hidden)]
    pub fn on_witness(&mut self, witness: WitnessKind, asked_at: Time) {
        // The seeds may be on one side of a partition, and the leader on the other.
        if witness == WitnessKind::Leader || self.view().live_entries(LOGS) == 0 {
            self.swim.on_witness(asked_at, self.env.now.mono);
        }
    }

    /// The time of the next timer. Call `handle` with [`Input::Tick`] then.
    pub fn next_deadline(&self) -> Time {
        self.deadline
    }

    pub fn stats(&self) -> &Stats {
        &self.env.stats
    }

    pub fn view(&self) -> View<'_> {
        View { node: self }
    }

    fn check_running(&self) -> Result<(), CommandError> {
        match self.env.phase {
            Phase::Running => Ok(()),
            Phase::Starting => Err(CommandError::NotSynced),
            Phase::Leaving | Phase::Left => Err(CommandError::Left),
        }
    }

    /// Detects that the process itself was paused: stopped, swapped out, or starved of CPU.
    fn detect_pause(&mut self) {
        let late = self.env.now.mono.since(self.deadline);
        if self.deadline == Time::NEVER || late.is_zero() {
            return;
        }
        self.swim().on_late_timer(late);
        if late < self.env.config.probe_timeout {
            return;
        }
        self.env.stats.pauses += 1;
        self.swim().on_pause(late);
        self.lifecycle.on_pause(late);
        if late > self.env.config.probe_period {
            self.env.out.event(Event::Alarm(Alarm::Paused { lasted: late }));
        }
    }

    /// The state in memory, encoded as a data directory would hold it, but without the reserved
    /// numbers. A node without a directory continues from it under a new identity.
    pub fn encoded_state(&self, now: Now) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.encoded_pairs(now).collect()
    }

    fn encoded_pairs(&self, now: Now) -> impl Iterator<Item = DiskPair> {
        let signed = self.signed.iter().zip(&self.env.guard);
        let documents = signed.flat_map(|(signed, guard)| signed.encoded(&guard.verifier));
        self.replica.encoded(&self.swim, &self.env.key, now).chain(documents)
    }

    /// Flips a bit of a value in memory, to test that scrubbing finds it. Returns false if the key
    /// does not exist.
    #[doc(hidden)]
    pub fn flip_bit(&mut self, keyspace: &str, key: &[u8]) -> bool {
        self.replica.flip_bit(keyspace, key)
    }
}

fn own_record(
    key: &HashKey,
    config: &Config,
    identity: &Identity,
    reserved: Option<Reserved>,
    now: Now,
) -> Result<(Facts, Precedence), CommandError> {
    let incarnation = reserved.unwrap_or_default().incarnation + 1;
    swim::own_record::check_tags(&identity.tags, &config.zones)?;
    let tags = identity.tags.iter().map(|(k, v)| (k.as_str().into(), v.as_str().into())).collect();
    let accepted = Hlc::new(now.wall_ms, 0);
    let Identity { id, ref name, addr, boot, replaces, .. } = *identity;
    let version = config.limits.protocol;
    let facts =
        swim::own_record::own_facts(version, id, name, addr, boot, accepted, replaces, &tags)?;
    let sum = record_checksum(key, incarnation, &facts.bytes);
    Ok((facts, Precedence::new(incarnation, Standing::Alive, sum)))
}

fn housekeeping_interval(config: &Config) -> Duration {
    let fastest = config.member_retention.min(config.event_window) / 10;
    fastest.clamp(Duration::from_millis(100), Duration::from_secs(30))
}
