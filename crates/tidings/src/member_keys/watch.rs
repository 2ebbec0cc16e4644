//! Follows a prefix of the members' keys, as the difference between two snapshots.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::mpsc;

use super::with_prefix;
use crate::driver::member_keys::{KeysOfRun, RunsByName};
use crate::driver::mirror::Mirror;
use crate::members::Member;

/// Reads what changes among the members' keys with one prefix. It does not keep the node running.
///
/// A slow reader gets the latest values, and misses only those in between. A change of a member's
/// tags or address is no change of its keys.
pub struct MemberKeyWatch {
    mirror: Arc<Mirror>,
    prefix: Vec<u8>,
    woken: mpsc::Receiver<()>,
    /// `None` before the first read.
    seen: Option<RunsByName>,
}

/// A key of a member has come, has changed or has gone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberKeyChange {
    /// The member that has the key. If all its keys have gone, this is the member as the watch last
    /// saw it; [`Node::members`](crate::Node::members) says what has become of it.
    pub member: Arc<Member>,
    /// The whole key, with the prefix.
    pub key: Vec<u8>,
    /// `None` if the key is gone or hidden.
    pub value: Option<Vec<u8>>,
}

impl MemberKeyWatch {
    pub(super) fn new(mirror: Arc<Mirror>, prefix: Vec<u8>) -> MemberKeyWatch {
        let woken = mirror.member_keys.subscribe();
        MemberKeyWatch { mirror, prefix, woken, seen: None }
    }

    /// The first call returns all keys at once, even if there are none. Later calls wait for changes.
    /// Returns `None` once the node has stopped.
    ///
    /// The changes of one call belong together, so apply all of them in their order before you act.
    /// After a restart, all keys of the old run go before those of the new one come.
    pub async fn next(&mut self) -> Option<Vec<MemberKeyChange>> {
        std::future::poll_fn(|cx| self.poll_changes(cx)).await
    }

    fn poll_changes(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<MemberKeyChange>>> {
        if self.seen.is_none() {
            return Poll::Ready(Some(self.catch_up()));
        }

        while ready!(self.woken.poll_recv(cx)).is_some() {
            let changes = self.catch_up();
            if !changes.is_empty() {
                return Poll::Ready(Some(changes));
            }
        }
        Poll::Ready(None)
    }

    fn catch_up(&mut self) -> Vec<MemberKeyChange> {
        let present = self.mirror.member_keys.runs();
        let seen = self.seen.replace(Arc::clone(&present)).unwrap_or_default();
        let mut changes = Vec::new();

        for gone in seen.values().filter(|run| same_run_in(&present, run).is_none()) {
            let keys = with_prefix(&gone.keys, &self.prefix);
            changes.extend(keys.map(|(key, _)| change_of(gone, key, None)));
        }

        for run in present.values() {
            match same_run_in(&seen, run) {
                Some(before) if Arc::ptr_eq(&before.keys, &run.keys) => {}
                Some(before) => changes.extend(self.changes_since(before, run)),
                None => {
                    let keys = with_prefix(&run.keys, &self.prefix);
                    changes.extend(keys.map(|(key, value)| change_of(run, key, Some(value))));
                }
            }
        }
        changes
    }

    fn changes_since(
        &self,
        before: &KeysOfRun,
        run: &KeysOfRun,
    ) -> impl Iterator<Item = MemberKeyChange> {
        let edits = run.keys.edits_since(&before.keys).into_iter();
        let watched = edits.filter(|(key, _)| key.starts_with(&self.prefix));
        watched.map(|(key, edit)| change_of(run, &key, edit.and_then(|item| item.value).as_deref()))
    }
}

impl futures_core::Stream for MemberKeyWatch {
    type Item = Vec<MemberKeyChange>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_changes(cx)
    }
}

impl fmt::Debug for MemberKeyWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MemberKeyWatch").field(&String::from_utf8_lossy(&self.prefix)).finish()
    }
}

fn same_run_in<'a>(runs: &'a RunsByName, run: &KeysOfRun) -> Option<&'a KeysOfRun> {
    let namesake = runs.get(&*run.member.name)?;
    (namesake.member.run == run.member.run).then_some(namesake)
}

fn change_of(run: &KeysOfRun, key: &[u8], value: Option<&[u8]>) -> MemberKeyChange {
    let member = Arc::clone(&run.member);
    MemberKeyChange { member, key: key.to_vec(), value: value.map(<[u8]>::to_vec) }
}
