//! Finds the signed documents that the cluster would lose with their authority.

use std::sync::Arc;

use tidings_proto::base::policy::{EXTERNALS, LOGS, REMOVALS, RINGS, SERVICES};
use tidings_proto::io::Status;
use tidings_proto::signed::SignedDocument;
use tidings_proto::trust::Flaw;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::{NodeId, View};

/// A set of keys that one member has signed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Document {
    /// The name of its keyspace.
    pub keyspace: String,
    /// The name of the member, which may have left.
    pub author: String,
    /// The id of the authority of the certificate with which it was signed.
    pub authority: String,
}

impl Document {
    fn of(SignedDocument { root, .. }: &SignedDocument) -> Document {
        Document {
            keyspace: root.keyspace().to_string(),
            author: root.certificate.name().to_owned(),
            authority: root.certificate.authority.to_string(),
        }
    }
}

pub(super) fn all(view: &View<'_>) -> Vec<Document> {
    needed(view).map(Document::of).collect()
}

/// Those that `verifier` would drop, unless it has revoked them.
pub(crate) fn dropped_by(view: &View<'_>, verifier: &Verifier, wall_ms: u64) -> Vec<Document> {
    let is_foreign = |it: &&SignedDocument| it.root.screen(verifier, wall_ms) == Err(Flaw::Foreign);
    needed(view).filter(is_foreign).map(Document::of).collect()
}

/// The first few, in one line.
pub(super) fn listed(documents: &[Document]) -> String {
    let name = |Document { keyspace, author, .. }: &Document| match keyspace.as_str() {
        SERVICES => format!("the services of {author:?}"),
        EXTERNALS => format!("the external services of {author:?}"),
        REMOVALS => format!("the removals of members by {author:?}"),
        LOGS => format!("the Raft log that {author:?} has announced"),
        RINGS => format!("the ring that {author:?} has announced"),
        _ => format!("the keyspace {keyspace:?} of {author:?}"),
    };
    let more = documents.len().checked_sub(6).map(|more| format!("{} more", more + 1));
    documents.iter().take(5).map(name).chain(more).collect::<Vec<_>>().join(", ")
}

/// A live member signs its services again by itself, and nobody lists those of one that has left.
fn needed<'a>(view: &View<'a>) -> impl Iterator<Item = &'a SignedDocument> {
    let member = |key: &Arc<[u8]>| view.member_by_id(NodeId(*key.first_chunk()?));
    view.documents().filter(move |SignedDocument { root, content }| {
        let mut members = content.items.keys().map(member);
        match &**root.keyspace() {
            SERVICES => members.next().flatten().is_some_and(|it| it.status == Status::Failed),
            REMOVALS => content
                .items
                .keys()
                .any(|key| key.first_chunk().is_some_and(|id| view.facts(NodeId(*id)).is_some())),
            _ => true,
        }
    })
}
