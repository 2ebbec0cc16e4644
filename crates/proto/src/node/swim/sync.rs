//! Syncs the member table with a peer: both compare fingerprints of buckets, and exchange the records
//! of the buckets that differ.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::{MemberDigest, MembersEnd, buckets_for};
use crate::anti_entropy::mismatch::FingerprintState;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::detection::message::Fingerprints;
use crate::flow::SYNC_TIMEOUT;
use crate::flow::budget::Traffic;
use crate::limits::{MEMBERS_MAX, PAGE_BYTES, SIGNED_PAGE_BYTES};
use crate::membership::record::{Precedence, RecordHead};
use crate::membership::table::{Slot, bucket_of};
use crate::node::env::Source;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::swim::{Swim, SwimCx};
use crate::wire::codec::{DecodeError, put_varint};
use crate::wire::frame::{Frames, kind, put_frame};

/// While an incarnation is in dispute, the time between syncs of members is this many times longer.
const DISPUTE_WAITS: u32 = 60;
pub(crate) const DISPUTE_DURATION: Duration = Duration::from_secs(120);
/// After this many syncs without agreement they become rarer. Some members probably cannot agree.
const DISPUTED_AFTER: u32 = 8;

impl Swim {
    /// Remembers the present fingerprint, to recognise peers that are only a little behind.
    pub(crate) fn note_fingerprint(&mut self, now: Time) {
        self.members_mismatch.update(self.table.fingerprint().low(), now);
    }
}

impl SwimCx<'_> {
    /// Compares the fingerprint of a peer's members. A difference that gossip did not resolve in
    /// time starts a sync.
    #[inline]
    pub(crate) fn compare(&mut self, peer: NodeId, addr: SocketAddr, theirs: u64) {
        let now = self.env.now.mono;
        self.swim.note_fingerprint(now);
        if self.swim.members_mismatch.agrees(theirs) {
            return self.swim.members_pace.settled();
        }
        let tolerated = self.difference_tolerated();
        let state = self.swim.members_mismatch.compare(theirs, false, now, tolerated);
        if state == FingerprintState::Differs {
            self.env.stats.member_mismatches += 1;
            if self.swim.members_pace.next <= now && self.gossip().crosses(peer) {
                self.start_sync(peer, addr);
            }
        }
    }

    /// How long a peer's members may differ before that starts a sync. While many members change,
    /// they would differ again right after it.
    fn difference_tolerated(&mut self) -> Duration {
        let usual = self.swim.spread_time(&self.env.config);
        if self.gossip().surges() && !usual.is_zero() { self.timeouts().min } else { usual }
    }

    /// A lost member or a seed answered, and its members differ: gossip will not resolve that, so sync at
    /// once.
    pub(crate) fn on_peer_rediscovered(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        theirs: Fingerprints,
    ) {
        let now = self.env.now.mono;
        let differs = theirs.members != self.swim.table.fingerprint().low();
        if !self.env.config.anti_entropy || !differs {
            return;
        }
        if self.swim.members_pace.next <= now {
            self.start_sync(peer, addr);
        } else {
            self.swim.schedule_comparison(&self.env.config, now);
        }
    }

    /// Makes the comparison that `schedule_comparison` has planned.
    pub(super) fn run_comparison(&mut self) {
        if self.swim.next_comparison > self.env.now.mono {
            return;
        }
        self.swim.next_comparison = Time::NEVER;
        let live = self.swim.table.live();
        if !live.is_empty() {
            let slot = self.gossip.choose(live);
            self.search(slot);
        }
    }

    /// Starts a sync with this peer, unless too many are under way.
    fn start_sync(&mut self, peer: NodeId, addr: SocketAddr) {
        let now = self.env.now.mono;
        if self.env.syncs() >= self.env.config.syncs_max
            || !self.gossip.budget_allows(Traffic::Members)
        {
            return;
        }
        if self.env.is_list_arriving() {
            return; // a sync would fetch the rest a second time, and gossip it as news
        }
        if self.swim.awaits_list() && self.swim.unmet.len() > 0 {
            return; // new nodes sync, because nothing else shows them who has the lowest id
        }
        let rarer = if now < self.swim.disputed_until { DISPUTE_WAITS } else { 1 };
        if self.swim.members_pace.started() > DISPUTED_AFTER {
            self.swim.members_pace.overrun();
        }
        let wait = self.swim.members_pace.wait(self.swim.spread_time(&self.env.config));
        self.swim.members_pace.next = now + wait * rarer;
        self.swim.members_mismatch.sync_started(now);
        self.env.stats.member_syncs += 1;
        let fingerprints = self.swim.table.bucket_fingerprints(buckets_for(self.swim.table.size()));
        self.request_page(peer, addr, 0, fingerprints, BTreeMap::new());
    }

    fn request_page(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        cursor: u64,
        fingerprints: Vec<u64>,
        sent: BTreeMap<NodeId, Precedence>,
    ) {
        let start = self.env.begin();
        MemberDigest { cursor, fingerprints: fingerprints.clone() }.put(&mut self.env.out.bytes);
        let asked = PendingRequest {
            ask: RequestKind::Members { cursor, fingerprints, sent },
            peer: Some(peer),
            addr,
        };
        self.gossip().ask(start, asked, SYNC_TIMEOUT);
    }

    pub(crate) fn on_sync_page(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        cursor: u64,
        fingerprints: Vec<u64>,
        mut sent: BTreeMap<NodeId, Precedence>,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let before = self.swim.table.fingerprint();
        let end = self.take_member_page(body, Source::Sync, cursor, |head| {
            sent.insert(head.id, head.precedence());
        })?;
        if sent.len() > MEMBERS_MAX {
            return Err(DecodeError::TooLong("member session"));
        }
        if self.swim.table.fingerprint() != before {
            // This peer knew more, so others may know even more.
            self.swim.schedule_comparison(&self.env.config, self.env.now.mono);
        }
        match end.next {
            Some(next) => self.request_page(peer, addr, next, fingerprints, sent),
            None => self.push_members(peer, addr, fingerprints.len(), &end, &sent),
        }
        Ok(())
    }

    /// Handles the records that the peer returns because they win over pushed ones.
    pub(crate) fn on_push_response(&mut self, body: &[u8]) -> Result<(), DecodeError> {
        for frame in Frames::new(body) {
            if let (kind::MEMBER, body) = frame? {
                self.apply_head(RecordHead::decode(body)?, Source::Sync)?;
            }
        }
        Ok(())
    }

    /// Sends the records that the peer lacks in the buckets that differ.
    fn push_members(
        &mut self,
        peer: NodeId,
        addr: SocketAddr,
        buckets: usize,
        end: &MembersEnd,
        sent: &BTreeMap<NodeId, Precedence>,
    ) {
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::MEMBER_PUSH, |_| {});
        let header = self.env.out.bytes.len();
        let slots: Vec<Slot> = self.swim.table.slots().collect();
        for slot in slots {
            let id = self.swim.table.id(slot);
            let newer =
                sent.get(&id).is_none_or(|&theirs| theirs < self.swim.table.precedence(slot));
            let known = sent.contains_key(&id) || self.swim.table.standing(slot).is_live();
            if end.differs(bucket_of(id, buckets))
                && newer
                && known
                && self.env.out.bytes.len() - start < self.page_bytes()
            {
                put_age(self.age_of(slot), &mut self.env.out.bytes);
                self.swim.put_member(slot, &mut self.env.out.bytes);
                self.env.stats.sync_records_sent += 1;
            }
        }
        if self.env.out.bytes.len() == header {
            self.env.out.bytes.truncate(start);
            return;
        }
        let asked = PendingRequest { ask: RequestKind::Push, peer: Some(peer), addr };
        self.gossip().ask(start, asked, SYNC_TIMEOUT);
    }

    /// For how long a member has been gone, unless it is live.
    fn age_of(&self, slot: Slot) -> Option<Duration> {
        if self.swim.table.standing(slot).is_live() {
            return None;
        }

        let age = self.swim.gone_for(slot, self.env.now.mono);
        let is_forgotten = self.swim.table.is_forgotten(slot);
        Some(if is_forgotten { age.max(self.env.config.member_retention) } else { age })
    }

    fn page_bytes(&self) -> usize {
        if self.env.guard.is_some() { SIGNED_PAGE_BYTES } else { PAGE_BYTES }
    }

    /// Writes one page of members from the buckets that differ, starting at the digest's cursor.
    pub(crate) fn put_members_page(&mut self, digest: &MemberDigest, out: &mut Vec<u8>) {
        let buckets = digest.fingerprints.len();
        let all = buckets == 1 && digest.fingerprints[0] == 0;
        if !all && self.env.is_list_arriving() {
            return; // an empty response means "ask again later"
        }

        let ours = self.swim.table.bucket_fingerprints(buckets);
        let mut differing = vec![0u8; buckets.div_ceil(8)];
        for bucket in (0..buckets).filter(|&b| all || ours[b] != digest.fingerprints[b]) {
            differing[bucket / 8] |= 1 << (bucket % 8);
        }
        let upto = u64::from(self.swim.table.slots_end());
        let mut end = MembersEnd { next: None, upto, differing };
        let first = digest.cursor.min(u64::from(u32::MAX)) as Slot;
        for slot in first..self.swim.table.slots_end() {
            if !self.swim.table.in_use(slot)
                || !end.differs(bucket_of(self.swim.table.id(slot), buckets))
            {
                continue;
            }
            if out.len() >= self.page_bytes() {
                end.next = Some(u64::from(slot));
                break;
            }
            put_age(self.age_of(slot), out);
            self.swim.put_member(slot, out);
            self.env.stats.sync_records_sent += 1;
        }
        end.put(out);
    }
}

fn put_age(age: Option<Duration>, out: &mut Vec<u8>) {
    if let Some(age) = age {
        put_frame(out, kind::GONE_FOR, |out| put_varint(out, age.as_millis() as u64));
    }
}
