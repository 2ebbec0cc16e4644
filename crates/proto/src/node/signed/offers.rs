//! The pushed roots whose content this node has yet to fetch. A later root takes the place of its
//! sender's earlier one, so a document that keeps changing builds no queue, and documents take turns.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::base::id::NodeId;
use crate::signed::content::Blob;
use crate::signed::root::SignedRoot;

#[derive(Default)]
pub(super) struct Offers {
    /// The offers of each document, the newest first. No list is empty.
    documents: VecDeque<Vec<Offer>>,
}

/// A properly signed root, and a member that says that it has the content.
#[derive(Clone)]
pub(super) struct Offer {
    pub sender: NodeId,
    /// The hash of its name.
    pub name: u64,
    pub root: Arc<SignedRoot>,
    pub top: Option<Blob>,
}

impl Offers {
    pub(super) fn is_empty(&self) -> bool {
        self.documents.is_empty()
    }

    /// In the order in which to try them.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Offer> {
        self.documents.iter().flatten()
    }

    pub(super) fn add(&mut self, offer: Offer) {
        let is_same = |offers: &&mut Vec<Offer>| offers[0].root.subject == offer.root.subject;
        let Some(offers) = self.documents.iter_mut().find(is_same) else {
            if self.documents.len() < DOCUMENTS_MAX {
                self.documents.push_back(vec![offer]);
            }
            return;
        };

        // The older offers of others stay, because the sender of the newest may withhold it.
        offers.retain(|other| other.name != offer.name || other.root.replaces(&offer.root));
        if offers.iter().all(|other| other.name != offer.name) {
            let position = offers.partition_point(|other| !offer.root.replaces(&other.root));
            offers.insert(position, offer);
            offers.truncate(SENDERS_MAX);
        }
    }

    /// Removes an offer, and puts the others of its document behind all other documents.
    pub(super) fn take(&mut self, taken: &Offer) {
        let is_same = |offers: &Vec<Offer>| offers[0].root.subject == taken.root.subject;
        let position = self.documents.iter().position(is_same);
        let offers = position.and_then(|position| self.documents.remove(position));
        let mut offers = offers.expect("only a waiting offer is taken");

        offers.retain(|offer| offer.name != taken.name);
        if !offers.is_empty() {
            self.documents.push_back(offers);
        }
    }

    pub(super) fn retain(&mut self, is_needed: impl Fn(&Offer) -> bool) {
        self.documents.retain_mut(|offers| {
            offers.retain(&is_needed);
            !offers.is_empty()
        });
    }
}

/// Further documents are left to a comparison.
const DOCUMENTS_MAX: usize = 1024;
/// The offers of one document. A further one replaces that of the oldest version.
const SENDERS_MAX: usize = 4;
