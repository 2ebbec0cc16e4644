//! The loop's side of access control: it collects changes, and takes the requests of peers.

use std::sync::{Arc, Mutex, OnceLock};

use tidings_proto::base::policy::{ACL, BOOTSTRAPPED};
use tidings_proto::io::{Alarm, Event, Member};
use tidings_proto::{NodeId, View};
use tokio::sync::{Notify, Semaphore, mpsc};

use super::AclChanges;
use super::administrators::Listening;
use super::peers::{FORWARDED, Inquiry, PREFIX};
use crate::driver::{Attachment, Handle, Launch, WeakHandle};
use crate::host::Host;
use crate::mutex::locked;
use crate::questions::{Question, single};
use crate::transport::stream::Incoming;

#[derive(Default)]
pub(super) struct Attached {
    pub(super) changes: Mutex<AclChanges>,
    pub(super) arrived: Notify,
    /// Whether the disk had a copy. Records that arrive later may be only a part of one.
    pub(super) was_stored: OnceLock<bool>,
    pub(super) listening: Mutex<Option<Listening>>,
    /// It is set once there is a reader.
    forwarded: OnceLock<mpsc::Sender<Question>>,
    node: OnceLock<WeakHandle>,
}

struct Follower {
    attached: Arc<Attached>,
    inquiries: Arc<Semaphore>,
}

/// Call this before `questions::attach`, which claims all other questions.
pub(crate) fn attach(launch: &mut Launch) {
    let (attached, inquiries) = (Arc::<Attached>::default(), Arc::new(Semaphore::new(WAITING_MAX)));
    launch.attach(Follower { attached: Arc::clone(&attached), inquiries });
    launch.keep(attached);
}

pub(crate) fn start(node: &Handle) {
    node.shared().state::<Arc<Attached>>().node.get_or_init(|| node.shared().downgrade());
}

impl Attached {
    pub(super) fn follow(&self, view: &View<'_>) -> mpsc::Receiver<Question> {
        let (sender, forwarded) = mpsc::channel(WAITING_MAX);
        assert!(self.forwarded.set(sender).is_ok(), "a node has only one reader of {ACL}");
        self.add_all(view);
        forwarded
    }

    fn add_all(&self, view: &View<'_>) {
        let records = view.entries(ACL, b"").filter(|entry| *entry.key != *BOOTSTRAPPED);
        let values = records.map(|entry| (entry.key, entry.value)).collect();
        *locked(&self.changes) = AclChanges { values, complete: true };
        self.arrived.notify_one();
    }
}

impl Follower {
    fn tell(&self, news: impl FnOnce(&mut Listening)) {
        if let Some(listening) = &mut *locked(&self.attached.listening) {
            news(listening);
        }
    }
}

impl Attachment for Follower {
    fn note(&mut self, event: &Event, _me: NodeId) {
        if let Event::Key { keyspace, key, value, .. } = event
            && **keyspace == *ACL
        {
            if value.is_some() {
                self.tell(Listening::note_record);
            }
            if self.attached.forwarded.get().is_some() && **key != *BOOTSTRAPPED {
                locked(&self.attached.changes).values.insert(Arc::clone(key), value.clone());
            }
            self.attached.arrived.notify_one();
        }
    }

    fn note_slot(&mut self, view: &View<'_>, old: Option<&Member>, new: Option<&Member>) {
        self.tell(|listening| listening.note_slot(view, old, new));
    }

    fn look(&mut self, view: &View<'_>, _host: &Host) -> Option<Alarm> {
        self.tell(|listening| listening.look(view));
        None
    }

    fn restart(&mut self, view: &View<'_>) {
        self.tell(|listening| listening.restart(view));
        let is_stored = || view.entries(ACL, b"").next().is_some() && !view.has_found_damage();
        self.attached.was_stored.get_or_init(is_stored);
        if self.attached.forwarded.get().is_some() {
            self.attached.add_all(view);
        }
    }

    fn claim(&self, view: &View<'_>, request: &[u8]) -> Option<Vec<u8>> {
        single::open(request, &view.settings().cluster, PREFIX)
    }

    /// In all other cases the connection closes without an answer, and the peer asks another member.
    fn serve(&self, request: Incoming) {
        let Some(question) = single::question_in(request) else { return };
        if let ([FORWARDED, text @ ..], Some(reader)) =
            (&question.text[..], self.attached.forwarded.get())
        {
            let _ = reader.try_send(Question { text: text.to_vec(), ..question });
        } else if let Some(inquiry) = Inquiry::decode(&question.text)
            && let Some(node) = self.attached.node.get().cloned()
            && let Ok(permit) = Arc::clone(&self.inquiries).try_acquire_owned()
        {
            tokio::spawn(async move {
                if let Some(is_so) = inquiry.answer(&node).await {
                    question.answer([PREFIX, &[u8::from(is_so)]].concat());
                }
                drop(permit);
            });
        }
    }
}

/// Requests of each kind that wait for their answer. Further ones get none.
const WAITING_MAX: usize = 64;
