//! Replaces the TTLs that a wall clock has estimated by those of a peer that has kept running.
//!
//! If no peer has, the entries stay for their stored remainder. That is saved from time to time, or
//! else each restart would begin it again, and a node that restarts daily would never free them.

use std::time::Duration;

use crate::base::clocks::Dot;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::limits::PAGE_BYTES;
use crate::node::env::Phase;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::replica::ReplicaCx;
use crate::state::entry::{Advert, Entry};
use crate::state::expiry::{TtlAnswer, Visibility};
use crate::state::store::{EntrySlot, Store};
use crate::wire::codec::Decoded;
use crate::wire::frame::{Frames, kind, put_frame};

#[derive(Debug)]
pub(super) struct TtlChecks {
    asking: Scan,
    saving: Scan,
    /// Selects the peer, so that all are asked in turn.
    turn: u64,
}

/// Goes through the estimated entries page by page, and doubles its pause after each pass.
#[derive(Debug)]
struct Scan {
    due: Time,
    from: EntrySlot,
    pause: Duration,
}

impl TtlChecks {
    pub(super) fn new(now: Time) -> TtlChecks {
        TtlChecks {
            asking: Scan { due: now, from: 0, pause: ASK_PAUSE_MIN },
            saving: Scan { due: now + SAVE_PAUSE_MIN, from: 0, pause: SAVE_PAUSE_MIN },
            turn: 0,
        }
    }

    pub(super) fn next_deadline(&self, store: &Store) -> Time {
        if store.census().estimated.is_empty() {
            return Time::NEVER;
        }
        self.asking.due.min(self.saving.due)
    }
}

impl Scan {
    /// It is empty at the end of a pass.
    fn page(&self, store: &Store, bytes_of: fn(&Entry) -> usize) -> Vec<(EntrySlot, Dot)> {
        let mut page = Vec::new();
        let mut bytes = 0;

        for &slot in store.census().estimated.range(self.from..).take(PAGE_ENTRIES) {
            let entry = &store.kept(slot).entry;
            page.push((slot, entry.dot));
            bytes += bytes_of(entry);
            if bytes >= PAGE_BYTES / 2 {
                break;
            }
        }
        page
    }

    fn continue_after(&mut self, slot: EntrySlot, now: Time) {
        self.from = slot + 1;
        self.due = now + PAGE_PAUSE;
    }

    fn end_pass(&mut self, now: Time, pause_max: Duration) {
        self.from = 0;
        self.due = now + self.pause;
        self.pause = (self.pause * 2).min(pause_max);
    }
}

impl ReplicaCx<'_> {
    pub(super) fn run_ttl_checks(&mut self) {
        let now = self.env.now.mono;
        if now < self.replica.ttl_checks.next_deadline(&self.replica.store) {
            return;
        }

        if self.replica.ttl_checks.asking.due <= now {
            self.ask_for_ttls();
        }
        if self.replica.ttl_checks.saving.due <= now {
            self.save_ttls();
        }
    }

    pub(super) fn put_ttls(&self, request: &[u8], response: &mut Vec<u8>) -> Decoded<()> {
        for frame in Frames::new(request).take(PAGE_ENTRIES) {
            let write = Advert::decode(frame?.1)?;
            let answer = self.replica.store.ttl_of(&write, self.env.now);
            put_frame(response, kind::TTL_RESPONSE, |out| answer.put(out));
        }
        Ok(())
    }

    pub(crate) fn on_ttl_answers(
        &mut self,
        asked: &[(EntrySlot, Dot)],
        body: &[u8],
    ) -> Decoded<()> {
        let now = self.env.now.mono;
        let mut answers = Vec::new();
        for frame in Frames::new(body) {
            if let (kind::TTL_RESPONSE, answer) = frame? {
                answers.push(TtlAnswer::decode(answer)?);
            }
        }

        // A peer that gives no answers would give none for further pages either.
        if answers.len() != asked.len() {
            self.end_ttl_pass();
            return Ok(());
        }

        for (&(slot, dot), answer) in asked.iter().zip(answers) {
            self.replica.ttl_checks.asking.continue_after(slot, now);

            let store = &mut self.replica.store;
            let is_same_write = store.get(slot).is_some_and(|kept| kept.entry.dot == dot);
            if is_same_write && store.correct_ttl(slot, answer, now) == Visibility::Changed {
                self.key_event(slot);
            }
        }
        Ok(())
    }

    pub(crate) fn on_ttl_request_failed(&mut self) {
        self.replica.ttl_checks.turn += 1;
        self.replica.ttl_checks.asking.due = self.env.now.mono + self.env.config.probe_period;
    }

    fn ask_for_ttls(&mut self) {
        let table = self.swim.table();
        if table.live().is_empty() || self.env.phase != Phase::Running {
            return self.on_ttl_request_failed();
        }

        let checks = &mut self.replica.ttl_checks;
        let name_bytes = |entry: &Entry| entry.keyspace.len() + entry.key.len();
        let writes = checks.asking.page(&self.replica.store, name_bytes);
        if writes.is_empty() {
            return self.end_ttl_pass();
        }

        let turn = self.env.boot.wrapping_add(checks.turn) % table.live().len() as u64;
        let peer = table.live()[turn as usize];
        checks.asking.due = self.env.now.mono + 2 * SYNC_TIMEOUT; // in case the answer is malformed

        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::TTL_REQUEST, |out| {
            for &(slot, dot) in &writes {
                let Entry { keyspace, key, .. } = &self.replica.store.kept(slot).entry;
                Advert { keyspace, key, dot }.put(out, kind::ADVERT);
            }
        });

        let ask = RequestKind::Ttls { writes };
        let request = PendingRequest { ask, peer: Some(table.id(peer)), addr: table.addr(peer) };
        if self.gossip().ask(start, request, SYNC_TIMEOUT).is_none() {
            self.on_ttl_request_failed();
        }
    }

    /// After a restart of all members no answer ever helps, so a longer pass gets a longer pause.
    fn end_ttl_pass(&mut self) {
        let pages = 1 + self.replica.store.census().estimated.len() / PAGE_ENTRIES;
        let checks = &mut self.replica.ttl_checks;
        checks.turn += 1;
        checks.asking.end_pass(self.env.now.mono, ASK_PAUSE_PER_PAGE * pages as u32);
    }

    fn save_ttls(&mut self) {
        let now = self.env.now.mono;
        let saving = &mut self.replica.ttl_checks.saving;
        let page = saving.page(&self.replica.store, Entry::bytes);
        if page.is_empty() {
            return saving.end_pass(now, SAVE_PAUSE_MAX);
        }

        for (slot, _) in page {
            self.replica.store.save_ttl(slot);
            saving.continue_after(slot, now);
        }
    }
}

const PAGE_ENTRIES: usize = 1024;
const PAGE_PAUSE: Duration = Duration::from_millis(50);
const ASK_PAUSE_MIN: Duration = Duration::from_millis(250);
const ASK_PAUSE_PER_PAGE: Duration = Duration::from_secs(10);
const SAVE_PAUSE_MIN: Duration = Duration::from_secs(60);
const SAVE_PAUSE_MAX: Duration = Duration::from_secs(6 * 3600);
