//! Does the I/O for the renewal of an identity: stores the new one, then connects the next core.

use tidings_proto::NodeId;
use tidings_proto::io::{CommandError, Input, JoinFailure};
use tidings_proto::membership::facts::FactStore;
use tidings_proto::node::renewal::Successor;
use tidings_proto::trust::bound_id;
use tokio::task::JoinSet;

use super::Driver;
use crate::host::disk::StoredPairs;

impl Driver {
    /// Draws a new identity and stores it. The core is paused until then.
    pub(super) fn renew(&mut self) {
        let id = match self.host.random() {
            Ok(id) if self.core.view().trust().is_some() => {
                bound_id(&self.identity.name, NodeId(id))
            }
            Ok(id) => NodeId(id),
            Err(e) => return self.end(Some(format!("no randomness for a new identity: {e}"))),
        };
        let old = self.identity.id;
        tracing::warn!(%old, new = %id, "starting over under a new identity");
        for (_, waiting) in std::mem::take(&mut self.callers.replies) {
            let _ = waiting.reply.send(Err(identity_taken()));
        }
        self.commit();
        self.exchanges.answers.clear();
        self.exchanges.requests.abort_all();
        match &mut self.storage.disk {
            Some(disk) => disk.renew(id, old),
            None => self.restart(id, None),
        }
    }

    /// Replaces the core with a new one that has the same state.
    pub(super) fn restart(&mut self, id: NodeId, mut pairs: Option<StoredPairs>) {
        let drawn = self.host.random().and_then(|seed| Ok((seed, self.host.random()?)));
        let (seed, boot) = match drawn {
            Ok(drawn) => drawn,
            Err(e) => return self.end(Some(format!("no randomness for a new identity: {e}"))),
        };
        self.identity.id = id;
        self.security.rename(id);
        let view = self.core.view();
        // The new core receives the recent events again. The old one has none if it never synced.
        let events = view.events();
        if !events.is_empty() {
            self.readers.delivered_before =
                events.iter().map(|event| (event.origin, event.seq)).collect();
        }
        let (boot, facts) = (u64::from_le_bytes(boot), FactStore::default());
        let stored = pairs.as_mut().map(|pairs| pairs as _);
        let next = Successor { id, boot, seed, stored, facts };
        let renewed = self.renewal.finish(&self.core, next, self.clock.now());
        if let Some(Err(fault)) = pairs.map(StoredPairs::finish) {
            return self.end(Some(format!("no start under a new identity: {fault}")));
        }
        match renewed {
            Ok(core) => (self.core, self.tuner) = (core, tidings_proto::Tuner::default()),
            Err(e) => return self.end(Some(format!("no start under a new identity: {e}"))),
        }
        self.readers.id.send_replace(id);
        self.senders.iter_mut().for_each(|senders| senders.datagrams.peers.restart());
        self.restart_attachments();
        self.readers.mirror.restart(&self.core.view(), &mut self.attachments);
        self.readers.subscribers.restart();
        self.send_member_snapshots();
        self.exchanges.requests = JoinSet::new();
        self.exchanges.withheld.clear();
        self.feed(Input::Tick);
        self.join();
        for command in std::mem::take(&mut self.callers.expected) {
            self.submit(command, None);
        }
    }
}

fn identity_taken() -> CommandError {
    CommandError::JoinFailed { addr: None, reason: JoinFailure::IdentityTaken }
}
