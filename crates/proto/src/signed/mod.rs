//! Signed state. It consists of *documents*: complete sets of keys and values, each with a version
//! and a Merkle root that its author has signed. Documents have no version vectors and no garbage
//! collection, so nothing that is unsigned can cover or remove one.
//!
//! The keys of members are documents too. They have a signature only if their member signs.

pub mod change;
pub mod collection;
pub mod comparison;
pub mod content;
pub mod fingerprint;
pub mod health;
pub mod inventory;
pub mod retained;
pub mod root;
pub mod run;

use std::sync::Arc;

use crate::base::policy::{ACL, EXTERNALS, LOGS, REMOVALS, RINGS, SERVICES, is_reserved};
use crate::state::flag;
use crate::trust::certificate::Role;
use content::Content;
use root::SignedRoot;

/// The keyspaces that are signed under `require`, and that unsigned entries hold otherwise.
pub const SHADOWED: [&str; 5] = [SERVICES, EXTERNALS, LOGS, RINGS, ACL];

/// Who writes a signed keyspace, and how its documents make one set of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authorship {
    /// Each member has a document. Its keys begin with one of the member's identities.
    Owners,
    /// Each member with this role has a document. Of two writes to a key, the later one wins.
    Shared(Role),
    /// There is one document, which any publisher can replace.
    Publishers,
    /// Each run of a member has a document, whose keys stay apart from all others.
    Runs,
}

/// What a later version of a document replaces.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub keyspace: Arc<str>,
    /// Empty in a protected keyspace.
    pub author: Arc<str>,
}

/// A version that is complete and matches its root.
#[derive(Clone, Debug)]
pub struct SignedDocument {
    pub root: Arc<SignedRoot>,
    pub content: Arc<Content>,
}

impl Authorship {
    /// `None` if the keyspace cannot be signed.
    pub fn of(keyspace: &str) -> Option<Authorship> {
        match keyspace {
            SERVICES => Some(Authorship::Owners),
            EXTERNALS | REMOVALS | ACL => Some(Authorship::Shared(Role::Administrator)),
            LOGS | RINGS => Some(Authorship::Shared(Role::Voter)),
            // Flags are values that merge, which any member may change.
            flag::KEYSPACE => None,
            _ if keyspace.is_empty() || is_reserved(keyspace) => None,
            _ => Some(Authorship::Publishers),
        }
    }

    pub fn role(self) -> Option<Role> {
        match self {
            Authorship::Owners | Authorship::Runs => None,
            Authorship::Shared(role) => Some(role),
            Authorship::Publishers => Some(Role::Publisher),
        }
    }

    /// Whether documents change so often that they take the broadcast tree.
    pub fn takes_tree(self) -> bool {
        matches!(self, Authorship::Owners | Authorship::Runs)
    }

    /// The most keys and bytes in a document. Its author's write beyond that is refused, and so is
    /// such a document from a peer.
    pub fn limits(self) -> (usize, usize) {
        match self {
            Authorship::Owners | Authorship::Runs => (16_384, 4 << 20),
            Authorship::Shared(_) | Authorship::Publishers => (100_000, 16 << 20),
        }
    }
}

impl Subject {
    /// The document that a member of this name writes in a keyspace.
    pub fn of(keyspace: &str, name: &str) -> Subject {
        let is_common = Authorship::of(keyspace) == Some(Authorship::Publishers);
        Subject { keyspace: keyspace.into(), author: if is_common { "" } else { name }.into() }
    }
}
