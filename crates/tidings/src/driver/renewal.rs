//! Gives the node a new identity if the old one is taken, retired or rolled back, or may be. The
//! new identity is stored first; then the core restarts with the same state.

use std::time::Duration;

use tidings_proto::io::{CommandError, Input, JoinFailure};
use tidings_proto::membership::facts::FactStore;
use tidings_proto::{NodeId, Snapshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Driver;
use crate::disk::Recovered;

/// The steps to a new identity.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Renewal {
    None {
        last: Option<Instant>,
    },
    /// Wait until this time, so that no peer can make this node renew in a loop.
    Due(Instant),
    /// The writer stores the identity; the core is paused.
    Storing,
}

impl Driver {
    pub(super) fn plan_renewal(&mut self) {
        if let Renewal::None { last } = self.renewal {
            let now = Instant::now();
            self.renewal = Renewal::Due(last.map_or(now, |at| now.max(at + RENEWAL_INTERVAL)));
        }
    }

    /// Draws a new identity and stores it. The core is paused until then.
    pub(super) fn renew(&mut self) {
        let id = match self.host.random() {
            Ok(id) => NodeId(id),
            Err(e) => return self.end(Some(format!("no randomness for a new identity: {e}"))),
        };
        let old = self.identity.id;
        tracing::warn!(%old, new = %id, "starting over under a new identity");
        for (_, waiting) in std::mem::take(&mut self.replies) {
            let _ = waiting.reply.send(Err(identity_taken()));
        }
        self.answers.clear();
        self.requests.abort_all();
        self.renewal = Renewal::Storing;
        match &mut self.disk {
            Some(disk) => disk.renew(id, old),
            None => {
                let pairs = self.core.encoded_state(self.clock.now());
                self.restart(Recovered { id, replaces: Some(old), pairs, last_key: None });
            }
        }
    }

    /// Replaces the core with a new one that has the same state.
    pub(super) fn restart(&mut self, recovered: Recovered) {
        self.renewal = Renewal::None { last: Some(Instant::now()) };
        let drawn = self.host.random().and_then(|seed| Ok((seed, self.host.random()?)));
        let (seed, boot) = match drawn {
            Ok(drawn) => drawn,
            Err(e) => return self.end(Some(format!("no randomness for a new identity: {e}"))),
        };
        self.identity.id = recovered.id;
        self.security.rename(recovered.id);
        self.identity.replaces = recovered.replaces;
        self.identity.fresh = true;
        self.identity.boot = u64::from_le_bytes(boot);
        let view = self.core.view();
        // The new core receives the recent events again. The old one has none if it never synced.
        let events = view.events();
        if !events.is_empty() {
            self.delivered_before = events.iter().map(|event| (event.origin, event.seq)).collect();
        }
        self.identity.tags = view.me().tags.into_iter().collect();
        let core = tidings_proto::Node::new(
            view.settings().clone(),
            self.identity.clone(),
            seed,
            Snapshot { pairs: recovered.pairs, members: None },
            FactStore::default(),
            self.clock.now(),
        );
        match core {
            Ok(core) => (self.core, self.tuner) = (core, tidings_proto::Tuner::default()),
            Err(e) => return self.end(Some(format!("no start under a new identity: {e}"))),
        }
        self.id.send_replace(recovered.id);
        self.services.restart(&self.core.view());
        self.mirror.restart(&self.core.view());
        self.subscribers.restart();
        self.send_member_snapshots();
        self.requests = JoinSet::new();
        self.withheld.clear();
        self.feed(Input::Tick);
        self.join();
        for command in std::mem::take(&mut self.expected) {
            self.submit(command, None);
        }
    }
}

fn identity_taken() -> CommandError {
    CommandError::JoinFailed { addr: None, reason: JoinFailure::IdentityTaken }
}

const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
