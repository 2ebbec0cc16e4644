//! Pushes new roots and revocations to random peers, once from each node. Unlike a tree, this has no
//! member whose silence would cut others off. The few nodes that it misses find out by a ping.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::node::env::{BytesFor, Handled};
use crate::node::signed::SignedCx;
use crate::node::signed::answering::{put_root, read_root};
use crate::peers;
use crate::signed::Subject;
use crate::wire::codec::Decoded;
use crate::wire::frame::put_frame;
use crate::wire::packet::HEADER_BYTES;

/// What waits to be pushed.
#[derive(Default)]
pub(super) struct Fresh {
    subjects: BTreeSet<Subject>,
    /// Revocations and delegations, each with the kind of its frame.
    statements: Vec<(u8, Vec<u8>)>,
    /// Nothing is pushed before this time, so that a burst shares its packets.
    rest_until: Time,
}

impl Fresh {
    pub(super) fn add(&mut self, subject: Subject) {
        self.subjects.insert(subject);
    }

    pub(super) fn add_statement(&mut self, kind: u8, bytes: &[u8]) {
        self.statements.push((kind, bytes.to_vec()));
    }

    pub(super) fn next_deadline(&self) -> Time {
        let is_idle = self.subjects.is_empty() && self.statements.is_empty();
        if is_idle { Time::NEVER } else { self.rest_until }
    }
}

impl SignedCx<'_> {
    /// Handles a root that a member has pushed.
    pub(crate) fn on_pushed_root(&mut self, body: &[u8], sender: NodeId) -> Decoded<Handled> {
        let (root, top) = read_root(body)?;
        if !self.lacks(&root) {
            return Ok(Handled::Duplicate);
        }

        // A second sender of a root is worth knowing, in case the first one fails.
        let is_known = self.signed.pulls.has_checked(&root);
        if is_known || self.wants(&root) {
            self.fetch_pushed(sender, root, top);
        }
        Ok(if is_known { Handled::Duplicate } else { Handled::Fresh })
    }

    pub(super) fn run_spreading(&mut self) {
        if self.signed.fresh.next_deadline() > self.env.now.mono {
            return;
        }
        self.signed.fresh.rest_until = self.env.now.mono + PUSH_INTERVAL;
        // With ln n + 4 peers, one push in fifty misses a node (Kermarrec et al. 2003).
        let fanout = libm::log(self.swim.table().size() as f64) as usize + 5;
        for _ in 0..PACKETS_PER_PUSH {
            let copies = if self.signed.fresh.statements.is_empty() { fanout } else { 2 * fanout };
            let frames = self.next_frames();
            if frames.is_empty() {
                return;
            }
            self.push(&frames, copies);
        }
    }

    /// The frames of one packet. Statements come first.
    fn next_frames(&mut self) -> Vec<u8> {
        let (room, mut frames) = (self.env.config.datagram_bytes - HEADER_BYTES, Vec::new());
        loop {
            let (fresh, before) = (&self.signed.fresh, frames.len());
            match (fresh.statements.last(), fresh.subjects.first()) {
                (Some((kind, bytes)), _) => {
                    put_frame(&mut frames, *kind, |out| out.extend_from_slice(bytes));
                }
                (None, Some(subject)) => {
                    let document = self.signed.document(subject);
                    document.into_iter().for_each(|it| put_root(&mut frames, it, room));
                }
                (None, None) => return frames,
            }
            if frames.len() > room && before > 0 {
                frames.truncate(before);
                return frames;
            }
            if self.signed.fresh.statements.pop().is_none() {
                self.signed.fresh.subjects.pop_first();
            }
        }
    }

    fn push(&mut self, frames: &[u8], copies: usize) {
        let (swim, env, mut chosen) = (&*self.swim, &*self.env, Vec::new());
        let is_unsigned = |slot| !swim.is_certified(slot, env);
        peers::uniform(swim.table(), copies, self.gossip.peer_rng(), is_unsigned, &mut chosen);
        for slot in chosen {
            let (start, to) = (self.env.begin(), self.swim.table().addr(slot));
            self.env.out.bytes.extend_from_slice(frames);
            self.gossip().count_since(BytesFor::Tree, start);
            self.gossip().send_bare(start, to);
        }
    }
}

const PUSH_INTERVAL: Duration = Duration::from_millis(20);
const PACKETS_PER_PUSH: usize = 4;
