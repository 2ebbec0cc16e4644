//! The copy of the members' keys that programs read. It shares the documents of the core.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidings_proto::View;
use tidings_proto::io::{Member, Status};
use tidings_proto::signed::content::Content;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::departed_keys::DepartedKeys;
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
    departed: Mutex<DepartedKeys>,
    /// One for each watch. `None` once the node has ended.
    wakeups: Mutex<Option<Vec<mpsc::Sender<()>>>>,
}

impl Default for MemberKeysCopy {
    fn default() -> MemberKeysCopy {
        MemberKeysCopy {
            runs: Mutex::default(),
            departed: Mutex::default(),
            wakeups: Mutex::new(Some(Vec::new())),
        }
    }
}

impl MemberKeysCopy {
    pub(crate) fn runs(&self) -> RunsByName {
        Arc::clone(&locked(&self.runs))
    }

    pub(crate) fn departed(&self) -> RunsByName {
        locked(&self.departed).runs()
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
            let held = held_run(view, members, &name);
            self.note_departure(&name, runs.get(&name), held.as_ref(), members);

            match held.filter(|run| is_present(&run.member) && run.keys.key_count() > 0) {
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

    /// `shown` is what readers have seen under this name so far, and `held` what the core has now.
    fn note_departure(
        &self,
        name: &Arc<str>,
        shown: Option<&KeysOfRun>,
        held: Option<&KeysOfRun>,
        members: &Members,
    ) {
        let mut departed = locked(&self.departed);
        let listed = members.shared(name);

        if let Some(shown) = shown {
            match listed.filter(|member| member.run == shown.member.run) {
                Some(member) if is_present(member) => {}
                same_run => {
                    let member = Arc::clone(same_run.unwrap_or(&shown.member));
                    departed.keep(Arc::clone(name), KeysOfRun { member, ..shown.clone() });
                }
            }
        }

        match held {
            Some(run) if is_present(&run.member) => departed.forget(name, run.member.run),
            // The last version can arrive after its member has announced its leave.
            Some(run) if run.member.status == Status::Leaving => {
                departed.keep(Arc::clone(name), run.clone());
            }
            Some(_) | None => {}
        }
    }
}

fn held_run(view: &View<'_>, members: &Members, name: &str) -> Option<KeysOfRun> {
    let member = members.shared(name)?;
    let keys = view.member_keys(member.id)?;
    Some(KeysOfRun { member: Arc::clone(member), keys: Arc::clone(keys) })
}

fn is_present(member: &Member) -> bool {
    member.status.is_live()
}
