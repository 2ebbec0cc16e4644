//! Writes the services of this node to their keyspace, and repeats that whenever the entries differ
//! from what this node offers: after a refusal, under a new identity, or when another node has
//! changed them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::policy::SERVICES;
use tidings_proto::io::{Command, CommandError, Status};
use tidings_proto::node::EntryView;
use tidings_proto::{NodeId, View};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::Instrument;

use super::catalog::Catalog;
use super::corrector::{Corrector, Published};
use super::creation;
use super::follower::Follower;
use super::packed::PackedService;
use super::recent::Recent;
use super::record::Service;
use super::restored::{self, RestoredHealth};
use crate::driver::departure::DepartureWatch;
use crate::driver::{Launch, WeakHandle};
use crate::errors::{Error, Stopped};

/// The services that this node offers, by id. The record without an id has the checks of the node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Offers {
    pub(super) services: BTreeMap<String, PackedService>,
    pub(super) recent: Recent,
    /// The publisher waits until there are none.
    pub(super) open_batches: usize,
}

/// How far one turn of the publisher has looked.
#[derive(Clone, Copy)]
struct Revisions {
    offers: u64,
    disturbed: u64,
}

/// The offers that one turn of the publisher compares with their entries.
#[derive(Default)]
struct Scope {
    offers: BTreeMap<String, PackedService>,
    /// The ids whose entries it reads. Without them, it reads all entries of this node.
    ids: Option<BTreeSet<String>>,
}

struct Turn {
    identity: NodeId,
    revisions: Revisions,
    scope: Scope,
}

impl Offers {
    /// The offers that this node had before it restarted.
    fn recover(view: &View<'_>, id: NodeId, health: RestoredHealth) -> Offers {
        let mut offers = Offers::default();
        // In the first start with signatures, only the unsigned entries have them.
        let entries = match id == view.me().id {
            true => view.entries(SERVICES, &id.0).collect::<Vec<_>>(),
            false => view.unsigned_entries(SERVICES, &id.0).collect(),
        };
        for entry in entries {
            let id = std::str::from_utf8(&entry.key[16..]).unwrap_or_default();
            let record = entry.value.as_deref().and_then(|value| Service::decode(id, value).ok());
            let Some(record) = record else { continue };

            let is_kept = health == RestoredHealth::Kept || id.is_empty();
            let offer = if is_kept { Some(record) } else { restored::mark(record) };
            if let Some(offer) = offer {
                offers.put_or_create(&offer, || creation::of_entry(&entry, None));
            }
        }
        offers
    }

    pub(super) fn get(&self, id: &str) -> Option<Service> {
        Some(self.services.get(id)?.unpack(id))
    }

    /// Changes a known service, or the checks of the node. Returns whether this changes anything.
    pub(super) fn put(&mut self, service: &Service) -> bool {
        self.put_with(service, self.created(&service.id))
    }

    /// The same for a service that may be new, and then needs a creation index.
    pub(super) fn put_or_create(
        &mut self,
        service: &Service,
        choose: impl FnOnce() -> u64,
    ) -> bool {
        let is_instance = !service.id.is_empty();
        let created = self.created(&service.id).or_else(|| is_instance.then(choose));
        self.put_with(service, created)
    }

    fn created(&self, id: &str) -> Option<u64> {
        self.services.get(id)?.created()
    }

    fn put_with(&mut self, service: &Service, created: Option<u64>) -> bool {
        let packed = PackedService::sharing(service, created, None);
        if self.services.get(&service.id) == Some(&packed) {
            return false;
        }
        self.recent.note(&service.id);
        self.services.insert(service.id.clone(), packed);
        true
    }

    pub(super) fn remove(&mut self, id: &str) -> bool {
        let known = self.services.remove(id).is_some();
        if known {
            self.recent.note(id);
        }
        known
    }

    /// What was changed or disturbed after these revisions; everything, if there are none or they
    /// are too old.
    fn since(&self, matched: Option<Revisions>, disturbed: &Recent) -> Scope {
        let changed = matched.and_then(|matched| {
            Some(self.recent.since(matched.offers)?.chain(disturbed.since(matched.disturbed)?))
        });
        let Some(changed) = changed else {
            return Scope { offers: self.services.clone(), ids: None };
        };

        let ids: BTreeSet<String> = changed.cloned().collect();
        let offer = |id: &String| Some((id.clone(), self.services.get(id)?.clone()));
        Scope { offers: ids.iter().filter_map(offer).collect(), ids: Some(ids) }
    }
}

/// Which revision of the offers is written.
#[derive(Clone, Debug, Default)]
pub(crate) struct Written {
    pub(super) upto: u64,
    /// Why it is not, if the reason will not pass by itself.
    pub(super) error: Option<Error>,
}

/// What the handles of a node need for services.
pub(super) struct Own {
    pub(super) catalog: Arc<Catalog>,
    pub(super) offers: watch::Sender<Offers>,
    pub(super) written: watch::Receiver<Written>,
    pub(super) published: watch::Receiver<Published>,
}

/// What the publisher needs. It does not keep the node running.
pub(crate) struct Publisher {
    pub(crate) catalog: Arc<Catalog>,
    disturbed: watch::Receiver<Recent>,
    leaving: DepartureWatch,
    link: WeakHandle,
    id: watch::Receiver<NodeId>,
    synced: watch::Receiver<bool>,
    /// Without a data directory this node returns under a new identity, so it withdraws its
    /// services when it leaves.
    durable: bool,
}

impl Publisher {
    /// Lets the loop keep the catalog.
    pub(crate) fn attach(launch: &mut Launch) -> Publisher {
        let follower = Follower::default();
        let (catalog, disturbed) = follower.links();
        launch.attach(follower);
        let node = launch.shared();
        Publisher {
            catalog,
            disturbed,
            leaving: node.leaving.subscribe(),
            link: node.downgrade(),
            id: node.id.clone(),
            synced: node.synced.clone(),
            durable: launch.view().settings().durable,
        }
    }

    /// Starts with the offers that the node had before it restarted, under the identity `before`.
    pub(crate) fn start(self, launch: &mut Launch, before: NodeId, health: RestoredHealth) {
        let (offers, offered) = watch::channel(Offers::recover(&launch.view(), before, health));
        // Callers and the corrector have a channel each. The readers of one channel wake in a random
        // order, which would make runs on a test network differ.
        let progress = [watch::Sender::default(), watch::Sender::default()];
        let [written, followed] = progress.each_ref().map(watch::Sender::subscribe);
        let catalog = self.catalog.clone();
        let published =
            Corrector::start(&launch.view(), self.link.clone(), offered.clone(), followed);
        tokio::spawn(self.run(offered, progress).in_current_span());
        launch.keep(Own { catalog, offers, written, published });
    }

    async fn run(
        mut self,
        mut offered: watch::Receiver<Offers>,
        progress: [watch::Sender<Written>; 2],
    ) {
        let (mut absent, mut swept) = (BTreeSet::new(), Instant::now());
        let (mut me, mut former) = (*self.id.borrow(), None);
        // The revisions that the entries match, unless the identity is new.
        let mut matched = None;
        loop {
            let turn = match offered.wait_for(|offers| offers.open_batches == 0).await {
                Ok(offers) => self.plan_turn(&offers, matched),
                Err(_) => return,
            };
            let Turn { identity, revisions, scope } = turn;
            let is_joining = !*self.synced.borrow_and_update();
            let written = self.write(scope).await;
            if written.is_ok() {
                matched = Some((revisions, identity));
            }
            if let Err(Error::Refused(CommandError::Full { .. })) = written {
                self.make_room().await;
            }
            let now = *self.id.borrow();
            if now != me {
                former = Some((me, Instant::now()));
                me = now;
            }
            if let Some((id, since)) = former
                && (since.elapsed() > FORMER_WAIT || self.withdraw(id).await)
            {
                former = None;
            }
            let retry = match written {
                Ok(()) if former.is_none() => SWEEP_INTERVAL,
                _ if is_joining => JOINING_RETRY_INTERVAL,
                _ => RETRY_INTERVAL,
            };
            match written {
                Err(Error::Stopped) => return,
                Err(Error::Refused(refused)) if is_transient(&refused) => {}
                written => {
                    let written = Written { upto: revisions.offers, error: written.err() };
                    progress.iter().for_each(|to| drop(to.send_replace(written.clone())));
                }
            }
            tokio::select! {
                biased; // a random order would make runs on a test network differ
                changed = offered.changed() => if changed.is_err() { return },
                changed = self.disturbed.changed() => if changed.is_err() { return },
                Ok(()) = self.synced.changed(), if is_joining => {}
                () = self.leaving.begun() => break,
                () = tokio::time::sleep(retry) => {}
            }
            if swept.elapsed() >= SWEEP_INTERVAL {
                (swept, matched) = (Instant::now(), None);
                absent = self.sweep(&absent).await;
            }
        }
        if !self.durable {
            // The other members see that this node has left, even if this fails.
            let _ = self.write(Scope::default()).await;
        }
    }

    /// `matched` are the revisions that the entries of that identity have.
    fn plan_turn(&mut self, offers: &Offers, matched: Option<(Revisions, NodeId)>) -> Turn {
        let identity = *self.id.borrow();
        let since = matched.filter(|(_, then)| *then == identity).map(|(since, _)| since);

        let disturbed = self.disturbed.borrow_and_update();
        let revisions = Revisions { offers: offers.recent.revision, disturbed: disturbed.revision };
        Turn { identity, revisions, scope: offers.since(since, &disturbed) }
    }

    /// Writes and deletes entries until they match the offers.
    async fn write(&self, Scope { offers, ids }: Scope) -> Result<(), Error> {
        let me = *self.id.borrow();
        let known = self.link.query(move |view| {
            let counted =
                |EntryView { key, value, dot, .. }| (key, value.filter(|_| dot.is_from(me)));
            let Some(ids) = ids else {
                return view.entries(SERVICES, &me.0).map(counted).collect();
            };
            let entry = |id: &String| view.entry(SERVICES, &[&me.0, id.as_bytes()].concat());
            ids.iter().filter_map(entry).filter(|it| it.value.is_some()).map(counted).collect()
        });
        let mut known: BTreeMap<Arc<[u8]>, Option<Arc<[u8]>>> = known.await?;
        let mut writes = Vec::new();
        for (id, service) in offers {
            let key = [&me.0, id.as_bytes()].concat();
            if known.remove(&*key).flatten().as_deref() != Some(service.bytes()) {
                writes.push((key, Some(service.bytes().to_vec())));
            }
        }
        writes.extend(known.into_keys().map(|key| (key.to_vec(), None)));
        self.offer(writes).await
    }

    /// Deletes the services of nodes that will not return: earlier identities of this node, and
    /// identities that the cluster no longer remembers. Of all members, the one with the lowest
    /// identity deletes the latter. Returns the nodes that are absent now; only those that were
    /// absent the last time too are concerned.
    async fn sweep(&self, before: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let now = self.catalog.absent_owners();
        let absent: Vec<NodeId> = now.intersection(before).copied().collect();
        if absent.is_empty() {
            return now;
        }
        let gone = self.link.query(move |view| {
            let me = view.me();
            let first = view.members().filter(|m| view.is_live(m.id)).all(|m| me.id <= m.id);
            let is_gone = |id: &NodeId| match view.member_by_id(*id) {
                Some(member) => member.name == me.name && member.id != me.id,
                // One that is only off the list may be running behind a cut.
                None => first && view.facts(*id).is_none(),
            };
            let owners = absent.into_iter().filter(is_gone);
            let entries = owners.flat_map(|id| view.entries(SERVICES, &id.0).collect::<Vec<_>>());
            entries.map(|entry| (entry.key.to_vec(), None)).collect()
        });
        let deleted = match gone.await {
            Ok(writes) => self.offer(writes).await,
            Err(stopped) => Err(stopped.into()),
        };
        if let Err(error) = deleted {
            tracing::debug!("services of members that are gone were not deleted: {error}");
        }
        now
    }

    /// Deletes the services of an identity that this node has just given up, once that member has
    /// failed: then this node was restarted with another name or address. Otherwise the data
    /// directory is a copy, and its original offers the services still. Returns false if it is too
    /// early to know.
    async fn withdraw(&self, former: NodeId) -> bool {
        let entries = self.link.query(move |view| {
            let failed = view.member_by_id(former).is_some_and(|m| m.status == Status::Failed);
            let key = |entry: EntryView| (entry.key.to_vec(), None);
            failed.then(|| view.entries(SERVICES, &former.0).map(key).collect())
        });
        match entries.await {
            Ok(Some(writes)) => self.offer(writes).await.is_ok(),
            Ok(None) | Err(Stopped) => false,
        }
    }

    /// Deletes the entries of this node's previous identity, which take the room of its new ones.
    async fn make_room(&self) {
        let outdated = self.link.query(|view| {
            let former = view.facts(view.me().id)?.replaces.filter(|&id| !view.is_live(id))?;
            Some(
                view.entries(SERVICES, &former.0).map(|entry| (entry.key.to_vec(), None)).collect(),
            )
        });
        if let Ok(Some(deletes)) = outdated.await
            && let Err(error) = self.offer(deletes).await
        {
            tracing::debug!("services of the previous identity were not deleted: {error}");
        }
    }

    /// With signatures, one command makes one version, and every member pays for each version.
    /// Without them it would make an atomic group, which is limited in size and saves nothing.
    async fn offer(&self, writes: Vec<(Vec<u8>, Option<Vec<u8>>)>) -> Result<(), Error> {
        if writes.len() > 1 && self.link.query(|view| view.is_signed(SERVICES)).await? {
            match self.link.submit(Command::Offer { writes: writes.clone() }).await?.await {
                Err(Error::Refused(refused)) if !is_transient(&refused) => {} // some may fit alone
                outcome => return outcome,
            }
        }

        self.offer_singly(&writes).await
    }

    /// Tries all writes, because one that is refused must not hold up the others.
    async fn offer_singly(&self, writes: &[(Vec<u8>, Option<Vec<u8>>)]) -> Result<(), Error> {
        let mut outcome = Ok(());
        for batch in writes.chunks(WRITES_IN_FLIGHT_MAX) {
            let mut replies = Vec::new();
            for write in batch {
                let command = Command::Offer { writes: vec![write.clone()] };
                replies.push(self.link.submit(command).await?);
            }
            for replied in replies {
                outcome = outcome.and(replied.await);
            }
        }
        outcome
    }
}

/// Whether the same write will succeed soon.
fn is_transient(refused: &CommandError) -> bool {
    matches!(
        refused,
        CommandError::NotSynced
            | CommandError::Busy
            | CommandError::Overloaded { .. }
            | CommandError::JoinFailed { .. }
            | CommandError::Reserved { .. } // the identity has just changed
    )
}

/// Longer than it takes to declare a member failed.
const FORMER_WAIT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// When a whole fleet starts on crowded machines, quick retries take the CPU time that its seeds need.
const JOINING_RETRY_INTERVAL: Duration = Duration::from_secs(5);
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
const WRITES_IN_FLIGHT_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::recent::RECENT_MAX;

    #[test]
    fn a_turn_compares_only_what_has_changed_unless_it_is_far_behind() {
        let mut offers = Offers::default();
        (0..2000).for_each(|n| assert!(offers.put(&Service::new(format!("s{n}"), 1))));
        let before = Revisions { offers: offers.recent.revision, disturbed: 0 };
        assert!(offers.put(&Service::new("s1", 2)) && offers.remove("s2"));
        let scope = offers.since(Some(before), &Recent::default());
        assert_eq!(scope.ids, Some(["s1".to_owned(), "s2".to_owned()].into()));
        assert_eq!(scope.offers.keys().collect::<Vec<_>>(), ["s1"]);
        let long_ago =
            Revisions { offers: offers.recent.revision - RECENT_MAX as u64 - 1, ..before };
        for since in [None, Some(long_ago)] {
            let scope = offers.since(since, &Recent::default());
            assert_eq!((scope.ids, scope.offers.len()), (None, 1999));
        }
    }
}
