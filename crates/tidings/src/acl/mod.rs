//! Carries the agent's policies, roles and tokens, without looking into them. This exists for the
//! agent, so any release may change it.

mod administrators;
mod announced;
mod attachment;
mod peers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::base::policy::{ACL, BOOTSTRAPPED};
use tidings_proto::io::Command;
use tokio::sync::mpsc;

use self::administrators::Listening;
pub use self::administrators::{Administrator, Heard, Listener};
pub use self::announced::{Announced, TAG, announced};
use self::attachment::Attached;
pub(crate) use self::attachment::{attach, start};
pub use self::peers::{Inquiry, Peer, VALUES_MAX, Values};
use crate::driver::{DriverRequest, Handle};
use crate::errors::{Error, Stopped};
use crate::mutex::locked;
use crate::questions::Question;

/// This node's copy of the keyspace `.acl`. A node can have only one reader.
#[derive(Clone, Debug)]
pub struct AclReplica(pub(crate) Handle);

/// What has changed since the reader looked last.
#[derive(Default)]
#[allow(missing_debug_implementations, reason = "it holds the records of tokens")]
pub struct AclChanges {
    /// `None`: the key is gone.
    pub values: BTreeMap<Arc<[u8]>, Option<Arc<[u8]>>>,
    /// Whether these are all keys, so that every other one is gone.
    pub complete: bool,
}

impl AclReplica {
    /// Begins the changes with all keys. Returns the writes that other members forward to this one.
    pub async fn follow(&self) -> Result<mpsc::Receiver<Question>, Stopped> {
        let attached = Arc::clone(self.attached());
        self.0.query(move |view, _| attached.follow(view)).await
    }

    /// Calls the listener now, and whenever it has something new to hear.
    pub async fn listen(&self, listener: Listener) -> Result<(), Stopped> {
        let attached = Arc::clone(self.attached());
        let begin = move |view: &tidings_proto::View<'_>, _: &_| {
            *locked(&attached.listening) = Some(Listening::begin(listener, view));
        };
        self.0.query(begin).await
    }

    /// The changes include every write that has completed. This never waits for the node's task.
    pub fn take(&self) -> AclChanges {
        std::mem::take(&mut locked(&self.attached().changes))
    }

    /// Waits until the keyspace may have changed. This works without `follow` too.
    pub async fn arrived(&self) {
        self.attached().arrived.notified().await;
    }

    /// Whether the node has synced, or has found records on an undamaged disk.
    pub fn has_copy(&self) -> bool {
        self.attached().was_stored.get() == Some(&true) || *self.0.shared().synced.borrow()
    }

    /// The wall clock of the node.
    pub fn now_ms(&self) -> u64 {
        self.0.shared().host.wall_ms()
    }

    /// Writes keys as one group; `None` deletes.
    pub async fn write(&self, writes: Vec<(Vec<u8>, Option<Vec<u8>>)>) -> Result<(), Error> {
        self.0.command(Command::Write { keyspace: ACL.to_owned(), writes }).await.map(drop)
    }

    /// Tells all members that a management token exists. This needs no role.
    pub async fn mark_bootstrapped(&self) -> Result<(), Error> {
        if self.0.query(|view, _| peers::is_marked(view)).await? {
            return Ok(());
        }
        self.write(vec![(BOOTSTRAPPED.to_vec(), Some(b"1".to_vec()))]).await
    }

    /// Fetches what a member has and this node lacks. The caller limits the time.
    pub async fn sync(&self, peer: NodeId) -> Result<(), Stopped> {
        self.0.send_request(DriverRequest::SyncAcl(peer)).await?;
        while self.0.query(move |view, _| view.is_asking(peer)).await? {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    fn attached(&self) -> &Arc<Attached> {
        self.0.shared().state()
    }
}

const POLL: Duration = Duration::from_millis(5);
