//! Finds the signed documents that the cluster would lose with their authority.

use std::sync::Arc;

use tidings_proto::base::policy::{ACL, EXTERNALS, REMOVALS, SERVICES};
use tidings_proto::io::Status;
use tidings_proto::signed::SignedDocument;
use tidings_proto::trust::Flaw;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::{NodeId, View};

use super::Document;

impl Document {
    fn of(SignedDocument { root, .. }: &SignedDocument) -> Document {
        Document {
            keyspace: root.keyspace().to_string(),
            author: root.certificate().name().to_owned(),
            authority: root.certificate().authority.to_string(),
        }
    }
}

pub(super) fn all(view: &View<'_>) -> Vec<Document> {
    needed(view).map(Document::of).collect()
}

/// Those that `verifier` would drop, unless it has revoked them.
pub(super) fn dropped_by(view: &View<'_>, verifier: &Verifier, wall_ms: u64) -> Vec<Document> {
    let is_foreign = |it: &&SignedDocument| it.root.screen(verifier, wall_ms) == Err(Flaw::Foreign);
    let is_lost = |dropped: &&SignedDocument| {
        let mut kept =
            view.documents().filter(|other| other.root.screen(verifier, wall_ms).is_ok());
        !kept.any(|other| has_countersigned(other, dropped))
    };
    needed(view).filter(is_foreign).filter(is_lost).map(Document::of).collect()
}

fn has_countersigned(kept: &SignedDocument, dropped: &SignedDocument) -> bool {
    let keyspace = dropped.root.keyspace();
    let mut items = dropped.content.iter();
    [ACL, EXTERNALS].contains(&&**keyspace)
        && kept.root.keyspace() == keyspace
        && items.all(|(key, item)| {
            kept.content.get(key).map_or(item.value.is_none(), |own| own >= item)
        })
}

/// A live member signs its services again by itself, and nobody lists those of one that has left.
fn needed<'a>(view: &View<'a>) -> impl Iterator<Item = &'a SignedDocument> {
    let member = |key: &Arc<[u8]>| view.member_by_id(NodeId(*key.first_chunk()?));
    view.documents().filter(move |SignedDocument { root, content }| {
        let mut members = content.keys().map(member);
        match &**root.keyspace() {
            SERVICES => members.next().flatten().is_some_and(|it| it.status == Status::Failed),
            REMOVALS => content
                .keys()
                .any(|key| key.first_chunk().is_some_and(|id| view.facts(NodeId(*id)).is_some())),
            _ => true,
        }
    })
}
