//! Pushes new versions and revocations to random peers, once from each node. Unlike a tree, this has
//! no member whose silence would cut others off. The few nodes that it misses find out by a ping.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::base::policy::ACL;
use crate::base::time::Time;
use crate::node::env::BytesFor;
use crate::node::signed::answering::{put_statement, root_frame};
use crate::node::signed::{SignedCx, takes_part};
use crate::peers;
use crate::signed::inventory::Statement;
use crate::signed::{SignedDocument, Subject};
use crate::wire::packet::HEADER_BYTES;

/// What waits to be pushed.
#[derive(Default)]
pub(super) struct Fresh {
    /// The frames of each document, oldest first. Documents take turns after the ACLs, and no list
    /// is empty.
    documents: VecDeque<(Subject, VecDeque<Arc<[u8]>>)>,
    statements: Vec<Statement>,
    statements_paid_until: Time,
    /// Nothing is pushed before this time, so that a burst shares its packets.
    rest_until: Time,
}

impl Fresh {
    /// Returns false if too many have come lately.
    pub(super) fn add_statement(&mut self, statement: Statement, now: Time) -> bool {
        let paid_until = self.statements_paid_until.max(now) + STATEMENT_COST;
        if paid_until.since(now) > STATEMENT_COST * STATEMENTS_MAX {
            return false;
        }

        self.statements_paid_until = paid_until;
        self.statements.push(statement);
        true
    }

    pub(super) fn next_deadline(&self) -> Time {
        let is_idle = self.documents.is_empty() && self.statements.is_empty();
        if is_idle { Time::NEVER } else { self.rest_until }
    }

    fn frames_of(&mut self, subject: &Subject) -> Option<&mut VecDeque<Arc<[u8]>>> {
        let position = self.documents.iter().position(|(other, _)| other == subject);
        if position.is_none() && *subject.keyspace == *ACL {
            // A deleted token must not wait behind services, nor be dropped for them.
            self.documents.truncate(DOCUMENTS_MAX - 1);
            self.documents.push_front((subject.clone(), VecDeque::new()));
            return self.documents.front_mut().map(|(_, frames)| frames);
        }

        let position = position.unwrap_or(self.documents.len());
        if position == self.documents.len() && position < DOCUMENTS_MAX {
            self.documents.push_back((subject.clone(), VecDeque::new()));
        }
        self.documents.get_mut(position).map(|(_, frames)| frames)
    }

    /// The frames of one packet. Statements come first.
    fn next_frames(&mut self, room: usize) -> Vec<u8> {
        let mut packet = Vec::new();
        loop {
            let before = packet.len();
            match (self.statements.last(), self.documents.front()) {
                (Some(statement), _) => put_statement(&mut packet, statement),
                (None, Some((_, frames))) => packet.extend_from_slice(&frames[0]),
                (None, None) => return packet,
            }
            if packet.len() > room && before > 0 {
                packet.truncate(before);
                return packet;
            }

            if self.statements.pop().is_none()
                && let Some((subject, mut frames)) = self.documents.pop_front()
                && frames.len() > 1
            {
                frames.pop_front();
                match *subject.keyspace == *ACL {
                    true => self.documents.push_front((subject, frames)),
                    false => self.documents.push_back((subject, frames)),
                }
            }
        }
    }
}

impl SignedCx<'_> {
    /// Pushes the frames of a change. Each member gets many copies, so a large change or a backlog
    /// goes as the latest root instead, and is fetched once.
    pub(super) fn push_version(&mut self, document: &SignedDocument, frames: Vec<Arc<[u8]>>) {
        let Some(waiting) = self.signed.fresh.frames_of(&document.root.subject) else { return };

        if frames.len() <= PUSHED_PARTS_MAX && waiting.len() < BACKLOG_MAX {
            waiting.extend(frames);
        } else {
            *waiting = VecDeque::from([root_frame(document)]);
        }
    }

    pub(super) fn run_pushing(&mut self) {
        if self.signed.fresh.next_deadline() > self.env.now.mono {
            return;
        }
        self.signed.fresh.rest_until = self.env.now.mono + PUSH_INTERVAL;
        let fanout = self.push_fanout();
        for _ in 0..PACKETS_PER_PUSH {
            let copies = if self.signed.fresh.statements.is_empty() { fanout } else { 2 * fanout };
            let frames =
                self.signed.fresh.next_frames(self.env.config.datagram_bytes - HEADER_BYTES);
            if frames.is_empty() {
                return;
            }
            self.push(&frames, copies);
        }
    }

    /// About how many packets [`SignedCx::push_version`] sends for these frames.
    pub(super) fn packets_to_push(&self, frames: &[Arc<[u8]>]) -> usize {
        let parts = if frames.len() <= PUSHED_PARTS_MAX { frames.len() } else { 1 };
        parts * self.push_fanout()
    }

    /// With ln n + 4 peers, one push in fifty misses a node (Kermarrec et al. 2003).
    fn push_fanout(&self) -> usize {
        libm::log(self.swim.table().size() as f64) as usize + 5
    }

    fn push(&mut self, frames: &[u8], copies: usize) {
        let (swim, env, mut chosen) = (&*self.swim, &*self.env, Vec::new());
        let is_skipped = |slot| !takes_part(self.signed.collection, slot, swim, env);
        peers::uniform(swim.table(), copies, self.gossip.peer_rng(), is_skipped, &mut chosen);
        for slot in chosen {
            let (start, to) = (self.env.begin(), self.swim.table().addr(slot));
            self.env.out.bytes.extend_from_slice(frames);
            self.gossip().count_since(BytesFor::Tree, start);
            self.gossip().expect_like_traffic(HEADER_BYTES + frames.len());
            self.gossip().send_bare(start, to);
        }
    }
}

const PUSH_INTERVAL: Duration = Duration::from_millis(20);
const PACKETS_PER_PUSH: usize = 4;
const PUSHED_PARTS_MAX: usize = 2;
/// The frames of one document.
const BACKLOG_MAX: usize = 8;
/// Ten statements a second are pushed, after a burst of so many. The others are left to comparisons.
const STATEMENTS_MAX: u32 = 64;
const STATEMENT_COST: Duration = Duration::from_millis(100);
/// So are further documents.
const DOCUMENTS_MAX: usize = 1024;
