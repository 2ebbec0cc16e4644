//! Announces corrections for as long as the publisher is behind, whatever the reason. This is a task
//! of its own, because the publisher can wait for a disk that never answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings_proto::base::policy::{CORRECTIONS_TAG, SERVICES};
use tidings_proto::io::Command;
use tidings_proto::membership::record::SPARE_INCARNATIONS;
use tidings_proto::{NodeId, View};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument;

use super::corrections::{Corrections, NODE};
use super::packed::{PackedService, created_in};
use super::publisher::{Offers, Written};
use super::record::Service;
use crate::driver::WeakHandle;
use crate::errors::{Error, Stopped};

/// What other nodes can know of the offers, from entries and corrections together.
#[derive(Debug, Default)]
pub(super) struct Published {
    /// The revision of the offers that this is about.
    pub(super) upto: u64,
    /// The ids of the services that others do not see as they are offered.
    pub(super) missing: BTreeSet<String>,
    /// Why they do not, if the reason will not pass by itself.
    pub(super) error: Option<Error>,
}

pub(super) struct Corrector {
    link: WeakHandle,
    offered: watch::Receiver<Offers>,
    written: watch::Receiver<Written>,
    /// The corrections in the record of this node.
    announced: Corrections,
    /// The entries that are corrected, and when they were last seen. The tag limits their number.
    corrected: BTreeMap<(NodeId, u64), (Service, Instant)>,
    /// Whether the last announcement failed, so that only the first failure is logged.
    refused: bool,
}

/// What this node has written.
struct Entries {
    me: NodeId,
    /// By id, with their sequence numbers. The checks of the node are always there, with [`NODE`].
    services: BTreeMap<String, (u64, PackedService)>,
    incarnations_left: u64,
}

/// The tag with which a program returns. Peers admit it before it can write, and would take its old
/// entries for healthy until then.
pub(crate) fn tag_at_restart() -> (String, String) {
    (CORRECTIONS_TAG.to_owned(), Corrections::whole_node().encode())
}

impl Corrector {
    pub(super) fn start(
        view: &View<'_>,
        link: WeakHandle,
        offered: watch::Receiver<Offers>,
        written: watch::Receiver<Written>,
    ) -> watch::Receiver<Published> {
        let announced = Corrections::of(view, view.me().id);
        let mut corrected = BTreeMap::new();
        if !announced.is_empty() {
            let entries = Entries::read(view);
            let now = Instant::now();
            corrected
                .extend(entries.unpacked().map(|(seq, entry)| ((entries.me, seq), (entry, now))));
        }

        let corrector = Corrector { link, offered, written, announced, corrected, refused: false };
        let (sender, published) = watch::channel(Published::default());
        tokio::spawn(corrector.run(sender).in_current_span());
        published
    }

    async fn run(mut self, published: watch::Sender<Published>) -> Result<(), Stopped> {
        loop {
            let upto = self.offered.borrow_and_update().recent.revision;
            let is_settled = self.is_written(upto).await? && self.announced.is_empty();
            published.send_replace(match is_settled {
                true => Published { upto, ..Published::default() },
                false => self.correct().await?,
            });
            tokio::select! {
                biased; // a random order would make runs on a test network differ
                changed = self.offered.changed() => changed.map_err(|_| Stopped)?,
                changed = self.written.changed() => changed.map_err(|_| Stopped)?,
                () = sleep(REVIEW_INTERVAL), if !is_settled => {}
            }
        }
    }

    /// Whether the publisher writes this revision in time.
    async fn is_written(&mut self, revision: u64) -> Result<bool, Stopped> {
        match timeout(WRITE_WAIT, self.written.wait_for(|written| written.upto >= revision)).await {
            Ok(written) => Ok(written.map_err(|_| Stopped)?.error.is_none()),
            Err(_) => Ok(false),
        }
    }

    /// Compares the entries with the offers, and announces the difference.
    async fn correct(&mut self) -> Result<Published, Stopped> {
        let written = self.written.borrow().clone();
        let entries = self.link.query(Entries::read).await?;
        let offers = self.offered.borrow().clone();
        self.corrected.retain(|(id, _), (_, seen)| *id == entries.me && seen.elapsed() < LINGER);
        self.announce(self.choices(&entries, &offers)).await?;
        let missing = entries.missing(&offers, &self.announced);
        for (seq, entry) in entries.unpacked().filter(|(seq, _)| self.announced.contains(*seq)) {
            // The checks of the node have no number of their own, so the healthier ones stay.
            let old = self.corrected.get(&(entries.me, seq));
            if old.is_none_or(|(old, _)| entry.health() <= old.health()) {
                self.corrected.insert((entries.me, seq), (entry, Instant::now()));
            }
        }
        self.corrected.retain(|&(_, seq), _| self.announced.contains(seq));
        let error = written.error.filter(|_| written.upto == offers.recent.revision);
        Ok(Published { upto: offers.recent.revision, missing, error })
    }

    /// What this node could announce, the best first. Each announcement takes an incarnation, and
    /// a disk that has failed reserves no more of them.
    fn choices(&self, entries: &Entries, offers: &Offers) -> Vec<Corrections> {
        let offer = |entry: &Service| offers.get(&entry.id);
        let (mut needed, mut lingering) = (Corrections::default(), Corrections::default());
        for (seq, entry) in entries.unpacked() {
            needed.compare(seq, &entry, offer(&entry).as_ref());
        }
        for (&(_, seq), (entry, _)) in &self.corrected {
            lingering.compare(seq, entry, offer(entry).as_ref());
        }
        if entries.incarnations_left > FEW_INCARNATIONS {
            return vec![lingering.and(&needed), needed, Corrections::whole_node()];
        }
        let needed = needed.and(&self.announced);
        if entries.incarnations_left > SPARE_INCARNATIONS || needed == self.announced {
            return vec![needed, Corrections::whole_node()];
        }
        vec![Corrections::whole_node()]
    }

    /// Announces the first of these that fits into the record of this node.
    async fn announce(&mut self, choices: Vec<Corrections>) -> Result<(), Stopped> {
        let mut outcome = Ok(());
        for choice in choices.into_iter().filter(|choice| choice.encode().len() <= TAG_BYTES_MAX) {
            let tag = CORRECTIONS_TAG.to_owned();
            let (set, unset) = match choice.is_empty() {
                true => (Vec::new(), vec![tag]),
                false => (vec![(tag, choice.encode())], Vec::new()),
            };
            outcome = match choice == self.announced {
                true => Ok(()),
                false => self.link.submit(Command::SetTags { set, unset }).await?.await,
            };
            if outcome.is_ok() {
                self.announced = choice;
                break;
            }
        }
        if let (Err(error), false) = (&outcome, self.refused) {
            tracing::error!("other nodes may see failed services of this node as healthy: {error}");
        }
        self.refused = outcome.is_err();
        Ok(())
    }
}

impl Entries {
    fn read(view: &View<'_>) -> Entries {
        let me = view.me().id;
        let no_checks = PackedService::new(&Service::of_node(Vec::new()));
        let mut services = BTreeMap::from([(String::new(), (NODE, no_checks))]);
        for entry in view.entries(SERVICES, &me.0) {
            let Some((seq, service)) = Service::read(&entry) else { continue };
            let created = entry.value.as_deref().and_then(created_in);
            let packed = PackedService::sharing(&service, created, entry.value.as_ref());
            services.insert(service.id, (seq, packed));
        }
        Entries { me, services, incarnations_left: view.incarnations_left() }
    }

    fn unpacked(&self) -> impl Iterator<Item = (u64, Service)> {
        self.services.iter().map(|(id, (seq, service))| (*seq, service.unpack(id)))
    }

    /// The ids of the services that others do not see as they are offered. Which check has failed
    /// makes no difference.
    fn missing(&self, offers: &Offers, corrections: &Corrections) -> BTreeSet<String> {
        let seen = |id: &str| {
            let (seq, entry) = self.services.get(id)?;
            corrections.apply(*seq, entry.unpack(id))
        };
        let no_checks = || Service::of_node(Vec::new());
        let offered = |id: &str| offers.get(id).or_else(|| id.is_empty().then(no_checks));
        let effect = |all: &dyn Fn(&str) -> Option<Service>, id: &str| {
            let (service, node) = (all(id)?, all("")?);
            Some((service.health().max(node.health()), service.without_checks()))
        };
        let only_offered = offers.services.keys().filter(|id| !self.services.contains_key(*id));
        let ids = self.services.keys().chain(only_offered);
        ids.filter(|id| effect(&seen, id) != effect(&offered, id)).cloned().collect()
    }
}

/// A write that takes longer counts as stalled.
const WRITE_WAIT: Duration = Duration::from_secs(1);
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// How long a correction outlasts its entry. Otherwise its end could overtake the new entry, and a
/// failed service would be healthy for a moment.
const LINGER: Duration = Duration::from_secs(30);
/// Bytes of the tag. If the corrections need more, the whole node is critical.
const TAG_BYTES_MAX: usize = 384;
/// With so few incarnations left, corrections are no longer taken back, so that one flapping
/// service does not use up the rest.
const FEW_INCARNATIONS: u64 = 8;
