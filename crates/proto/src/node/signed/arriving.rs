//! Takes the versions that peers push, along the tree or at random.
//!
//! A change waits a moment for its other parts, for the version before it, and for the record of its
//! author. After that, the node fetches the version from the sender. A relay serves its range of the
//! tree only once it holds the version, so it passes on nothing false, and can answer those who fetch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::dissemination::forwarded::Forwarding;
use crate::dissemination::link::WAIT_MAX;
use crate::dissemination::tree::MemberRange;
use crate::node::signed::SignedCx;
use crate::node::signed::answering::read_root;
use crate::node::signed::holding::{CONTENT, Learned, MISMATCH};
use crate::signed::Subject;
use crate::signed::change::SignedChange;
use crate::signed::collection::Collection;
use crate::signed::content::{Blob, Blobs, Content};
use crate::signed::root::SignedRoot;
use crate::wire::codec::Decoded;
use crate::wire::frame::kind;

/// How a version was pushed to this node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    /// With the members to which this node forwards it.
    Tree(Option<MemberRange>),
    Random,
}

#[derive(Default)]
pub(super) struct PushedVersions {
    /// The oldest version first. No list is empty.
    waiting: BTreeMap<Subject, Vec<PushedVersion>>,
    count: usize,
    reviewed_at: Time,
}

/// A properly signed root that this node lacks, and what one member has sent with it.
struct PushedVersion {
    sender: NodeId,
    root: Arc<SignedRoot>,
    payload: Payload,
    routes: Vec<Route>,
    since: Time,
    /// When to fetch the version. `NEVER` once that was asked for.
    fetch_at: Time,
}

enum Payload {
    Change(SignedChange),
    Top(Blob),
    Nothing,
}

impl PushedVersions {
    pub(super) fn next_deadline(&self) -> Time {
        if self.count == 0 { Time::NEVER } else { self.reviewed_at + REVIEW_INTERVAL }
    }

    pub(super) fn has(&self, subject: &Subject) -> bool {
        self.waiting.contains_key(subject)
    }

    fn of(&self, subject: &Subject) -> &[PushedVersion] {
        self.waiting.get(subject).map_or(&[], Vec::as_slice)
    }

    fn take(&mut self, subject: &Subject) -> Vec<PushedVersion> {
        let arrivals = self.waiting.remove(subject).unwrap_or_default();
        self.count -= arrivals.len();
        arrivals
    }

    fn put_back(&mut self, arrivals: Vec<PushedVersion>) {
        let Some(first) = arrivals.first() else { return };
        self.count += arrivals.len();
        let others = self.waiting.insert(first.root.subject.clone(), arrivals);
        assert!(others.is_none(), "the arrivals of a document are taken and put back together");
    }

    /// Returns whether it has brought a root or a part that was not here.
    fn add(&mut self, new: PushedVersion) -> bool {
        let mut arrivals = self.take(&new.root.subject);
        let has_root = |other: &PushedVersion| other.root.print == new.root.print;
        let is_new_root = !arrivals.iter().any(has_root);

        let same = arrivals.iter_mut().find(|other| has_root(other) && other.sender == new.sender);
        let is_new = match same {
            Some(same) => same.merge(new),
            None => {
                let position = arrivals.partition_point(|other| !other.root.replaces(&new.root));
                arrivals.insert(position, new);
                is_new_root
            }
        };

        if arrivals.len() > ARRIVALS_PER_DOCUMENT {
            arrivals.remove(0);
        }
        self.put_back(arrivals);
        is_new
    }
}

impl PushedVersion {
    /// Returns whether the other one has a new part.
    fn merge(&mut self, other: PushedVersion) -> bool {
        for route in other.routes {
            if !self.routes.contains(&route) && self.routes.len() < ROUTES_MAX {
                self.routes.push(route);
            }
        }

        match (&mut self.payload, other.payload) {
            (Payload::Change(change), Payload::Change(part)) => change.add(part),
            _ => false,
        }
    }

    fn top(&self) -> Option<Blob> {
        if let Payload::Top(top) = &self.payload { Some(top.clone()) } else { None }
    }
}

impl SignedCx<'_> {
    /// Handles a root or a part of a change. The result is `Due` if it was of use, and `Declined` if
    /// the sender has to serve the range itself.
    pub(crate) fn on_pushed(
        &mut self,
        (frame, body): (u8, &[u8]),
        sender: NodeId,
        route: Route,
    ) -> Decoded<Forwarding> {
        let (root, payload) = read_push(self.signed.collection, frame, body)?;
        let root = self.share_certificate(root);
        // A sender must not take the redundant paths from what needs them.
        let route = if root.authorship.takes_tree() { route } else { Route::Random };
        if !self.lacks(&root) {
            return Ok(self.relay(&root, route));
        }

        let waiting = self.signed.arrivals.of(&root.subject);
        let is_checked = waiting.iter().any(|arrival| arrival.root.print == root.print);
        if !is_checked && !self.wants(&root) {
            return Ok(Forwarding::Declined);
        }
        if matches!(&payload, Payload::Top(top) if top.hash != root.hash) {
            self.env.reject(CONTENT, MISMATCH);
            return Ok(Forwarding::Declined);
        }

        let since = self.env.now.mono;
        let fetch_at = match payload {
            Payload::Change(_) => since + self.env.requested.tick,
            Payload::Top(_) | Payload::Nothing => since,
        };
        let subject = root.subject.clone();
        let arrival = PushedVersion { sender, root, payload, routes: vec![route], since, fetch_at };
        if self.signed.arrivals.count >= ARRIVALS_MAX && !self.is_applicable(&arrival) {
            self.fetch_pushed(sender, Arc::clone(&arrival.root), arrival.top());
            return Ok(Forwarding::Declined);
        }

        let is_new = self.signed.arrivals.add(arrival);
        self.advance(&subject);
        if self.signed.refused.contains_key(&subject) {
            return Ok(Forwarding::Declined);
        }
        Ok(if is_new { Forwarding::Due } else { Forwarding::Done })
    }

    pub(super) fn run_arrivals(&mut self) {
        if self.signed.arrivals.next_deadline() > self.env.now.mono {
            return;
        }

        self.signed.arrivals.reviewed_at = self.env.now.mono;
        for subject in Vec::from_iter(self.signed.arrivals.waiting.keys().cloned()) {
            self.advance(&subject);
        }
    }

    /// Applies the waiting changes of a document in their order, and has the overdue ones fetched.
    pub(super) fn advance(&mut self, subject: &Subject) {
        while let Some((sender, root, payload)) = self.take_applicable(subject) {
            self.blaming(sender, |node| node.apply_payload(root, payload));
        }

        let now = self.env.now.mono;
        let mut arrivals = self.signed.arrivals.take(subject);
        arrivals.retain(|arrival| {
            now.since(arrival.since) < WAIT_MAX && !self.is_rejected(&arrival.root)
        });
        for arrival in &mut arrivals {
            if arrival.fetch_at <= now && !self.awaits_author(&arrival.root) {
                arrival.fetch_at = Time::NEVER;
                self.fetch_pushed(arrival.sender, Arc::clone(&arrival.root), arrival.top());
            }
        }
        self.signed.arrivals.put_back(arrivals);
    }

    /// Ends the arrivals that the held version covers, and serves their ranges. Returns their routes.
    pub(super) fn settle_arrivals(&mut self, subject: &Subject) -> Vec<Route> {
        let mut arrivals = self.signed.arrivals.take(subject);
        let settled = Vec::from_iter(arrivals.extract_if(.., |arrival| !self.lacks(&arrival.root)));
        self.signed.arrivals.put_back(arrivals);

        for arrival in &settled {
            for &route in &arrival.routes {
                self.relay(&arrival.root, route);
            }
        }
        settled.into_iter().flat_map(|arrival| arrival.routes).collect()
    }

    /// The arrival stays without its payload, because its range has yet to be served.
    fn take_applicable(&mut self, subject: &Subject) -> Option<(NodeId, Arc<SignedRoot>, Payload)> {
        let waiting = self.signed.arrivals.of(subject);
        let position = waiting.iter().position(|arrival| self.is_applicable(arrival))?;
        let arrival = &mut self.signed.arrivals.waiting.get_mut(subject)?[position];
        let payload = std::mem::replace(&mut arrival.payload, Payload::Nothing);
        Some((arrival.sender, Arc::clone(&arrival.root), payload))
    }

    fn is_applicable(&self, PushedVersion { root, payload, .. }: &PushedVersion) -> bool {
        let is_whole = match payload {
            Payload::Change(change) => self.base_of(change, &root.subject).is_some(),
            Payload::Top(top) => top.children().is_empty(),
            Payload::Nothing => false,
        };
        is_whole && self.lacks(root) && !self.rests(&root.subject) && !self.awaits_author(root)
    }

    fn base_of(&self, change: &SignedChange, subject: &Subject) -> Option<&Content> {
        let bases = [self.signed.content(subject), Content::empty()];
        bases.into_iter().find(|base| change.applies_to(base))
    }

    fn apply_payload(&mut self, root: Arc<SignedRoot>, payload: Payload) {
        match payload {
            Payload::Change(change) => {
                let base = self.base_of(&change, &root.subject).expect("the change applies");
                match change.apply(base) {
                    Ok(content) if content.hash == root.hash => {
                        self.take(root, content, Learned::Change(&change));
                    }
                    _ => self.env.reject_forgery(CONTENT),
                }
            }
            Payload::Top(top) => {
                self.complete(root, top, &Blobs::new(), Learned::Root);
            }
            Payload::Nothing => unreachable!("a bare root does not apply"),
        }
    }

    /// A change may be applied during the packet of another member, who is not to blame for it.
    pub(super) fn blaming(&mut self, sender: NodeId, run: impl FnOnce(&mut Self)) {
        if self.env.guard.is_none() {
            return run(self);
        }

        let Some(slot) = self.swim.table().find(sender) else { return };
        let facts = self.swim.table().facts(slot);
        let blamed = (Some(Arc::clone(facts)), facts.addr);

        let present = std::mem::replace(&mut self.guard_mut().sender, blamed);
        run(self);
        self.guard_mut().sender = present;
    }
}

fn read_push(collection: Collection, frame: u8, body: &[u8]) -> Decoded<(SignedRoot, Payload)> {
    if frame == kind::SIGNED_CHANGE {
        let (root, change) = SignedChange::decode(collection, body)?;
        return Ok((root, Payload::Change(change)));
    }

    let (root, top) = read_root(collection, body)?;
    Ok((root, top.map_or(Payload::Nothing, |top| Payload::Top(Blob::new(top)))))
}

const REVIEW_INTERVAL: Duration = Duration::from_millis(50);
/// Further versions are fetched at once.
const ARRIVALS_MAX: usize = 2048;
/// Beyond this, the oldest version is given up. A later one covers it.
const ARRIVALS_PER_DOCUMENT: usize = 256;
/// A relay gets a second range only if member lists differ or members fail.
const ROUTES_MAX: usize = 4;
