//! The part of consensus that runs in the node's loop. It passes on the records of logs, keeps
//! gossip writes away from strong prefixes, and ends the tasks of consensus when the loop ends.

use std::sync::{Arc, OnceLock};

use tidings_consensus::Consensus;
use tidings_consensus::raft::Tasks;
use tidings_consensus::service::Place;
use tidings_proto::base::operation::Operation;
use tidings_proto::base::policy::{DEFAULT_KEYSPACE, LOGS, RINGS};
use tidings_proto::io::{Alarm, Command, CommandError, Event, Member};
use tidings_proto::{NodeId, View};
use tokio::time::Instant;

use super::hidden::HiddenKeys;
use super::offers::Offers;
use crate::driver::{Attachment, Launch, Shared};
use crate::host::Host;

/// The loop's side.
struct InLoop {
    shared: Arc<Attached>,
    hidden: HiddenKeys,
}

/// What the loop shares with the handles of the node.
pub(super) struct Attached {
    tasks: Tasks,
    /// Empty until consensus has started. No program has a handle before that.
    consensus: OnceLock<Consensus>,
    pub(super) offers: Arc<Offers>,
}

/// Derives its seed from that of the core. Drawing one would change the runs on a test network.
pub(crate) fn attach(launch: &mut Launch, core_seed: &[u8; 32]) {
    let seed = blake3::derive_key("tidings 2026 consensus seed", core_seed);
    let tasks = Tasks::new(seed, launch.shared().host.gate());
    let shared = Arc::new(Attached { tasks, consensus: OnceLock::new(), offers: Arc::default() });
    let mut hidden = HiddenKeys::default();
    if launch.view().entries(LOGS, b"").next().is_some() {
        hidden.suspect();
    }
    launch.keep(shared.clone());
    launch.attach(InLoop { shared, hidden });
}

impl InLoop {
    fn is_strong(&self, key: &[u8]) -> bool {
        self.shared.get().is_some_and(|consensus| consensus.place(key, false) != Place::Gossip)
    }
}

impl Attachment for InLoop {
    /// Refuses to set one of Consul's keys under a strong prefix. The loop calls this right before
    /// the core takes the write, so no write that passes is accepted after a later query.
    fn check(&self, command: &Command) -> Result<(), CommandError> {
        let refuse = |key: &Vec<u8>| match self.is_strong(key) {
            true => Err(CommandError::StrongKey { key: key.clone() }),
            false => Ok(()),
        };
        match command {
            Command::Write { keyspace, writes } | Command::WriteWith { keyspace, writes, .. }
                if keyspace == DEFAULT_KEYSPACE =>
            {
                writes.iter().filter(|(_, value)| value.is_some()).try_for_each(|it| refuse(&it.0))
            }
            Command::Update { keyspace, key, operation, .. }
                if keyspace == DEFAULT_KEYSPACE && *operation != Operation::Clear =>
            {
                refuse(key)
            }
            _ => Ok(()),
        }
    }

    fn note(&mut self, event: &Event, _: NodeId) {
        let Event::Key { keyspace, key, value, .. } = event else { return };
        let Some(value) = value else {
            if matches!(&**keyspace, LOGS | RINGS) {
                self.shared.get().inspect(|consensus| consensus.note_loss());
            }
            return;
        };
        if **keyspace == *LOGS {
            self.shared.get().inspect(|consensus| consensus.learn(value));
            self.hidden.suspect();
        } else if **keyspace == *DEFAULT_KEYSPACE && self.is_strong(key) {
            self.hidden.suspect();
        }
    }

    fn note_slot(&mut self, view: &View<'_>, old: Option<&Member>, new: Option<&Member>) {
        self.shared.offers.copy(view, old, new);
    }

    /// Never in a cluster without strong prefixes.
    fn due(&self) -> Option<Instant> {
        self.hidden.due
    }

    fn look(&mut self, view: &View<'_>, _: &Host) -> Option<Alarm> {
        self.hidden.due.filter(|due| *due <= Instant::now())?;
        let directory = self.shared.get().and_then(Consensus::directory);
        let key = self.hidden.look(view, &directory.map(|it| it.prefixes).unwrap_or_default())?;
        Some(Alarm::ConsensusHiddenKey { key })
    }
}

impl Drop for InLoop {
    fn drop(&mut self) {
        self.shared.tasks.end();
    }
}

impl Attached {
    pub(super) fn of(node: &Shared) -> &Attached {
        node.state::<Arc<Attached>>()
    }

    pub(super) fn tasks(&self) -> Tasks {
        self.tasks.clone()
    }

    pub(super) fn get(&self) -> Option<&Consensus> {
        self.consensus.get()
    }

    pub(super) fn set(&self, consensus: Consensus) {
        assert!(self.consensus.set(consensus).is_ok(), "a node starts once");
    }
}
