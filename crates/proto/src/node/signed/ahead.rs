//! Decides about a published version that is far ahead of this node's clock.
//!
//! Either it was signed with a wrong clock, or the clock of this node is behind. Only the peers can
//! tell which. So the node withdraws the version at once, and gives it up unless they have it too.

use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::Alarm;
use crate::node::signed::{HOUR, Held, Signed, SignedCx};
use crate::signed::root::SignedRoot;
use crate::signed::{Authorship, Subject};

/// What this node knows about a version that it holds, and that is too far ahead.
#[derive(Clone, Copy)]
pub(super) struct Ahead {
    since: Time,
    /// When a peer was last known to pass it on.
    shared_at: Option<Time>,
}

/// The highest version that a node takes. Otherwise a publisher could sign one that outlasts its
/// revocation.
pub(super) fn latest_version(wall_ms: u64) -> u64 {
    wall_ms + HOUR.as_millis() as u64
}

pub(super) fn is_ahead(root: &SignedRoot, wall_ms: u64) -> bool {
    root.authorship == Authorship::Publishers && root.version > latest_version(wall_ms)
}

impl Signed {
    /// Whether only this node has the version, so that any other one replaces it.
    pub(super) fn is_stray(&self, held: &Held) -> bool {
        held.ahead.is_some_and(|it| it.shared_at.is_none_or(|at| at < self.agreed_at))
    }

    /// A peer passes on a version that is too far ahead for this node.
    pub(super) fn on_shared(&mut self, subject: &Subject, now: Time) {
        if let Some(ahead) = self.documents.get_mut(subject).and_then(|held| held.ahead.as_mut()) {
            ahead.shared_at = Some(now);
        }
    }
}

impl SignedCx<'_> {
    /// Compares all versions with the clock. Returns those of this node that a peer turned out not to
    /// have, although it has all else. It has no other version to replace them.
    pub(super) fn review_versions(&mut self) -> Vec<Subject> {
        let (now, agreed_at) = (self.env.now, self.signed.agreed_at);
        for held in self.signed.documents.values_mut() {
            let shared_at = (agreed_at > held.installed_at).then_some(now.mono);
            let ahead = held.ahead.unwrap_or(Ahead { since: now.mono, shared_at });
            held.ahead = is_ahead(&held.document.root, now.wall_ms).then_some(ahead);
        }
        let (mut roots, mut unwanted) = (Vec::new(), Vec::new());
        for (subject, held) in &self.signed.documents {
            let Some(ahead) = held.ahead else { continue };
            roots.push(held.document.root.clone());
            let is_own = held.document.root.certificate().name() == &*self.swim.me().name;
            if is_own && agreed_at > ahead.since && self.signed.is_stray(held) {
                unwanted.push(subject.clone());
            }
        }
        roots.iter().for_each(|root| self.report_ahead(root));
        unwanted
    }

    pub(super) fn report_ahead(&mut self, root: &SignedRoot) {
        let by = Duration::from_millis(root.version.saturating_sub(self.env.now.wall_ms));
        self.env.alarm(Alarm::ClockAhead { by, writer: self.author_of(root) });
    }

    /// The member that has the name of the author, if there is one.
    pub(super) fn author_of(&self, root: &SignedRoot) -> NodeId {
        if let Some(run) = root.run() {
            return run.id;
        }

        let table = self.swim.table();
        let mut author = table.find_name(root.certificate().name());
        // A removed member is not found by its name.
        table.each_named(root.certificate().name(), |slot| author = author.or(Some(slot)));
        author.map(|slot| table.id(slot)).unwrap_or_default()
    }
}
