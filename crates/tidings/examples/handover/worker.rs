//! Runs the rules of the handover for each shard, on the keys of the members.
//!
//! | key | value |
//! |---|---|
//! | `shard/N` | the worker's record for that shard |
//! | `ready` | its weight, while it may hold shards and wants some |
//! | `workers` | a checksum of the workers that it knows, while it may hold shards |

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::TryStreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tidings::config::SplitPolicy;
use tidings::member_keys::{MemberKeyChange, MemberKeySnapshot};
use tidings::watch::What;
use tidings::{Builder, Config, Error, Event, Member, Node, Owners};
use tokio::sync::Notify;

use super::rules::{self, Peer, Record, Role, Standing};
use super::watchdog::{self, WorkerError};

/// What your program does with its shards. All of it runs in one task, so nothing may block.
pub(crate) trait Shards {
    type Loaded;

    /// From 1 to 16,000, and the same in all workers.
    fn count(&self) -> usize;

    /// Prepares a shard while its owner still serves it. The future may be dropped.
    /// If a load fails, try again or end the process, because the shard waits for this worker.
    async fn load(&self, shard: usize) -> Self::Loaded;

    /// Makes this worker the owner. Read here what the last owner has written since the load.
    async fn serve(&self, shard: usize, loaded: Self::Loaded);

    /// Returns once no work on the shard is under way any more.
    async fn stop(&self, shard: usize);
}

struct Worker<'a, S> {
    node: &'a Node,
    shards: &'a S,
    cluster: Mutex<Arc<Cluster>>,
    /// One for each shard.
    wakeups: Vec<Notify>,
    served: Mutex<BTreeSet<usize>>,
}

/// What concerns all shards.
struct Cluster {
    may_hold: bool,
    intent: Intent,
    own_run: u64,
    /// The other workers, without those that certainly hold nothing.
    peers: Vec<Member>,
    checksum: String,
    placement: Owners,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Intent {
    Work,
    Drain,
}

/// Only for workers, which must call `hold_shards` soon after `joined`: each failover waits for them.
/// Also give the node a data directory and a fixed address, or a crash costs it its vote.
///
/// A tag marks the workers, because the keys of a member that has failed are hidden.
pub(crate) fn configure(node: Builder, mut config: Config) -> Builder {
    config.split_policy = SplitPolicy::KeepMajority;
    node.config(config).tag(WORKER_TAG, "yes")
}

/// Holds a share of the shards until `shutdown` completes, and returns once they are handed over.
/// Call it once in each run, after `joined`. If you drop it, stop serving before you call `leave`.
/// After an error, end the process, so that the other workers take over.
pub(crate) async fn hold_shards(
    node: &Node,
    shards: &impl Shards,
    shutdown: impl Future<Output = ()>,
) -> Result<(), WorkerError> {
    let count = shards.count();
    assert!((1..=SHARDS_MAX).contains(&count), "{count} shards: expected 1 to {SHARDS_MAX}");

    let cluster = Mutex::new(Arc::new(Cluster::read(node, Intent::Work).await?));
    let wakeups = (0..count).map(|_| Notify::new()).collect();
    let worker = Worker { node, shards, cluster, wakeups, served: Mutex::default() };

    // `try_join_all` would hold an error back until all earlier shards have ended.
    let holding = FuturesUnordered::from_iter((0..count).map(|shard| worker.hold(shard)));
    let outcome = tokio::select! {
        biased;
        failed = worker.follow_cluster(shutdown) => failed.map_err(WorkerError::Node),
        drained = holding.try_collect() => drained.map_err(WorkerError::Node),
        failed = watchdog::watch(node, count) => failed,
    };

    // Shards are left only after an error, as when the node has stopped. Others will take them over.
    let served = std::mem::take(&mut *locked(&worker.served));
    join_all(served.into_iter().map(|shard| shards.stop(shard))).await;
    outcome?;

    // While it may not hold, an earlier worker with its name may still serve behind a cut. Without
    // the tag, the others would no longer wait for that one.
    if node.take_over().await?.may_hold {
        node.remove_tag(WORKER_TAG).await?;
    }
    Ok(())
}

/// The member to which a request for this shard should go. There is none during a handover.
pub(crate) fn owner(keys: &MemberKeySnapshot, shard: usize) -> Option<&Member> {
    let records = keys.having(key_of(shard));
    let parsed = records.filter_map(|(member, value)| Some((member, Record::parse(value)?)));
    let serving = parsed.filter(|(_, record)| record.role == Role::Serving);
    serving.max_by_key(|(_, record)| record.request).map(|(member, _)| member)
}

impl<S: Shards> Worker<'_, S> {
    async fn follow_cluster(&self, shutdown: impl Future<Output = ()>) -> Result<(), Error> {
        let mut shutdown = std::pin::pin!(shutdown);
        let mut events = self.node.watch();
        let mut keys = self.node.member_keys().watch("");
        let mut intent = Intent::Work;
        self.refresh(intent).await?;

        loop {
            tokio::select! {
                biased;
                () = &mut shutdown, if intent == Intent::Work => {
                    intent = Intent::Drain;
                    self.refresh(intent).await?;
                }
                change = events.next() => {
                    self.on_event(change.ok_or(Error::Stopped)?.what, intent).await?;
                }
                changes = keys.next() => {
                    self.on_keys(&changes.ok_or(Error::Stopped)?, intent).await?;
                }
            }
        }
    }

    /// Most events, such as a new value of a tag, change nothing that a shard depends on.
    async fn on_event(&self, what: What, intent: Intent) -> Result<(), Error> {
        if matches!(what, What::Event(Event::Key { .. } | Event::User(_))) {
            return Ok(());
        }

        let known = self.cluster();
        let present = Cluster::read(self.node, intent).await?;
        if present.may_hold == known.may_hold && present.checksum == known.checksum {
            return Ok(());
        }
        self.refresh(intent).await
    }

    async fn on_keys(&self, changes: &[MemberKeyChange], intent: Intent) -> Result<(), Error> {
        if changes.iter().any(|change| matches!(&*change.key, b"ready" | b"workers")) {
            return self.refresh(intent).await;
        }

        let shards = changes.iter().filter_map(|change| shard_of(&change.key));
        shards.filter_map(|shard| self.wakeups.get(shard)).for_each(Notify::notify_one);
        Ok(())
    }

    /// Makes every shard decide again.
    async fn refresh(&self, intent: Intent) -> Result<(), Error> {
        let cluster = Arc::new(Cluster::read(self.node, intent).await?);
        *locked(&self.cluster) = Arc::clone(&cluster);
        self.wakeups.iter().for_each(Notify::notify_one);

        let weight = (cluster.may_hold && intent == Intent::Work).then_some(WEIGHT);
        let checksum = cluster.may_hold.then_some(&*cluster.checksum);
        self.node.member_keys().write([("ready", weight), ("workers", checksum)]).await
    }

    async fn hold(&self, shard: usize) -> Result<(), Error> {
        let key = key_of(shard);
        let mut own = Record::default();
        let mut loaded = None;

        loop {
            let cluster = self.cluster();
            let peers = cluster.peers_of(&key, &self.node.member_keys().snapshot());
            if cluster.intent == Intent::Drain
                && (rules::is_settled(own, &peers) || cluster.has_no_heir())
            {
                if own.role == Role::Serving {
                    self.stop(shard).await;
                }
                let idle = Record { role: Role::Idle, ..own };
                return self.node.member_keys().set(&key, idle.to_string()).await;
            }

            let next = rules::next(own, cluster.own_run, cluster.standing(&key), &peers);
            if next.role == Role::Asking && loaded.is_none() {
                loaded = self.load_unless_draining(shard).await;
                continue;
            }
            if next == own {
                loaded.take_if(|_| own.role != Role::Asking);
                self.wakeups[shard].notified().await;
                continue;
            }

            // The order is what keeps a shard from having two owners: stop first, and then say so.
            if own.role == Role::Serving {
                self.stop(shard).await;
            } else if next.role == Role::Serving {
                let loaded = loaded.take().expect("only a loaded shard is asked for");
                locked(&self.served).insert(shard);
                self.shards.serve(shard, loaded).await;
            }
            self.node.member_keys().set(&key, next.to_string()).await?;
            own = next;
        }
    }

    async fn stop(&self, shard: usize) {
        self.shards.stop(shard).await;
        locked(&self.served).remove(&shard);
    }

    async fn load_unless_draining(&self, shard: usize) -> Option<S::Loaded> {
        let draining = async {
            while self.cluster().intent == Intent::Work {
                self.wakeups[shard].notified().await;
            }
        };
        tokio::select! {
            biased;
            () = draining => None,
            loaded = self.shards.load(shard) => Some(loaded),
        }
    }

    fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&locked(&self.cluster))
    }
}

impl Cluster {
    async fn read(node: &Node, intent: Intent) -> Result<Cluster, Error> {
        let take_over = node.take_over().await?;
        let members = node.members();
        let own_run = members.get(node.name()).ok_or(Error::Stopped)?.run;

        // A worker that has failed may only be cut off. One that has drained has removed its tag.
        let is_free = |member: &Member| take_over.free.iter().any(|free| free.id == member.id);
        let workers = members.iter().filter(|member| member.tag(WORKER_TAG).is_some());
        let others = workers.filter(|member| member.run != own_run);
        let peers = Vec::from_iter(others.filter(|member| !is_free(member)).cloned());
        let checksum = peers.iter().fold(own_run, |sum, peer| sum ^ peer.run).to_string();

        let keys = node.member_keys().snapshot();
        let ready = keys.having("ready").map(|(member, _)| member);
        let wanting = ready.filter(|member| member.run != own_run || intent == Intent::Work);
        let weight =
            |member: &Member| str::from_utf8(keys.get(&member.name, "ready")?).ok()?.parse().ok();
        let placement = Owners::among(wanting).weights(|member| weight(member).unwrap_or(0));

        Ok(Cluster { may_hold: take_over.may_hold, intent, own_run, peers, checksum, placement })
    }

    fn standing(&self, key: &str) -> Standing {
        match self.placement.of(key).first() {
            _ if !self.may_hold => Standing::MayNotHold,
            Some(preferred) if preferred.run == self.own_run => Standing::Preferred,
            _ => Standing::MayHold,
        }
    }

    fn has_no_heir(&self) -> bool {
        self.placement.of("").is_empty()
    }

    fn peers_of(&self, key: &str, keys: &MemberKeySnapshot) -> Vec<Peer> {
        // The keys under a peer's name may be those of another run.
        let runs = BTreeSet::from_iter(keys.members().map(|member| member.run));
        let value_of = |peer: &Member, key: &str| {
            keys.get(&peer.name, key).filter(|_| runs.contains(&peer.run))
        };
        let describe = |peer: &Member| Peer {
            record: value_of(peer, key).and_then(Record::parse).unwrap_or_default(),
            is_in_step: value_of(peer, "workers") == Some(self.checksum.as_bytes()),
        };
        self.peers.iter().map(describe).collect()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under these locks")
}

fn key_of(shard: usize) -> String {
    format!("shard/{shard}")
}

fn shard_of(key: &[u8]) -> Option<usize> {
    str::from_utf8(key).ok()?.strip_prefix("shard/")?.parse().ok()
}

pub(crate) const WORKER_TAG: &str = "worker";
/// Each shard takes one of the 16,384 keys that a member can have.
const SHARDS_MAX: usize = 16_000;
/// Give a larger host a higher weight.
const WEIGHT: &str = "1";
