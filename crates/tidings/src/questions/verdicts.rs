//! Tells the askers of a member when it is declared failed. A frozen one keeps its connections open.

use std::sync::{Arc, Mutex};

use tidings_proto::NodeId;
use tidings_proto::io::{Event, MemberChange};
use tokio::sync::oneshot;

use crate::driver::Attachment;
use crate::mutex::locked;

#[derive(Clone, Default)]
pub(super) struct Verdicts(Arc<Mutex<Vec<Listener>>>);

struct Listener {
    member: NodeId,
    failed: oneshot::Sender<()>,
}

impl Verdicts {
    /// Gets a message at the next verdict on this member.
    pub(super) fn on(&self, member: NodeId) -> oneshot::Receiver<()> {
        let (failed, verdict) = oneshot::channel();
        let mut listeners = locked(&self.0);
        listeners.retain(|listener| !listener.failed.is_closed());
        listeners.push(Listener { member, failed });
        verdict
    }
}

impl Attachment for Verdicts {
    fn note(&mut self, event: &Event, _: NodeId) {
        let Event::Member { member, change: MemberChange::Failed, .. } = event else { return };

        for listener in locked(&self.0).extract_if(.., |listener| listener.member == member.id) {
            let _ = listener.failed.send(()); // its questions have ended already
        }
    }
}
