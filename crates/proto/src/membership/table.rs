//! The member table: finds members by identity or name in O(1), and keeps lists of live and lost
//! peers and the fingerprint of the membership.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::facts::Facts;
use super::known::KnownMember;
use super::record::{Precedence, Standing};
use crate::base::hash::{Fingerprint, HashKey, domain};
use crate::base::id::NodeId;
use crate::base::rng::Rng;
use crate::base::slots::SlotIndex;
use crate::base::time::Time;
use crate::limits::SAME_NAME_MAX;

/// The index of a member in the table. It is valid until the member is deleted.
pub type Slot = u32;

/// The data that decides whether a received record is new: 16 bytes, so four members share a cache
/// line. The identity is only in the facts, but the checksum covers them, so it distinguishes
/// members.
#[derive(Clone, Copy, Debug)]
struct Summary {
    sum: u64,
    /// The incarnation in the upper 56 bits, the state in the lowest byte.
    incarnation_and_state: u64,
}

/// The state of a member on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct State {
    standing: Standing,
    list: MemberList,
    suspect: bool,
    unconfirmed: bool,
    /// Users no longer see the member, although its record is kept.
    forgotten: bool,
}

impl Summary {
    fn new(precedence: Precedence, state: State) -> Summary {
        let Precedence { incarnation, sum, .. } = precedence;
        Summary { sum, incarnation_and_state: incarnation << 8 | u64::from(state.to_byte()) }
    }

    fn incarnation(self) -> u64 {
        self.incarnation_and_state >> 8
    }

    fn state(self) -> State {
        State::of_byte(self.incarnation_and_state as u8)
    }

    fn set_state(&mut self, state: State) {
        self.incarnation_and_state &= !0xff;
        self.incarnation_and_state |= u64::from(state.to_byte());
    }

    /// Whether a record says exactly the same.
    #[inline]
    fn is(self, precedence: Precedence) -> bool {
        let Precedence { incarnation, standing, sum, .. } = precedence;
        let expected = incarnation << 8 | u64::from(standing as u8);
        self.sum == sum && self.incarnation_and_state & !(0xff ^ STANDING) == expected
    }
}

/// The lowest bits of the state byte hold the standing. The list is above them, then the flags
/// `suspect`, `unconfirmed` and `forgotten`.
const STANDING: u64 = 0b111;

impl State {
    fn to_byte(self) -> u8 {
        let flags = u8::from(self.suspect) << 5 | u8::from(self.unconfirmed) << 6;
        self.standing as u8 | (self.list as u8) << 3 | flags | u8::from(self.forgotten) << 7
    }

    fn of_byte(byte: u8) -> State {
        let standing = match byte & STANDING as u8 {
            0 => Standing::Alive,
            1 => Standing::Failed,
            2 => Standing::Leaving,
            3 => Standing::Left,
            _ => Standing::Retired,
        };
        let list = match byte >> 3 & 3 {
            0 => MemberList::None,
            1 => MemberList::Live,
            _ => MemberList::Lost,
        };
        let flag = |bit: u8| byte >> bit & 1 == 1;
        State { standing, list, suspect: flag(5), unconfirmed: flag(6), forgotten: flag(7) }
    }
}

/// Data about the contact with a member.
#[derive(Clone, Copy, Debug)]
struct LastContact {
    /// Position in the list that the state names.
    at: u32,
    /// When the standing last changed, in tenths of a second. `heard` is the time of the last
    /// message.
    since: u32,
    heard: u32,
    /// Smoothed round trip time and its deviation in units of 10 µs; 0 if never measured.
    rtt: u16,
    rtt_deviation: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum MemberList {
    None,
    Live,
    Lost,
}

const TENTH: u64 = 100_000_000;

/// All members that this node knows. Slot 0 is the node itself.
#[derive(Debug)]
pub struct Table {
    key: HashKey,
    /// The next three have an element for each slot.
    summaries: Vec<Summary>,
    contacts: Vec<LastContact>,
    facts: Vec<Option<Arc<Facts>>>,
    free: Vec<Slot>,
    /// Every record and packet needs a lookup here, so it has more free space than `by_name`.
    by_id: SlotIndex<10>,
    by_name: SlotIndex,
    /// Live peers in the order of probing. Those before `probed` were probed in this pass.
    live: Vec<Slot>,
    probed: usize,
    /// Failed peers, confirmed or not, in the order in which they are contacted again.
    lost: Vec<Slot>,
    recontacted: usize,
    /// How many of them are unconfirmed, and how many are forgotten.
    unconfirmed: usize,
    forgotten: usize,
    fingerprint: Fingerprint,
    /// Increases with every visible change of the table.
    index: u64,
    /// Increases when the live members or their places change.
    layout: u64,
    /// The slots of the latest changes. A reader that is further behind reads all slots.
    changes: VecDeque<Slot>,
}

/// A page of members has fewer. Otherwise the readers would copy the whole table for each page.
const CHANGES_KEPT: usize = 2048;

/// The slot of the node itself.
pub const ME: Slot = 0;

impl Table {
    pub fn new(key: HashKey, me: Arc<Facts>, precedence: Precedence) -> Table {
        let mut table = Table {
            key,
            summaries: Vec::new(),
            contacts: Vec::new(),
            facts: Vec::new(),
            free: Vec::new(),
            by_id: SlotIndex::default(),
            by_name: SlotIndex::default(),
            live: Vec::new(),
            probed: 0,
            lost: Vec::new(),
            recontacted: 0,
            unconfirmed: 0,
            forgotten: 0,
            fingerprint: Fingerprint::default(),
            index: 1,
            layout: 0,
            changes: VecDeque::new(),
        };
        table.occupy(me, precedence, Time::ZERO);
        let mine = table.fingerprint_of(ME);
        table.fingerprint += mine;
        table
    }

    // Changes.

    /// Adds a member that is not known yet.
    pub fn insert(
        &mut self,
        facts: Arc<Facts>,
        precedence: Precedence,
        now: Time,
        rng: &mut Rng,
    ) -> Slot {
        let slot = self.occupy(facts, precedence, now);
        self.enlist(slot, rng);
        self.record_change(slot);
        slot
    }

    /// Adds many live members at once, except the node itself. The result is the same as with
    /// [`Table::insert`].
    pub(crate) fn insert_known(&mut self, known: &[KnownMember], now: Time, rng: &mut Rng) {
        self.make_room(known.len());
        let facts = &self.facts;
        self.by_id.reserve(known.len(), |s| in_use(facts, s).id.short());
        self.by_name.reserve(known.len(), |s| name_hash(&in_use(facts, s).name));
        let me = self.id(ME);
        for member in known.iter().filter(|m| m.facts.id != me) {
            let slot = self.occupy(Arc::clone(&member.facts), member.precedence, now);
            self.fingerprint += member.fingerprint;
            self.enlist_live(slot, rng);
            self.index += 1;
        }
        self.changes.clear();
    }

    /// Raises the incarnation of a live member that stays live and has the same facts.
    pub fn raise(&mut self, slot: Slot, precedence: Precedence) {
        let (before, after) =
            (self.fingerprint_of(slot), member_fingerprint(&self.key, precedence));
        self.fingerprint -= before;
        self.fingerprint += after;
        let summary = &mut self.summaries[slot as usize];
        *summary = Summary::new(precedence, summary.state());
        self.record_change(slot);
    }

    /// Replaces the record of a known member. `facts` is `None` if they have not changed.
    pub fn update(
        &mut self,
        slot: Slot,
        facts: Option<Arc<Facts>>,
        precedence: Precedence,
        now: Time,
        rng: &mut Rng,
    ) {
        // A member that stays live keeps its position in the pass.
        let stays = self.is_live(slot) && precedence.standing.is_live() && slot != ME;
        if stays {
            let fingerprint = self.fingerprint_of(slot);
            self.fingerprint -= fingerprint;
        } else {
            self.delist(slot);
        }
        let summary = &mut self.summaries[slot as usize];
        let State { standing, list, forgotten, .. } = summary.state();
        if standing != precedence.standing {
            self.contacts[slot as usize].since = tenths(now);
        }
        let standing = precedence.standing;
        let forgotten = forgotten && !standing.is_live();
        let state = State { standing, list, suspect: false, unconfirmed: false, forgotten };
        *summary = Summary::new(precedence, state);
        if let Some(facts) = facts {
            self.replace_facts(slot, facts);
        }
        if stays {
            let fingerprint = self.fingerprint_of(slot);
            self.fingerprint += fingerprint;
        } else {
            self.enlist(slot, rng);
        }
        self.record_change(slot);
    }

    fn replace_facts(&mut self, slot: Slot, facts: Arc<Facts>) {
        self.layout += u64::from(self.facts(slot).place != facts.place);
        let renamed = self.facts(slot).name != facts.name;
        if renamed {
            let hash = name_hash(&self.facts(slot).name);
            self.by_name.remove(hash, slot);
        }
        self.facts[slot as usize] = Some(facts);
        if renamed {
            self.index_name(slot);
        }
    }

    pub fn set_suspect(&mut self, slot: Slot, suspect: bool) {
        self.change_state(slot, |state| state.suspect = suspect);
        self.record_change(slot);
    }

    /// Records whether this node alone considers the member failed.
    pub fn set_unconfirmed(&mut self, slot: Slot, unconfirmed: bool, now: Time, rng: &mut Rng) {
        self.delist(slot);
        self.change_state(slot, |state| {
            (state.unconfirmed, state.suspect) = (unconfirmed, false);
        });
        self.contacts[slot as usize].since = tenths(now);
        self.enlist(slot, rng);
        self.record_change(slot);
    }

    /// Takes a member that is gone off the users' list, until it is alive again.
    pub fn forget(&mut self, slot: Slot) {
        assert!(!self.standing(slot).is_live(), "only members that are gone are forgotten");
        self.forgotten += usize::from(self.is_lost(slot) && !self.is_forgotten(slot));
        self.change_state(slot, |state| state.forgotten = true);
        self.record_change(slot);
    }

    /// Deletes a member. Its slot can then be used for another one.
    pub fn remove(&mut self, slot: Slot) {
        assert!(slot != ME, "a node cannot delete itself");
        self.delist(slot);
        let name = name_hash(&self.facts(slot).name);
        self.by_name.remove(name, slot);
        self.by_id.remove(self.id(slot).short(), slot);
        self.facts[slot as usize] = None;
        self.free.push(slot);
        self.record_change(slot);
    }

    /// Records that users see something else in this slot now.
    pub(crate) fn record_change(&mut self, slot: Slot) {
        if self.changes.len() >= self.summaries.len().min(CHANGES_KEPT) {
            self.changes.pop_front();
        }
        self.changes.push_back(slot);
        self.index += 1;
    }

    pub fn on_contact(&mut self, slot: Slot, now: Time) {
        self.contacts[slot as usize].heard = tenths(now);
    }

    /// Updates the member's estimated round trip with a new measurement (Jacobson 1988).
    pub fn measured(&mut self, slot: Slot, rtt: Duration) {
        let place = &mut self.contacts[slot as usize];
        let sample = (rtt.as_micros() / 10).clamp(1, u16::MAX as u128) as i32;
        if place.rtt == 0 {
            place.rtt = sample as u16;
            place.rtt_deviation = (sample / 2).max(1) as u16;
            return;
        }
        let error = sample - i32::from(place.rtt);
        place.rtt = (i32::from(place.rtt) + error / 8).clamp(1, u16::MAX.into()) as u16;
        let deviation = i32::from(place.rtt_deviation);
        place.rtt_deviation =
            (deviation + (error.abs() - deviation) / 4).clamp(1, u16::MAX.into()) as u16;
    }

    /// The next live peer to probe, in shuffled round robin order (SWIM, section 4.3). Each peer is
    /// probed once per pass, so two probes of a peer are at most 2n - 1 periods apart.
    pub fn next_to_probe(&mut self, rng: &mut Rng) -> Option<Slot> {
        if self.live.is_empty() {
            return None;
        }
        if self.probed >= self.live.len() {
            rng.shuffle(&mut self.live);
            for (at, &slot) in self.live.iter().enumerate() {
                self.contacts[slot as usize].at = at as u32;
            }
            self.probed = 0;
        }
        let slot = self.live[self.probed];
        self.probed += 1;
        Some(slot)
    }

    /// The next lost peer to contact, round robin. Peers are tried as long as they are in the
    /// table.
    pub fn next_to_recontact(&mut self) -> Option<Slot> {
        if self.lost.is_empty() {
            return None;
        }
        self.recontacted = (self.recontacted + 1) % self.lost.len();
        Some(self.lost[self.recontacted])
    }

    // Queries.

    pub fn find(&self, id: NodeId) -> Option<Slot> {
        self.by_id.find(id.short(), |slot| self.id(slot) == id)
    }

    pub fn find_short(&self, short: u64) -> Option<Slot> {
        self.by_id.find(short, |slot| self.id(slot).short() == short)
    }

    /// The member with the same facts as this record, if its facts have not changed. The facts
    /// begin with the identity, so their checksum distinguishes members.
    #[inline]
    pub fn find_same_facts(&self, short: u64, precedence: Precedence) -> Option<Slot> {
        let facts = precedence.facts_sum();
        self.by_id.find(short, |slot| self.precedence(slot).facts_sum() == facts)
    }

    /// Whether the table has exactly this record of the member.
    #[inline]
    pub fn is_known(&self, slot: Slot, precedence: Precedence) -> bool {
        self.summaries[slot as usize].is(precedence)
    }

    /// The member that a user means by this name: a live one if there is one, then a failed one,
    /// then one that left. Retired identities do not count.
    pub fn find_name(&self, name: &str) -> Option<Slot> {
        let mut best: Option<Slot> = None;
        self.each_named(name, |slot| {
            let rank = |s: Slot| (self.standing(s).is_live(), self.incarnation(s));
            let later_standing = |a: Slot, b: Slot| {
                rank(a) > rank(b) || (rank(a).0 == rank(b).0 && self.standing(a) < self.standing(b))
            };
            if self.standing(slot) != Standing::Retired
                && best.is_none_or(|b| later_standing(slot, b))
            {
                best = Some(slot);
            }
        });
        best
    }

    /// Calls `visit` for each member with this name, at most [`SAME_NAME_MAX`] of them.
    pub fn each_named(&self, name: &str, mut visit: impl FnMut(Slot)) {
        let mut visited = 0;
        self.by_name.find(name_hash(name), |slot| {
            if &*self.facts(slot).name == name {
                visited += 1;
                visit(slot);
            }
            visited >= SAME_NAME_MAX
        });
    }

    /// Calls `visit` for each member whose name has this hash, at most [`SAME_NAME_MAX`] of them.
    pub fn each_of_hash(&self, name: u64, mut visit: impl FnMut(Slot)) {
        let mut visited = 0;
        self.by_name.find(name, |slot| {
            if name_hash(&self.facts(slot).name) == name {
                visited += 1;
                visit(slot);
            }
            visited >= SAME_NAME_MAX
        });
    }

    pub fn id(&self, slot: Slot) -> NodeId {
        self.facts(slot).id
    }

    pub fn facts(&self, slot: Slot) -> &Arc<Facts> {
        in_use(&self.facts, slot)
    }

    pub fn addr(&self, slot: Slot) -> SocketAddr {
        self.facts(slot).addr
    }

    pub fn incarnation(&self, slot: Slot) -> u64 {
        self.summaries[slot as usize].incarnation()
    }

    pub fn standing(&self, slot: Slot) -> Standing {
        self.state(slot).standing
    }

    #[inline]
    pub fn precedence(&self, slot: Slot) -> Precedence {
        let summary = self.summaries[slot as usize];
        Precedence::new(summary.incarnation(), summary.state().standing, summary.sum)
    }

    pub fn is_suspect(&self, slot: Slot) -> bool {
        self.state(slot).suspect
    }

    pub fn is_unconfirmed(&self, slot: Slot) -> bool {
        self.state(slot).unconfirmed
    }

    pub fn is_forgotten(&self, slot: Slot) -> bool {
        self.state(slot).forgotten
    }

    /// Whether the member is failed, confirmed or not.
    pub fn is_lost(&self, slot: Slot) -> bool {
        self.state(slot).list == MemberList::Lost
    }

    pub fn has_unconfirmed(&self) -> bool {
        self.unconfirmed > 0
    }

    /// How many of the lost peers users no longer see.
    pub fn forgotten(&self) -> usize {
        self.forgotten
    }

    /// Whether this node probes the member and sends gossip to it.
    pub fn is_live(&self, slot: Slot) -> bool {
        let state = self.state(slot);
        state.list == MemberList::Live || slot == ME && state.standing.is_live()
    }

    pub fn in_use(&self, slot: Slot) -> bool {
        self.facts.get(slot as usize).is_some_and(Option::is_some)
    }

    pub fn last_heard(&self, slot: Slot) -> Option<Time> {
        let heard = self.contacts[slot as usize].heard;
        (heard > 0).then_some(Time(u64::from(heard) * TENTH))
    }

    pub fn since(&self, slot: Slot) -> Time {
        Time(u64::from(self.contacts[slot as usize].since) * TENTH)
    }

    /// Smoothed round trip time and its deviation.
    pub fn rtt(&self, slot: Slot) -> Option<(Duration, Duration)> {
        let place = &self.contacts[slot as usize];
        let unit = |v: u16| Duration::from_micros(u64::from(v) * 10);
        (place.rtt > 0).then(|| (unit(place.rtt), unit(place.rtt_deviation)))
    }

    /// Live peers, without this node.
    pub fn live(&self) -> &[Slot] {
        &self.live
    }

    /// Failed peers, confirmed or not.
    pub fn lost(&self) -> &[Slot] {
        &self.lost
    }

    /// The size of the cluster as this node sees it: live peers and itself.
    pub fn size(&self) -> usize {
        self.live.len() + 1
    }

    /// All slots in use.
    pub fn slots(&self) -> impl Iterator<Item = Slot> + '_ {
        (0..self.slots_end()).filter(|&s| self.in_use(s))
    }

    /// The highest slot plus one.
    pub fn slots_end(&self) -> Slot {
        self.summaries.len() as Slot
    }

    pub fn len(&self) -> usize {
        self.summaries.len() - self.free.len()
    }

    pub fn is_empty(&self) -> bool {
        false
    }

    /// The fingerprint of all live members, including suspects: incarnation, standing and checksum
    /// of each. Departed members are not part of it, because nodes delete them at different times.
    pub fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    pub fn layout(&self) -> u64 {
        self.layout
    }

    pub fn index(&self) -> u64 {
        self.index
    }

    /// The slots that may have changed since the table had this index, including those that are
    /// free now. For the index 0, these are all slots.
    pub fn changed_since(&self, index: u64) -> impl Iterator<Item = Slot> + '_ {
        let first = self.changes.len().checked_sub((self.index - index) as usize);
        let remembered = self.changes.range(first.unwrap_or(self.changes.len())..).copied();
        remembered.chain(0..if first.is_some() { 0 } else { self.slots_end() })
    }

    /// Whether users see a member in this slot.
    pub fn is_listed(&self, slot: Slot) -> bool {
        self.in_use(slot) && self.standing(slot) != Standing::Retired && !self.is_forgotten(slot)
    }

    /// Fingerprints of the live members in groups by the first bits of their identity. They show
    /// where two tables differ. `buckets` is a power of two.
    pub fn bucket_fingerprints(&self, buckets: usize) -> Vec<u64> {
        let mut sums = vec![Fingerprint::default(); buckets];
        for slot in self.slots().filter(|&s| self.counts_in_fingerprint(s)) {
            sums[bucket_of(self.id(slot), buckets)] += self.fingerprint_of(slot);
        }
        sums.into_iter().map(Fingerprint::low).collect()
    }

    // Private.

    fn occupy(&mut self, facts: Arc<Facts>, precedence: Precedence, now: Time) -> Slot {
        let standing = precedence.standing;
        let list = MemberList::None;
        let state = State { standing, list, suspect: false, unconfirmed: false, forgotten: false };
        let summary = Summary::new(precedence, state);
        let contact = LastContact { at: 0, since: tenths(now), heard: 0, rtt: 0, rtt_deviation: 0 };
        let slot = match self.free.pop() {
            Some(slot) => {
                self.summaries[slot as usize] = summary;
                self.contacts[slot as usize] = contact;
                self.facts[slot as usize] = Some(facts);
                slot
            }
            None => {
                if self.summaries.len() == self.summaries.capacity() {
                    self.make_room(self.summaries.len() / 16 + 1);
                }
                self.summaries.push(summary);
                self.contacts.push(contact);
                self.facts.push(Some(facts));
                self.slots_end() - 1
            }
        };
        let (facts, by_id) = (&self.facts, &mut self.by_id);
        by_id.insert(in_use(facts, slot).id.short(), slot, |s| in_use(facts, s).id.short());
        self.index_name(slot);
        slot
    }

    /// Grows by exactly this much instead of doubling, because one process may hold a thousand
    /// tables.
    fn make_room(&mut self, more: usize) {
        self.summaries.reserve_exact(more);
        self.contacts.reserve_exact(more);
        self.facts.reserve_exact(more);
        self.live.reserve_exact(self.summaries.len() + more - self.live.len());
    }

    fn index_name(&mut self, slot: Slot) {
        let facts = &self.facts;
        let hash = |s: Slot| name_hash(&in_use(facts, s).name);
        self.by_name.insert(hash(slot), slot, hash);
    }

    fn state(&self, slot: Slot) -> State {
        self.summaries[slot as usize].state()
    }

    fn change_state(&mut self, slot: Slot, change: impl FnOnce(&mut State)) {
        let mut state = self.state(slot);
        change(&mut state);
        self.summaries[slot as usize].set_state(state);
    }

    fn counts_in_fingerprint(&self, slot: Slot) -> bool {
        self.state(slot).standing.is_live()
    }

    fn fingerprint_of(&self, slot: Slot) -> u128 {
        member_fingerprint(&self.key, self.precedence(slot))
    }

    /// Adds a slot to the list that fits its state and to the fingerprint.
    fn enlist(&mut self, slot: Slot, rng: &mut Rng) {
        if self.counts_in_fingerprint(slot) {
            let fingerprint = self.fingerprint_of(slot);
            self.fingerprint += fingerprint;
        }
        if slot == ME {
            return;
        }
        let state = self.state(slot);
        if state.standing.is_live() && !state.unconfirmed {
            self.enlist_live(slot, rng);
        } else if state.standing == Standing::Failed || state.unconfirmed {
            self.change_state(slot, |state| state.list = MemberList::Lost);
            self.contacts[slot as usize].at = self.lost.len() as u32;
            self.lost.push(slot);
            self.unconfirmed += usize::from(state.unconfirmed);
            self.forgotten += usize::from(state.forgotten);
        }
    }

    /// Inserts a new peer at a random position of the pass (SWIM, section 4.3).
    fn enlist_live(&mut self, slot: Slot, rng: &mut Rng) {
        let at = rng.index(self.live.len() + 1);
        self.live.push(slot);
        self.layout += 1;
        self.change_state(slot, |state| state.list = MemberList::Live);
        self.set_live(self.live.len() - 1, slot);
        self.swap_live(at, self.live.len() - 1);
    }

    fn delist(&mut self, slot: Slot) {
        if self.counts_in_fingerprint(slot) {
            let fingerprint = self.fingerprint_of(slot);
            self.fingerprint -= fingerprint;
        }
        let at = self.contacts[slot as usize].at as usize;
        match self.state(slot).list {
            MemberList::None => {}
            MemberList::Live => {
                // The peers already probed in this pass have to stay in front.
                let mut hole = at;
                if at < self.probed {
                    self.probed -= 1;
                    self.swap_live(at, self.probed);
                    hole = self.probed;
                }
                self.swap_live(hole, self.live.len() - 1);
                self.live.pop();
                self.layout += 1;
            }
            MemberList::Lost => {
                self.unconfirmed -= usize::from(self.is_unconfirmed(slot));
                self.forgotten -= usize::from(self.is_forgotten(slot));
                self.lost.swap_remove(at);
                if let Some(&moved) = self.lost.get(at) {
                    self.contacts[moved as usize].at = at as u32;
                }
            }
        }
        self.change_state(slot, |state| state.list = MemberList::None);
    }

    fn swap_live(&mut self, a: usize, b: usize) {
        let (x, y) = (self.live[a], self.live[b]);
        self.set_live(a, y);
        self.set_live(b, x);
    }

    fn set_live(&mut self, at: usize, slot: Slot) {
        self.live[at] = slot;
        self.contacts[slot as usize].at = at as u32;
    }
}

pub fn bucket_of(id: NodeId, buckets: usize) -> usize {
    assert!(buckets.is_power_of_two(), "a digest has a power of two of buckets");
    if buckets == 1 { 0 } else { (id.short() >> (64 - buckets.trailing_zeros())) as usize }
}

/// The part of a live member in the fingerprint. The checksum covers its identity.
pub(super) fn member_fingerprint(key: &HashKey, precedence: Precedence) -> u128 {
    let Precedence { incarnation, standing, sum, .. } = precedence;
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&sum.to_le_bytes());
    bytes[8..].copy_from_slice(&(incarnation << 8 | standing as u64).to_le_bytes());
    key.fingerprint(domain::MEMBER_FINGERPRINT, &bytes)
}

fn in_use(facts: &[Option<Arc<Facts>>], slot: Slot) -> &Arc<Facts> {
    facts[slot as usize].as_ref().expect("a slot in use has facts")
}

/// The hash by which members are found by name.
pub fn name_hash(name: &str) -> u64 {
    // FNV-1a; the table compares the names themselves.
    name.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |h, b| (h ^ u64::from(b)).wrapping_mul(0x100_0000_01b3))
}

fn tenths(now: Time) -> u32 {
    (now.0 / TENTH).min(u64::from(u32::MAX)) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clocks::Hlc;
    use std::collections::{BTreeMap, BTreeSet};

    fn facts(id: u128) -> Arc<Facts> {
        let addr = "127.0.0.1:1".parse().unwrap();
        let name = format!("n{id}");
        let id = id + 1; // 0 means any identity
        Arc::new(
            Facts::new(
                NodeId::from_u128(id << 100 | id),
                &name,
                addr,
                1,
                Hlc(0),
                None,
                &BTreeMap::new(),
            )
            .unwrap(),
        )
    }

    fn table() -> Table {
        let alive = Precedence::new(1, Standing::Alive, 0);
        Table::new(HashKey::for_cluster("t"), facts(9999), alive)
    }

    #[test]
    fn a_pass_probes_each_live_peer_once_through_churn() {
        let mut rng = Rng::from_u64(5);
        let mut t = table();
        let now = Time::from_secs(1);
        let alive = |i| Precedence::new(i, Standing::Alive, 0);
        let mut gap: BTreeMap<Slot, usize> = BTreeMap::new();
        for i in 0..50 {
            gap.insert(t.insert(facts(i), alive(1), now, &mut rng), 0);
        }
        for round in 0..5_000 {
            let slot = t.next_to_probe(&mut rng).unwrap();
            for (&other, g) in gap.iter_mut() {
                *g = if other == slot { 0 } else { *g + 1 };
                assert!(*g <= 130, "slot {other} waited {g}: 2n - 1 is 99, the rest is churn");
            }
            if round % 7 == 0 {
                let victim = *gap.keys().nth(rng.index(gap.len())).unwrap();
                let inc = t.incarnation(victim);
                t.update(victim, None, Precedence::new(inc, Standing::Failed, 0), now, &mut rng);
                assert!(!t.live().contains(&victim) && t.lost().contains(&victim));
                t.update(victim, None, alive(inc + 1), now, &mut rng);
                gap.insert(victim, 0);
                assert!(t.live().contains(&victim) && !t.lost().contains(&victim));
            }
        }
        let distinct: BTreeSet<_> = t.live().iter().collect();
        assert_eq!(distinct.len(), 50);
    }

    #[test]
    fn fingerprint_depends_on_the_set_alone() {
        let mut rng = Rng::from_u64(6);
        let now = Time::from_secs(1);
        let (mut a, mut b) = (table(), table());
        let alive = Precedence::new(1, Standing::Alive, 0);
        for i in 0..20 {
            a.insert(facts(i), alive, now, &mut rng);
            b.insert(facts(19 - i), alive, now, &mut rng);
        }
        assert_eq!(a.fingerprint(), b.fingerprint());
        assert_eq!(a.bucket_fingerprints(16), b.bucket_fingerprints(16));
        let slot = a.find(facts(3).id).unwrap();
        a.remove(slot);
        assert_ne!(a.fingerprint(), b.fingerprint());
        a.insert(facts(3), alive, now, &mut rng);
        assert_eq!(a.fingerprint(), b.fingerprint());
    }

    #[test]
    fn a_member_stays_small() {
        assert_eq!([size_of::<Summary>(), size_of::<LastContact>()], [16, 16]);
    }

    #[test]
    fn every_state_fits_its_byte() {
        use Standing::*;
        for standing in [Alive, Failed, Leaving, Left, Retired] {
            for list in [MemberList::None, MemberList::Live, MemberList::Lost] {
                for flags in 0..8 {
                    let (suspect, unconfirmed) = (flags & 1 == 1, flags & 2 == 2);
                    let forgotten = flags & 4 == 4;
                    let state = State { standing, list, suspect, unconfirmed, forgotten };
                    let precedence = Precedence::new(7, standing, 9);
                    let summary = Summary::new(precedence, state);
                    assert_eq!((summary.incarnation(), summary.state()), (7, state));
                    assert!(summary.is(precedence));
                    assert!(!summary.is(Precedence::new(8, standing, 9)));
                    assert!(!summary.is(Precedence::new(7, standing, 8)));
                }
            }
        }
    }
}
