//! What the tasks of one node's consensus share, and how the node learns of the log.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use super::answering::blocked;
use super::contact::Contact;
use super::knowledge::{Heard, Knowledge, from_record, to_record};
use super::links::{Connect, Links};
use super::seat::{self, Seat};
use super::turns::Turns;
use super::{Counters, Settings};
use crate::Error;
use crate::access::Access;
use crate::cluster::{Cluster, Party, Trouble};
use crate::machine::locked;
use crate::model::{Directory, LogId};
use crate::raft::{Tasks, Timing};

pub(super) struct Shared {
    pub(super) cluster: Arc<dyn Cluster>,
    pub(super) own: Arc<dyn Party>,
    pub(super) access: Access,
    pub(super) tasks: Tasks,
    pub(super) heartbeat: Duration,
    pub(super) replace_after: Duration,
    pub(super) replace_left_after: Duration,
    #[cfg(feature = "_trials")]
    pub(super) stale_reads: bool,
    pub(super) knowledge: Arc<Knowledge>,
    pub(super) links: Links,
    pub(super) turns: Turns,
    pub(super) contact: Contact,
    pub(super) seat: Seat,
    pub(super) counters: Mutex<Counters>,
    /// The log and the position of the directory that gossip has. It can fall, because the later
    /// write wins there.
    pub(super) gossiped: Mutex<Option<(LogId, u64)>>,
    /// Changes whenever gossip loses a record or a ring.
    pub(super) losses: watch::Sender<()>,
    /// The directory that is on disk. The lock is held while it is written.
    remembered: Arc<tokio::sync::Mutex<Option<Arc<Directory>>>>,
}

impl Shared {
    pub(super) fn start(
        cluster: Arc<dyn Cluster>,
        tasks: Tasks,
        settings: Settings,
    ) -> Result<Arc<Shared>, String> {
        let Settings { heartbeat, snapshot_entries, .. } = settings;
        let knowledge = Arc::new(Knowledge::new(settings.prefixes));
        if let Some(record) = settings.remembered {
            let unreadable = |error| format!("the record of the Raft log cannot be read: {error}");
            knowledge.hear(&from_record(&record).map_err(unreadable)?);
        }
        let (orders, orders_in) = settings.voter.as_ref().map(|_| mpsc::channel(16)).unzip();
        let node = cluster.clone();
        let connect: Connect = Arc::new(move |name, lane| {
            let node = node.clone();
            Box::pin(async move { node.connect(&name, lane).await })
        });
        let shared = Arc::new(Shared {
            links: Links::new(connect, tasks.clone(), heartbeat),
            own: cluster.own_party(),
            access: settings.access,
            cluster,
            tasks,
            heartbeat,
            replace_after: settings.replace_after,
            replace_left_after: settings.replace_left_after,
            #[cfg(feature = "_trials")]
            stale_reads: settings.stale_reads,
            remembered: Arc::new(knowledge.directory().into()),
            knowledge,
            turns: Turns::new(),
            contact: Contact::default(),
            seat: Seat::new(orders),
            counters: Mutex::default(),
            gossiped: Mutex::default(),
            losses: watch::Sender::new(()),
        });
        if let Some((location, orders)) = settings.voter.zip(orders_in) {
            let timing = Timing { heartbeat, snapshot_entries };
            shared.tasks.spawn(seat::keep(shared.clone(), location, timing, orders));
        }
        Ok(shared)
    }

    pub(super) fn beats(&self, count: u32) -> Duration {
        self.heartbeat * count
    }

    /// Takes a record from gossip.
    pub(super) fn learn(&self, record: &[u8]) {
        match from_record(record) {
            Ok(directory) => {
                self.hear(&directory);
                let log = directory.founding.log;
                if self.knowledge.directory().is_some_and(|known| known.founding.log == log) {
                    *locked(&self.gossiped) = Some((log, directory.position));
                }
            }
            Err(error) => tracing::warn!("gossip has a record of a Raft log that {error}"),
        }
    }

    pub(super) fn hear(&self, directory: &Directory) -> Heard {
        let heard = self.knowledge.hear(directory);
        match heard {
            Heard::Newer => {
                let remembering = self.remember();
                self.tasks.spawn(async {
                    if let Err(reason) = remembering.await {
                        tracing::warn!("the strong prefixes cannot be stored: {reason}");
                    }
                });
            }
            Heard::Foreign => {
                self.cluster.alarm(Trouble::ForeignLog { log: directory.founding.log.to_string() });
            }
            Heard::Known => {}
        }
        heard
    }

    pub(super) fn hear_all<'a>(&self, directories: impl IntoIterator<Item = &'a Directory>) {
        for directory in directories {
            self.hear(directory);
        }
    }

    /// Completes when the directory that the node knows is on its disk.
    pub(super) fn remember(&self) -> impl Future<Output = Result<(), String>> + Send + use<> {
        let (cluster, knowledge) = (self.cluster.clone(), self.knowledge.clone());
        let remembered = self.remembered.clone();
        async move {
            let mut remembered = remembered.lock().await;
            if let Some(directory) =
                knowledge.directory().filter(|it| Some(it) != remembered.as_ref())
            {
                cluster.remember(to_record(&directory)).await?;
                *remembered = Some(directory);
            }
            Ok(())
        }
    }

    pub(super) fn random(&self) -> Result<[u8; 16], Error> {
        self.cluster.random().map_err(|error| blocked(format!("no random numbers: {error}")))
    }

    pub(super) fn random_id(&self) -> Result<u64, Error> {
        Ok(u128::from_le_bytes(self.random()?) as u64)
    }
}
