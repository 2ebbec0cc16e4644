//! What the records of a member depend on besides their entries. As long as that stays the same,
//! a change of the member leaves its records alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::base::policy::SERVICES;
use tidings_proto::trust::certificate::NodeCertificate;
use tidings_proto::{NodeId, View};

use super::corrections::{Corrections, NODE};
use super::external::withdrawn;

/// The dependencies with which the records in the catalog were read. It has only the owners that
/// have an entry, or a correction of the whole node.
#[derive(Debug, Default)]
pub(super) struct Dependencies(BTreeMap<NodeId, OfOwner>);

/// All that `record` in `follower.rs` reads about an owner.
#[derive(Debug, PartialEq)]
struct OfOwner {
    corrections: Corrections,
    /// It lists the services that count.
    certificate: Option<Arc<NodeCertificate>>,
    marks: Vec<Arc<[u8]>>,
}

impl Dependencies {
    /// Takes the present dependencies of an owner, and returns the keys to read again.
    pub(super) fn review(&mut self, view: &View<'_>, owner: NodeId) -> Vec<Arc<[u8]>> {
        let current = OfOwner::read(view, owner);
        let keys = || view.entries(SERVICES, &owner.0).map(|entry| entry.key);
        // The checks of a node can be corrected although they have no entry.
        let node_key = || Arc::from(owner.0);
        let is_node_corrected = current.corrections.contains(NODE);

        let outdated = match self.0.remove(&owner) {
            Some(before) if before != current => keys().chain([node_key()]).collect(),
            None if is_node_corrected => vec![node_key()],
            _ => Vec::new(),
        };

        if is_node_corrected || keys().next().is_some() {
            self.0.insert(owner, current);
        }
        outdated
    }
}

impl OfOwner {
    fn read(view: &View<'_>, owner: NodeId) -> OfOwner {
        // After a restart during a cut, only the disk names the member.
        let listed = view.facts(owner);
        let facts = listed.as_deref().or_else(|| view.unmet_facts(owner));
        let proof = facts.and_then(|facts| facts.proof.as_ref());

        OfOwner {
            corrections: Corrections::of(view, owner),
            certificate: proof.map(|proof| Arc::clone(&proof.certificate)),
            marks: withdrawn::marks_in_effect(view, owner),
        }
    }
}
