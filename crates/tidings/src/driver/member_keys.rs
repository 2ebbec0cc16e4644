//! The copy of the members' keys that programs read. It shares the documents of the core.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidings_proto::View;
use tidings_proto::io::{Member, Status};
use tidings_proto::signed::content::Content;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use crate::members::Members;
use crate::mutex::locked;

/// A name has one run, even while two identities claim it. No run is without keys.
pub(crate) type RunsByName = Arc<BTreeMap<Arc<str>, KeysOfRun>>;

#[derive(Clone, Debug)]
pub(crate) struct KeysOfRun {
    pub(crate) member: Arc<Member>,
    pub(crate) keys: Arc<Content>,
}

#[derive(Debug)]
pub(crate) struct MemberKeysCopy {
    runs: Mutex<RunsByName>,
    /// One for each watch. `None` once the node has ended.
    wakeups: Mutex<Option<Vec<mpsc::Sender<()>>>>,
}

impl Default for MemberKeysCopy {
    fn default() -> MemberKeysCopy {
        MemberKeysCopy { runs: Mutex::default(), wakeups: Mutex::new(Some(Vec::new())) }
    }
}

impl MemberKeysCopy {
    pub(crate) fn runs(&self) -> RunsByName {
        Arc::clone(&locked(&self.runs))
    }

    /// A channel that has a message after each change, and closes when the node ends.
    pub(crate) fn subscribe(&self) -> mpsc::Receiver<()> {
        let (wakeup, woken) = mpsc::channel(1);
        if let Some(wakeups) = &mut *locked(&self.wakeups) {
            wakeups.retain(|wakeup| !wakeup.is_closed());
            wakeups.push(wakeup);
        }
        woken
    }

    /// Copies the keys of these names at once.
    pub(super) fn update(&self, view: &View<'_>, members: &Members, names: Vec<Arc<str>>) {
        let mut runs = locked(&self.runs);
        let mut has_changed = false;
        for name in names {
            match shown_run(view, members, &name) {
                Some(run) => Arc::make_mut(&mut runs).insert(name, run),
                None if runs.contains_key(&name) => Arc::make_mut(&mut runs).remove(&name),
                None => continue,
            };
            has_changed = true;
        }
        drop(runs);

        if has_changed && let Some(wakeups) = &mut *locked(&self.wakeups) {
            wakeups.retain(|wakeup| !matches!(wakeup.try_send(()), Err(TrySendError::Closed(()))));
        }
    }

    pub(super) fn close(&self) {
        *locked(&self.wakeups) = None;
    }
}

fn shown_run(view: &View<'_>, members: &Members, name: &str) -> Option<KeysOfRun> {
    let member = members.shared(name)?;
    let keys = view.member_keys(member.id)?;
    let is_shown = matches!(member.status, Status::Alive | Status::Suspect) && keys.key_count() > 0;
    is_shown.then(|| KeysOfRun { member: Arc::clone(member), keys: Arc::clone(keys) })
}
