//! Decides how a new version goes on to other members.
//!
//! Services and the keys of members change often, so they take the broadcast tree, which costs one
//! copy for each member and enters each zone once. All else is pushed to random peers, and so is what
//! the tree has failed to bring.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::base::time::Time;
use crate::dissemination::forwarded::Forwarding;
use crate::dissemination::link::Parcel;
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::dissemination::tree::MemberRange;
use crate::node::gossip::relay::uses_tree;
use crate::node::signed::SignedCx;
use crate::node::signed::answering::root_frame;
use crate::node::signed::arriving::Route;
use crate::node::signed::holding::Learned;
use crate::signed::change::{PARTS_MAX, SignedChange};
use crate::signed::collection::Collection;
use crate::signed::content::Content;
use crate::signed::root::SignedRoot;
use crate::signed::{SignedDocument, Subject};

#[derive(Default)]
pub(super) struct Spreading {
    /// The frames of the latest versions of services, by their print. The tree can bring a version
    /// that this node has already, and its range still needs it.
    frames: BTreeMap<u128, Vec<Arc<[u8]>>>,
    /// The end of the stay of each, the oldest first.
    stays: VecDeque<(Time, u128)>,
    /// Services that a comparison has brought, and when to push them unless the tree follows.
    repaired: VecDeque<(Time, Subject)>,
}

impl Spreading {
    pub(super) fn next_deadline(&self) -> Time {
        self.repaired.front().map_or(Time::NEVER, |&(push_at, _)| push_at)
    }

    fn keep(&mut self, print: u128, frames: Vec<Arc<[u8]>>, now: Time) {
        self.frames.insert(print, frames);
        self.stays.push_back((now + FRAMES_STAY, print));
        self.expire(now);
    }

    fn expire(&mut self, now: Time) {
        while let Some(&(until, print)) = self.stays.front()
            && (until <= now || self.stays.len() > VERSIONS_MAX)
        {
            self.stays.pop_front();
            self.frames.remove(&print);
        }
    }
}

impl SignedCx<'_> {
    /// Passes on a version that was just installed.
    pub(super) fn spread(&mut self, old: &Content, new: &SignedDocument, learned: Learned<'_>) {
        let now = self.env.now;
        let root = &new.root;
        let age = Duration::from_millis(now.wall_ms.saturating_sub(root.version));
        let is_news = self.signed.is_synced() && age < self.env.config.probe_period * NEWS_PERIODS;
        let was_pushed = self.signed.arrivals.has(&root.subject);
        if matches!(learned, Learned::Comparison) && !is_news && !was_pushed {
            return;
        }

        let frames = match learned {
            Learned::Change(change) => change.forwarded(root),
            Learned::Own | Learned::Root | Learned::Comparison => change_between(old, new),
        };
        let frames = frames.unwrap_or_else(|| vec![root_frame(new)]);
        let takes_tree = root.authorship.takes_tree();
        if takes_tree {
            self.signed.spreading.keep(root.print, frames.clone(), now.mono);
        }

        let routes = self.settle_arrivals(&root.subject);
        let came_by_tree = routes.iter().any(|route| matches!(route, Route::Tree(_)));
        if came_by_tree && !matches!(learned, Learned::Own) {
            return;
        }

        match learned {
            Learned::Own if takes_tree && self.may_use_tree() => {
                self.relay(root, Route::Tree(Some(MemberRange::ALL)));
            }
            // If the comparison has only overtaken the tree, pushes would race it to all members.
            Learned::Comparison if takes_tree && routes.is_empty() => {
                let push_at = now.mono + 2 * self.env.requested.tick;
                self.signed.spreading.repaired.push_back((push_at, root.subject.clone()));
            }
            Learned::Own => self.push_version(new, frames),
            _ if takes_tree => self.push_repair(new, frames),
            _ => self.push_version(new, frames),
        }
    }

    /// Sends a version to the range of a route. If this node has skipped it, it sends the present one.
    pub(super) fn relay(&mut self, root: &SignedRoot, route: Route) -> Forwarding {
        let Route::Tree(range) = route else { return Forwarding::Done };
        let held = self.signed.document(&root.subject).map(|held| held.root.print);
        let spreading = &mut self.signed.spreading;
        if held == Some(root.print) {
            spreading.repaired.retain(|(_, subject)| *subject != root.subject);
        }

        let frames = spreading.frames.get(&root.print).or_else(|| spreading.frames.get(&held?));
        let since = self.env.now.mono;
        let topic = Topic::of_keyspace(root.keyspace());
        let mut forwarding = Forwarding::Declined;
        for frame in frames.cloned().into_iter().flatten() {
            let trail = Provenance::NONE;
            let parcel = Parcel { frame, trail, topic, mode: None, range, since };
            forwarding = self.gossip().forward(parcel, true);
        }
        forwarding
    }

    pub(super) fn run_spreading(&mut self) {
        let now = self.env.now.mono;
        self.signed.spreading.expire(now);

        let is_due = |(push_at, _): &mut (Time, Subject)| *push_at <= now;
        while let Some((_, subject)) = self.signed.spreading.repaired.pop_front_if(is_due) {
            let Some(document) = self.signed.document(&subject).cloned() else { continue };
            let kept = self.signed.spreading.frames.get(&document.root.print).cloned();
            self.push_repair(&document, kept.unwrap_or_else(|| vec![root_frame(&document)]));
        }
    }

    /// Pushes a version that the tree should have brought. If the tree is only late, because the
    /// members are overloaded, unlimited pushes would keep them so.
    fn push_repair(&mut self, document: &SignedDocument, frames: Vec<Arc<[u8]>>) {
        let packets = self.packets_to_push(&frames);
        if !self.may_use_tree() || self.gossip().may_push_repair(packets) {
            self.push_version(document, frames);
        }
    }

    /// A relay without signatures would acknowledge a signed change, and drop it.
    fn may_use_tree(&mut self) -> bool {
        let table = self.swim.table();
        let all_sign = || table.live().iter().all(|&slot| table.facts(slot).proof.is_some());
        let all_relay = self.signed.collection == Collection::MemberKeys || all_sign();
        all_relay && uses_tree(self.env) && self.gossip().has_room_in_links()
    }
}

/// The frames of the change, unless it is too large.
fn change_between(old: &Content, new: &SignedDocument) -> Option<Vec<Arc<[u8]>>> {
    let edits = new.content.edits_since(old);
    let frames = SignedChange::frames(&new.root, old, &edits, PARTS_MAX);

    // A dishonest author can cut its leaves in other places. Receivers would blame this node.
    frames.filter(|_| old.edited(&edits).hash == new.root.hash)
}

/// A relay that has dropped the frames of a version declines it, and the sender takes its place.
const FRAMES_STAY: Duration = Duration::from_secs(5);
const VERSIONS_MAX: usize = 1024;
/// Hardly any other member lacks a version that is older than this.
const NEWS_PERIODS: u32 = 30;
