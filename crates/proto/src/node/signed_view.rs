//! Read-only access to certificates and signed state.

use std::net::SocketAddr;
use std::sync::Arc;

use super::signed::ShownItem;
use super::view::{EntryView, View};
use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::membership::facts::Facts;
use crate::signed::root::SignedRoot;
use crate::signed::{SignedDocument, Subject};
use crate::trust::verifier::Verifier;
use crate::trust::{Flaw, Trust};

#[doc(hidden)] // the library has the API for signatures
impl<'a> View<'a> {
    /// `None` if signatures are off.
    pub fn trust(&self) -> Option<&'a Trust> {
        self.node.env.guard.as_ref().map(|guard| &guard.trust)
    }

    /// The authorities and revocations. While the caller holds a copy, each change gives another `Arc`.
    pub fn verifier(&self) -> Option<&'a Arc<Verifier>> {
        self.node.env.guard.as_ref().map(|guard| &guard.verifier)
    }

    /// Why `require` refuses a member with these facts now. Never, if signatures are off.
    pub fn flaw_of(&self, facts: &Facts, wall_ms: u64) -> Option<Flaw> {
        self.node.env.guard.as_ref()?.flaw_of(facts, wall_ms)
    }

    /// One of the peers that refuse the certificate of this node, if none accepts it. Members that were
    /// revoked together still accept each other, so that refusal also counts in any minority.
    pub fn refusal(&self) -> Option<(SocketAddr, Flaw)> {
        const REMEMBERED: std::time::Duration = std::time::Duration::from_secs(600);
        let env = &self.node.env;
        env.refusal().or_else(|| {
            let (peer, at) = env.guard.as_ref()?.revoked_by?;
            // The roll would let a revoked half confirm the loss of the other one.
            let counts = env.now.mono.since(at) < REMEMBERED && !self.node.swim.outnumbers_absent();
            counts.then_some((peer, Flaw::Revoked))
        })
    }

    /// The signed documents without which readers would see something else.
    pub fn documents(&self) -> impl Iterator<Item = &'a SignedDocument> + use<'a> {
        self.node.signed.iter().flat_map(|signed| signed.in_effect())
    }

    /// Whether a service of this member counts.
    pub fn may_offer(&self, member: NodeId, service: &str) -> bool {
        if !self.node.env.requires_signatures() {
            return true;
        }

        // After a restart during a cut, only the disk names the member.
        let listed = self.facts(member);
        let facts = listed.as_deref().or_else(|| self.unmet_facts(member));
        let proof = facts.and_then(|facts| facts.proof.as_ref());
        proof.is_some_and(|proof| proof.certificate.may_offer(service))
    }

    /// Whether readers of a keyspace see only signed state.
    pub fn is_signed(&self, keyspace: &str) -> bool {
        self.node.env.is_signed(keyspace)
    }

    /// The root of the version that a protected keyspace shows, and whether this node has ceased to
    /// pass it on.
    pub fn published(&self, keyspace: &str) -> Option<(&'a Arc<SignedRoot>, bool)> {
        let signed = self.node.signed.as_ref()?;
        Some((signed.shown_root(keyspace)?, signed.is_withdrawn(&Subject::of(keyspace, ""))))
    }

    /// The keyspaces that have a signed version, but that this node does not protect.
    pub fn unprotected(&self) -> Vec<String> {
        let published = self.node.signed.iter().flat_map(|signed| signed.published());
        published.filter(|name| !self.is_signed(name)).map(ToString::to_string).collect()
    }

    /// The fingerprint of all documents and revocations.
    pub fn signed_fingerprint(&self) -> u64 {
        self.node.env.guard.as_ref().map_or(0, |guard| guard.fingerprint.present.all)
    }

    /// For how long this node has known that it lacks something signed, or has been unable to compare
    /// with peers that differ. In a cluster that is merely busy, this stays below a few round trips.
    pub fn signed_lag(&self) -> Option<std::time::Duration> {
        let has_peers = !self.node.swim.table().live().is_empty();
        let since = self.node.signed.as_ref()?.lags_since().filter(|_| has_peers)?;
        Some(self.node.env.now.mono.since(since))
    }

    /// The author of the version for which this node has waited longest.
    pub fn awaited_author(&self) -> Option<&'a str> {
        Some(self.node.signed.as_ref()?.longest_missing()?.certificate().name())
    }

    /// The document of an author that this node holds.
    pub fn document(&self, keyspace: &str, author: &str) -> Option<&'a SignedDocument> {
        self.node.signed.as_ref()?.document(&Subject::of(keyspace, author))
    }

    /// An entry of signed state, whether or not readers of its keyspace see it.
    pub fn signed_entry(&self, keyspace: &str, key: &[u8]) -> Option<EntryView> {
        self.node.signed.as_ref()?.item(keyspace, key).map(|item| entry_view(keyspace, item))
    }

    /// The same for all keys with a value and this prefix.
    pub fn signed_entries(
        &self,
        keyspace: &str,
        prefix: &[u8],
    ) -> impl Iterator<Item = EntryView> + use<'a> {
        let items = self.node.signed.as_ref().map(|signed| signed.items(keyspace, prefix));
        let keyspace = keyspace.to_owned();
        let entries = items.into_iter().flatten().map(move |item| entry_view(&keyspace, item));
        entries.filter(|entry| entry.value.is_some())
    }
}

fn entry_view(keyspace: &str, (key, shown): (&Arc<[u8]>, &ShownItem)) -> EntryView {
    EntryView {
        key: Arc::clone(key),
        value: shown.item.value.clone(),
        merged: None,
        timestamp: Hlc::new(shown.item.written_ms, 0),
        dot: shown.dot(keyspace, key),
        expires: None,
        lifetime_ms: 0,
        client_flags: 0,
        applied_index: shown.applied,
        created_index: shown.created,
    }
}
