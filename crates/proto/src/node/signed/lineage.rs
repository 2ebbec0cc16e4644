//! Finds the publications that have lost against a concurrent one.
//!
//! A version has one *mark* for each publisher on whose work it builds, with the latest such version
//! of that publisher. A mark is a deleted key, so it is signed and stored with the version.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::base::clocks::{Dot, Hlc};
use crate::io::Conflict;
use crate::limits::CONFLICT_VALUE_BYTES_MAX;
use crate::node::signed::SignedCx;
use crate::signed::SignedDocument;
use crate::signed::content::{Items, SignedItem};
use crate::signed::root::SignedRoot;

impl SignedCx<'_> {
    /// The marks of a version that this node signs now. `latest_ms` excludes those that no peer has.
    pub(super) fn next_marks(&self, keyspace: &str, version: u64, latest_ms: u64) -> Items {
        let base = self.signed.document(&self.own_subject(keyspace));
        let mut marks: Vec<(Arc<[u8]>, u64)> = base.into_iter().flat_map(marks_of).collect();
        marks.extend(base.map(own_mark));
        marks.retain(|&(_, version)| version <= latest_ms);
        marks.push((mark_key(&self.swim.me().name), version));
        marks.sort_by_key(|(key, version)| (Reverse(*version), Arc::clone(key)));
        let mut items = Items::new();
        for (key, written_ms) in marks {
            if items.len() < MARKS_MAX {
                items.entry(key).or_insert(SignedItem { written_ms, value: None });
            }
        }
        items
    }

    /// Reports the keys that readers lose because `new` was signed without the knowledge of `old`.
    pub(super) fn report_if_lost(&mut self, old: &SignedDocument, new: &SignedDocument) {
        if !is_unaware(new, old) {
            return;
        }
        let value = |of: &SignedDocument, key: &[u8]| of.content.get(key)?.value.clone();
        let (kept, discarded) = (Some(self.write_of(&new.root)), self.write_of(&old.root));
        let changed = new.content.edits_since(&old.content).into_keys();
        for key in changed.filter(|key| value(old, key) != value(new, key)).take(REPORTED_MAX) {
            let lost = value(old, &key);
            let value_len = lost.as_ref().map_or(0, |it| it.len());
            let value = lost.map(|it| it[..value_len.min(CONFLICT_VALUE_BYTES_MAX)].into());
            let keyspace = Arc::clone(old.root.keyspace());
            let conflict = Conflict { keyspace, key, kept, discarded, value, value_len };
            self.replica().notify_conflict(conflict);
        }
    }

    fn write_of(&self, root: &SignedRoot) -> (Dot, Hlc) {
        (Dot { origin: self.author_of(root), seq: root.version }, Hlc::new(root.version, 0))
    }
}

/// Whether it is certain that `new` does not build on `old`. A stored version may have no marks.
fn is_unaware(new: &SignedDocument, old: &SignedDocument) -> bool {
    let (key, version) = own_mark(old);
    let marks: Vec<_> = marks_of(new).collect();
    match marks.iter().find(|(other, _)| *other == key) {
        Some(&(_, seen)) => seen < version,
        None if marks.len() >= MARKS_MAX => marks.iter().any(|&(_, other)| other < version),
        None => !marks.is_empty(),
    }
}

/// The mark that stands for a version. Signing it again after a renewal does not change that.
fn own_mark(document: &SignedDocument) -> (Arc<[u8]>, u64) {
    let key = mark_key(document.root.certificate().name());
    let marked = document.content.get(&key).filter(|item| item.value.is_none());
    (key, marked.map_or(document.root.version, |item| item.written_ms))
}

pub(super) fn marks_of(document: &SignedDocument) -> impl Iterator<Item = (Arc<[u8]>, u64)> {
    let from = document.content.iter_from(PREFIX);
    let marks = from.take_while(|(key, _)| key.starts_with(PREFIX));
    marks.filter(|(_, item)| item.value.is_none()).map(|(key, it)| (Arc::clone(key), it.written_ms))
}

fn mark_key(publisher: &str) -> Arc<[u8]> {
    [PREFIX, publisher.as_bytes()].concat().into()
}

const PREFIX: &[u8] = b"\0publisher/";
/// Beyond this number, the publishers that have not published for longest are forgotten.
const MARKS_MAX: usize = 16;
/// Further keys of one lost version are not reported.
const REPORTED_MAX: usize = 256;
