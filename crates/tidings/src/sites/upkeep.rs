//! Keeps a gateway in the pool: gives its site an identity, claims the name, and decides whether
//! the gateway may serve.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidings_proto::base::policy::SITE;
use tidings_proto::io::Command;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::listing::Counts;
use super::pool::{IDENTITY_TAG, Pool, Standing, is_namesake, is_of};
use super::records::{self, Claim, Records};
use super::roster::{self, Roster};
use crate::driver::mirror::Mirror;
use crate::driver::{Shared, WeakHandle};
use crate::errors::Error;
use crate::host::Host;
use crate::members::Status;
use crate::mutex::locked;
use crate::services::{self, Catalog};

pub(super) struct Upkeep {
    pool: Arc<Pool>,
    roster: Arc<Roster>,
    /// The gateway's node in its own site.
    home: WeakHandle,
    members: Arc<Mirror>,
    catalog: Arc<Catalog>,
    is_synced: watch::Receiver<bool>,
    host: Host,
    /// Whether it has tried the other gateways of its site, which may know sites that it does not.
    has_met: AtomicBool,
}

impl Upkeep {
    pub(super) fn new(pool: Arc<Pool>, roster: Arc<Roster>, home: &Shared) -> Upkeep {
        let (members, is_synced) = (Arc::clone(&home.mirror), home.synced.clone());
        let (host, has_met) = (home.host.clone(), AtomicBool::new(false));
        let catalog = Arc::clone(services::catalog(home));
        Upkeep { pool, roster, home: home.downgrade(), members, catalog, is_synced, host, has_met }
    }

    /// Runs until the node of the pool ends.
    pub(super) async fn run(self) {
        let reason = tokio::select! {
            biased;
            reason = self.pool.node.stopped() => reason,
            () = self.keep_standing() => None,
            () = self.keep_meeting() => None,
            () = self.keep_announcing() => None,
        };
        let obstacle = match reason {
            Some(reason) => {
                tracing::error!("sites: this gateway has ended its part in the pool: {reason}");
                format!("its part in the pool has ended: {reason}")
            }
            None => "it has left the pool".to_owned(),
        };
        self.pool.standing.change(|standing| standing.obstacle = Some(obstacle));
    }

    async fn keep_standing(&self) {
        let mut changes = self.pool.node.shared().indexes.clone();
        loop {
            let before = self.pool.standing.get();
            let mut standing = before.clone();
            standing.is_alone = self.count(before.is_alone);
            let looked = timeout(LOOK_MAX, self.look(&mut standing)).await;
            standing.obstacle = looked.unwrap_or_else(|_| Err("its disk is stalled".into())).err();
            let is_serving = standing.obstacle.is_none();
            if is_serving && before.obstacle.is_some() {
                tracing::info!("sites: serving as the gateway {}", self.pool.node.name());
            }
            self.pool.standing.set(standing);
            sleep(LOOK_PAUSE).await;
            if is_serving {
                // The pool may change before the time is up, or end, which `run` sees.
                let _ = timeout(LOOK_PERIOD, changes.changed()).await;
            }
        }
    }

    /// Returns whether this gateway is alone. Of two members, either may be the one that has failed.
    fn count(&self, was_alone: bool) -> bool {
        let members = self.members.members();
        let count = |status| members.iter().filter(|it| it.status == status).count() as u32;
        let counts = Counts { alive: count(Status::Alive), failed: count(Status::Failed) };
        *locked(&self.pool.counts) = counts;
        // After a restart it has the services of the others, hides them, and later deletes them.
        let has_others = || was_alone || !self.catalog.absent_owners().is_empty();
        let has_forgotten = members.len() == 1 && has_others();
        has_forgotten || counts.alive <= 1 && counts.failed + count(Status::Suspect) >= 2
    }

    /// Fails with the reason why the gateway cannot serve.
    async fn look(&self, standing: &mut Standing) -> Result<(), String> {
        if !*self.is_synced.borrow() {
            return Err("it has not joined its own site".to_owned());
        }
        standing.identities = self.identities().await.map_err(|e| format!("no identity: {e}"))?;
        let read = self.pool.node.query(|view, _| {
            let mut records = Records::default();
            for entry in view.entries(records::KEYSPACE, b"") {
                entry.value.iter().for_each(|value| records.add(&entry.key, value));
            }
            (records, view.why_not_synced(), view.is_leaving() || view.left())
        });
        let (records, unsynced, is_leaving) = read.await.map_err(|error| error.to_string())?;
        standing.records = records;
        let bound = standing.records.bound.get(&self.pool.site.to_ascii_lowercase());
        let own = bound.and_then(|claim| standing.identities.get(&claim.identity));
        let identity = own.or(standing.identities.first()).expect("there is one").clone();
        match (bound, unsynced) {
            _ if is_leaving => return Err("it is leaving".to_owned()),
            _ if !self.has_met.load(Ordering::Relaxed) => return Err("it is starting".to_owned()),
            // With the records from its disk, it serves kept prefixes while its seeds are silent.
            (Some(_), _) => {}
            (None, Some(why)) => return Err(format!("it has not joined the pool: {why}")),
            (None, None) => self.claim(standing, &identity).await?,
        }
        let members = self.pool.node.members();
        let shown = members.get(self.pool.node.name()).and_then(|me| me.tag(IDENTITY_TAG));
        if shown != Some(&identity) {
            let set = vec![(IDENTITY_TAG.to_owned(), identity)];
            let tagged = self.pool.node.command(Command::SetTags { set, unset: Vec::new() }).await;
            tagged.map_err(|error| format!("it cannot show its identity: {error}"))?;
        }
        Ok(())
    }

    /// The keys of this cluster. Any of them identifies it, so two gateways may each add one.
    async fn identities(&self) -> Result<BTreeSet<String>, String> {
        let known = self.home.query(|view| {
            let keys = view.entries(SITE, b"").filter(|entry| entry.value.is_some());
            BTreeSet::from_iter(keys.map(|entry| String::from_utf8_lossy(&entry.key).into_owned()))
        });
        let known = known.await.map_err(|error| error.to_string())?;
        if !known.is_empty() {
            return Ok(known);
        }
        let random = self.host.random().map_err(|error| error.to_string())?;
        let key = format!("{:032x}", u128::from_le_bytes(random));
        let writes = vec![(key.clone().into_bytes(), Some(vec![records::VERSION]))];
        let write = self.home.submit(Command::Write { keyspace: SITE.to_owned(), writes }).await;
        write.map_err(|error| error.to_string())?.await.map_err(|error| error.to_string())?;
        Ok([key].into())
    }

    async fn claim(&self, standing: &mut Standing, identity: &str) -> Result<(), String> {
        let (name, created_ms) = (self.pool.site.clone(), self.host.wall_ms());
        let (key, value) = Claim { created_ms, identity: identity.to_owned(), name }.encode();
        let writes = vec![(key.clone(), Some(value.clone()))];
        let write = Command::Write { keyspace: records::KEYSPACE.to_owned(), writes };
        let written = self.pool.node.command(write).await;
        written.map_err(|error| format!("it cannot register its site: {error}"))?;
        standing.records.add(&key, &value);
        Ok(())
    }

    /// The pool's own search for lost members slows down over time, and knows nothing of siblings.
    async fn keep_meeting(&self) {
        while !*self.is_synced.borrow() {
            sleep(LOOK_PAUSE).await;
        }
        loop {
            let addrs = self.strangers().await;
            let pause = if addrs.is_empty() { LOOK_PERIOD } else { MEETING_PAUSE };
            if !addrs.is_empty()
                && let Err(error) =
                    self.pool.node.command(Command::Join { addrs, retry: false }).await
            {
                tracing::debug!("sites: no further gateway answers: {error}");
            }
            self.has_met.store(true, Ordering::Relaxed);
            sleep(pause).await;
        }
    }

    /// The gateways of this site that the pool lacks, and the seeds if it lacks a whole site.
    async fn strangers(&self) -> Vec<SocketAddr> {
        let (pool, members) = (&self.pool, self.pool.node.members());
        let is_new = |addr: &SocketAddr| members.healthy().all(|member| member.addr != *addr);
        let siblings = self.roster.all().into_iter().filter(|it| it.status == Status::Alive);
        let mut addrs = Vec::from_iter(siblings.map(|it| it.pool_addr));
        let lacks_site = pool.standing.read(|Standing { records, .. }| {
            let has =
                |site| members.healthy().any(|it| is_of(it, site) && !is_namesake(it, records));
            records.bound.len() < 2 || !records.bound.keys().all(|site| has(site))
        });
        if lacks_site && self.has_met.load(Ordering::Relaxed) {
            addrs.extend(pool.node.query(|view, _| view.seeds()).await.into_iter().flatten());
        }
        addrs.retain(is_new);
        addrs
    }

    /// The address in the pool may follow that of the host.
    async fn keep_announcing(&self) {
        let mut announced = None;
        loop {
            let value = Some(format!("{} {}", self.pool.site, self.pool.node.addr()));
            if announced != value {
                match self.home.announce(roster::TAG, value.clone()).await {
                    Ok(()) | Err(Error::Stopped) => announced = value,
                    Err(error) => tracing::error!("sites: cannot announce this gateway: {error}"),
                }
            }
            sleep(ANNOUNCING_PAUSE).await;
        }
    }
}

const LOOK_PAUSE: Duration = Duration::from_millis(100);
const LOOK_PERIOD: Duration = Duration::from_millis(900);
const LOOK_MAX: Duration = Duration::from_secs(10);
const MEETING_PAUSE: Duration = Duration::from_secs(4);
const ANNOUNCING_PAUSE: Duration = Duration::from_secs(10);
