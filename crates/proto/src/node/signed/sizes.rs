//! Counts what the documents of each keyspace take, so that a report need not read them all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::node::signed::Signed;
use crate::signed::SignedDocument;
use crate::state::memory::of_plain;

#[derive(Default)]
pub(super) struct Sizes(BTreeMap<Arc<str>, KeyspaceSize>);

#[derive(Default)]
pub(crate) struct KeyspaceSize {
    pub bytes: usize,
    pub memory: usize,
    /// The memory of each document, and its author.
    pub authors: BTreeSet<(usize, Arc<str>)>,
}

impl Signed {
    pub(crate) fn sizes(&self) -> &BTreeMap<Arc<str>, KeyspaceSize> {
        &self.sizes.0
    }
}

impl Sizes {
    pub(super) fn add(&mut self, document: &SignedDocument) {
        let Some(share) = share_of(document) else { return };
        let size = self.0.entry(Arc::clone(document.root.keyspace())).or_default();
        size.bytes += document.content.bytes();
        size.memory += share.0;
        size.authors.insert(share);
    }

    pub(super) fn remove(&mut self, document: &SignedDocument) {
        let Some(share) = share_of(document) else { return };
        let size = self.0.get_mut(document.root.keyspace()).expect("it was added");
        size.bytes -= document.content.bytes();
        size.memory -= share.0;
        size.authors.remove(&share);

        if size.authors.is_empty() {
            self.0.remove(document.root.keyspace());
        }
    }
}

/// `None` for a document without keys.
fn share_of(SignedDocument { root, content }: &SignedDocument) -> Option<(usize, Arc<str>)> {
    let memory = content.bytes() + content.key_count() * of_plain(0);
    (content.key_count() > 0).then(|| (memory, Arc::clone(&root.subject.author)))
}
