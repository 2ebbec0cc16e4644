//! Knows since when this node has been behind in signed state, for the status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::base::time::Time;
use crate::membership::table::{ME, Slot};
use crate::node::signed::{Signed, SignedCx};
use crate::signed::Subject;
use crate::signed::root::SignedRoot;

#[derive(Default)]
pub(super) struct Lag {
    missing: BTreeMap<Subject, MissingVersion>,
    /// Since then, peers have differed, and no comparison has come to its end.
    pub(super) uncompared_since: Option<Time>,
}

/// The first properly signed root of a document that this node has seen, and lacks.
struct MissingVersion {
    root: Arc<SignedRoot>,
    since: Time,
    /// The latest such root, and when a peer has last named any.
    latest: Arc<SignedRoot>,
    named_at: Time,
}

impl Lag {
    pub(super) fn on_wanted(&mut self, root: &Arc<SignedRoot>, now: Time) {
        if let Some(missing) = self.missing.get_mut(&root.subject) {
            missing.named_at = now;
            if root.replaces(&missing.latest) {
                missing.latest = Arc::clone(root);
            }
        } else if self.missing.len() < MISSING_MAX {
            let missing = MissingVersion {
                root: Arc::clone(root),
                since: now,
                latest: Arc::clone(root),
                named_at: now,
            };
            self.missing.insert(root.subject.clone(), missing);
        }
    }

    /// The content of this version has arrived.
    pub(super) fn on_content(&mut self, root: &SignedRoot) {
        let Some(missing) = self.missing.get_mut(&root.subject) else { return };
        if !missing.latest.replaces(root) {
            self.missing.remove(&root.subject);
        } else if !missing.root.replaces(root) {
            missing.root = Arc::clone(&missing.latest);
            missing.since = missing.named_at;
        }
    }
}

impl Signed {
    /// When this node last got a version that it still holds.
    pub(crate) fn changed(&self) -> Time {
        self.documents.values().map(|held| held.installed_at).max().unwrap_or(Time::ZERO)
    }

    pub(crate) fn longest_missing(&self) -> Option<&SignedRoot> {
        Some(&self.lag.missing.values().min_by_key(|missing| missing.since)?.root)
    }

    pub(crate) fn lags_since(&self) -> Option<Time> {
        let missing = self.lag.missing.values().map(|missing| missing.since);
        missing.chain(self.lag.uncompared_since).min()
    }
}

impl SignedCx<'_> {
    pub(super) fn review_lag(&mut self) {
        let now = self.env.now;
        let mut all = std::mem::take(&mut self.signed.lag.missing);
        all.retain(|_, missing| {
            now.mono.since(missing.named_at) < UNNAMED_TIME
                && self.lacks(&missing.latest)
                && missing.latest.screen(&self.guard().verifier, now.wall_ms).is_ok()
        });
        self.signed.lag.missing = all;
    }

    /// A peer has the same sums. It may lack the same versions, so those stay missing for as long as
    /// their author could supply them.
    pub(super) fn on_agreement(&mut self, agreeing: Slot) {
        let table = self.swim.table();
        let may_come = |missing: &MissingVersion| {
            let author = table.find_name(missing.root.certificate().name());
            author.is_some_and(|slot| table.is_live(slot) && slot != agreeing && slot != ME)
        };

        self.signed.lag.missing.retain(|_, missing| may_come(missing));
        self.signed.lag.uncompared_since = None;
    }
}

const MISSING_MAX: usize = 1024;
/// An author can lose a version in a crash before anybody has fetched it.
const UNNAMED_TIME: Duration = Duration::from_secs(120);
