//! The gossip queue: it chooses the updates for each packet.
//!
//! Updates that were sent least go first, each update is sent a limited number of times, and no
//! class of updates can starve another.
//!
//! An entry of the queue has an opaque key (topic and number). The bytes stay with the owner of the
//! data, which encodes the latest version for each packet; only short frames are stored here, ready
//! to send. A newer update under the same key replaces the old one.
//!
//! All operations take constant time, whatever the length of the queue. Updates with the same
//! number of sends form a linked list, and all updates of a packet move to the next list together.

use std::time::Duration;

use super::trail::Provenance;
use crate::base::policy::{ACL, EXTERNALS, SERVICES};
use crate::base::slots::SlotIndex;
use crate::base::time::Time;

/// The classes of updates, in order of priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Topic {
    Accusation = 0,
    Member = 1,
    Service = 2,
    State = 3,
    Event = 4,
}

impl Topic {
    /// ACLs count as services, so that a deleted token does not wait behind keys.
    pub fn of_keyspace(keyspace: &str) -> Topic {
        if matches!(keyspace, SERVICES | EXTERNALS | ACL) { Topic::Service } else { Topic::State }
    }

    pub fn is_about_member(self) -> bool {
        self <= Topic::Member
    }

    /// Whether lookups depend on it, so that it must not wait behind keys and events.
    pub fn is_urgent(self) -> bool {
        self <= Topic::Service
    }
}

pub const TOPICS: [Topic; 5] =
    [Topic::Accusation, Topic::Member, Topic::Service, Topic::State, Topic::Event];
/// The orders in which the classes fill a packet. They take turns, but services always go before keys.
const TURNS: [[Topic; 5]; 3] = [
    TOPICS,
    [Topic::Accusation, Topic::Service, Topic::State, Topic::Event, Topic::Member],
    [Topic::Accusation, Topic::Event, Topic::Member, Topic::Service, Topic::State],
];

/// Highest number of sends with a list of its own. Updates with more sends share the last list.
const SENDS_MAX: u32 = 512;
/// Longest frame that is stored in the queue. With it, an entry fills a cache line.
pub const READY_BYTES_MAX: usize = 39;

/// A short encoded frame.
#[derive(Clone, Copy, Debug)]
pub struct Ready {
    bytes: [u8; READY_BYTES_MAX],
    len: u8,
}

impl Ready {
    /// No stored frame: the owner of the data has to encode it.
    pub const NONE: Ready = Ready { bytes: [0; READY_BYTES_MAX], len: 0 };

    /// A frame with the first `len` of these bytes.
    #[inline]
    pub fn new<const N: usize>(bytes: &[u8; N], len: usize) -> Ready {
        const { assert!(N <= READY_BYTES_MAX, "the frame is too long") };
        let mut ready = Ready::NONE;
        ready.bytes[..N].copy_from_slice(bytes);
        ready.len = len.min(N) as u8;
        ready
    }
}

/// The result of encoding an update.
pub enum Encoded {
    /// The frame was appended.
    Yes,
    /// The owner no longer has the data, so the update is dropped.
    Gone,
}

/// The rules for filling a packet.
#[derive(Clone, Copy, Debug)]
pub struct RetransmitPolicy {
    pub now: Time,
    /// Older updates are dropped.
    pub max_age: Duration,
    /// The last class that can be sent now. Lower classes wait for the byte budget.
    pub last: Topic,
}

#[derive(Clone, Copy, Debug)]
struct QueuedUpdate {
    key: u64,
    /// The path on which the update came.
    trail: Provenance,
    ready: Ready,
}

/// The position of an update in its linked list. It is stored apart from the update, so that
/// walking a list needs less memory bandwidth.
#[derive(Clone, Copy, Debug)]
struct Position {
    next: u32,
    before: u32,
    sends: u16,
    /// The list that contains it.
    list: u16,
}

#[derive(Clone, Copy, Debug)]
struct List {
    first: u32,
    last: u32,
    len: usize,
}

/// Adjacent elements of one list that move together.
#[derive(Clone, Copy, Debug)]
struct Neighbours {
    first: u32,
    last: u32,
    len: usize,
}

impl Neighbours {
    /// No elements yet. The first one will be `first`.
    fn starting_at(first: u32) -> Neighbours {
        Neighbours { first, last: END, len: 0 }
    }

    fn extend(&mut self, at: u32) {
        self.last = at;
        self.len += 1;
    }
}

/// End of a list.
const END: u32 = u32::MAX;
/// The list of updates in packets that are being filled. The lists after it are for 0, 1, 2 ...
/// sends.
const TAKEN: u16 = 0;
const FRESH: u16 = 1;
/// Updates for which an empty class keeps its memory. Beyond it, memory is freed.
const RETAINED_MAX: usize = 64;

/// The updates of one class. Free places are linked by `next` and reused.
#[derive(Debug)]
struct Slab {
    updates: Vec<QueuedUpdate>,
    /// One link for each update.
    links: Vec<Position>,
    free: u32,
    len: usize,
    by_key: SlotIndex<8>,
    lists: Vec<List>,
}

#[derive(Debug, Default)]
pub struct UpdateQueue {
    classes: [Slab; 5],
    /// The last packet's place in [`TURNS`].
    turn: usize,
}

impl UpdateQueue {
    /// Queues an update, which replaces an earlier one with the same key. If the topic has `most`
    /// updates already, the one that was sent most often is dropped. Returns whether one was
    /// dropped.
    pub fn push(&mut self, topic: Topic, key: u64, trail: Provenance, most: usize) -> bool {
        self.push_ready(topic, key, trail, most, Ready::NONE)
    }

    /// The same for an update with an encoded frame.
    pub fn push_ready(
        &mut self,
        topic: Topic,
        key: u64,
        trail: Provenance,
        most: usize,
        ready: Ready,
    ) -> bool {
        let class = &mut self.classes[topic as usize];
        let found = class.find(key);
        let shed = found.is_none() && class.len >= most && class.shed();
        let at = match found {
            Some(at) if class.links[at as usize].list == FRESH => {
                class.updates[at as usize] = QueuedUpdate { key, trail, ready };
                return false;
            }
            Some(at) => {
                class.unlink(at);
                class.updates[at as usize] = QueuedUpdate { key, trail, ready };
                at
            }
            None => class.add(QueuedUpdate { key, trail, ready }),
        };
        class.links[at as usize].sends = 0;
        class.link(at, FRESH);
        shed
    }

    /// Queues an update that was sent before, for a last round of `copies` sends. Does nothing if
    /// the key is still queued.
    pub fn remind(&mut self, topic: Topic, key: u64, copies: u32, limit: u32) {
        let class = &mut self.classes[topic as usize];
        if class.find(key).is_none() {
            let at = class.add(QueuedUpdate { key, trail: Provenance::NONE, ready: Ready::NONE });
            let sends = limit.saturating_sub(copies) as u16;
            class.links[at as usize].sends = sends;
            class.link(at, list_of(sends));
        }
    }

    pub fn remove(&mut self, topic: Topic, key: u64) {
        let class = &mut self.classes[topic as usize];
        if let Some(at) = class.find(key) {
            class.remove(at);
        }
    }

    /// Removes all updates of a topic.
    pub fn clear(&mut self, topic: Topic) {
        while self.classes[topic as usize].shed() {}
    }

    /// An update with which the next packet may begin, accusations excepted: one of those that were
    /// sent least.
    pub fn first(&self) -> Option<(Topic, u64)> {
        [Topic::Service, Topic::State, Topic::Event, Topic::Member].into_iter().find_map(|topic| {
            let class = &self.classes[topic as usize];
            let mut lists = class.lists.iter().skip(FRESH as usize);
            let least_sent = lists.find(|list| list.first != END)?;
            Some((topic, class.updates[least_sent.first as usize].key))
        })
    }

    /// Takes back one send of an update, because the peer did not receive it.
    pub fn unsend(&mut self, (topic, key): (u8, u64), limit: u32) {
        let topic = TOPICS[usize::from(topic)];
        let class = &mut self.classes[topic as usize];
        let Some(at) = class.find(key) else { return self.remind(topic, key, 1, limit) };
        let sends = class.links[at as usize].sends;
        if sends > 1 {
            class.links[at as usize].sends = sends - 1;
            class.unlink(at);
            class.link(at, list_of(sends - 1));
        }
    }

    pub fn has(&self, topic: Topic, key: u64) -> bool {
        self.classes[topic as usize].find(key).is_some()
    }

    /// Records that an update came again. `theirs` is the number of duplicates that the sender had
    /// received. The duplicate counts only if the sender had at least as many as this node
    /// (minimization). Returns the number of duplicates, or 0 if the update is not queued.
    pub fn on_duplicate(&mut self, topic: Topic, key: u64, theirs: u8) -> u32 {
        let class = &mut self.classes[topic as usize];
        let Some(at) = class.find(key) else { return 0 };
        let trail = &mut class.updates[at as usize].trail;
        if theirs >= trail.duplicates() {
            trail.add_duplicate();
        }
        u32::from(trail.duplicates())
    }

    pub fn is_empty(&self) -> bool {
        self.classes.iter().all(|c| c.len == 0)
    }

    pub fn len(&self) -> usize {
        self.classes.iter().map(|c| c.len).sum()
    }

    /// Queued updates of one topic.
    pub fn waiting(&self, topic: Topic) -> usize {
        self.classes[topic as usize].len
    }

    /// Queued updates of one topic that were never sent.
    pub fn never_sent(&self, topic: Topic) -> usize {
        self.classes[topic as usize].len_of(FRESH)
    }

    /// The class with the highest priority that has updates.
    pub fn first_topic(&self) -> Option<Topic> {
        TOPICS.into_iter().find(|&topic| self.waiting(topic) > 0)
    }

    /// Whether any update was never sent.
    pub fn has_fresh(&self) -> bool {
        self.classes.iter().any(|c| c.first(FRESH) != END)
    }

    /// Appends updates to `out`, up to `end` bytes. An update is not taken again before
    /// [`Self::sent`]. Returns the number of updates of each topic.
    pub fn fill(
        &mut self,
        out: &mut Vec<u8>,
        end: usize,
        policy: RetransmitPolicy,
        mut encode: impl FnMut(Topic, u64, Provenance, &mut Vec<u8>) -> Encoded,
    ) -> [usize; 5] {
        let mut counts = [0; 5];
        self.turn = (self.turn + 1) % TURNS.len();
        let order = TURNS[self.turn];
        for topic in order {
            let index = topic as usize;
            let leads = topic == order[1] || (order[1], topic) == (Topic::Service, Topic::State);
            if topic > policy.last || self.classes[index].len == 0 {
                continue;
            }
            // If other classes have updates, the first class leaves them a third of the space.
            let others = (1..=policy.last as usize).any(|i| i != index && self.classes[i].len > 0);
            let room = end.saturating_sub(out.len());
            let until = if others && leads { out.len() + room * 2 / 3 } else { end };
            // The first update of the first class may use all of the space, so that large updates
            // are sent too.
            let first = if leads { end } else { until };
            let room = Room { first, end: until };
            let encode = |key, trail, out: &mut Vec<u8>| encode(topic, key, trail, out);
            counts[index] = self.classes[index].fill(out, room, policy, encode);
        }
        counts
    }

    /// Records that the packet went to `copies` peers. Updates that reach the limit of their topic
    /// are dropped.
    pub fn sent(&mut self, copies: u32, limits: [u32; 5]) {
        for (class, limit) in self.classes.iter_mut().zip(limits) {
            class.sent(copies, limit);
        }
    }
}

/// The end of the space for the first update of a class, and for the others.
#[derive(Clone, Copy)]
struct Room {
    first: usize,
    end: usize,
}

fn list_of(sends: u16) -> u16 {
    FRESH + sends.min(SENDS_MAX as u16 - 1)
}

impl QueuedUpdate {
    /// Appends the stored frame, preceded by its path.
    #[inline]
    fn put(&self, policy: RetransmitPolicy, out: &mut Vec<u8>) -> Encoded {
        if self.trail.hops_and_age(policy.now).is_some_and(|(_, age)| age > policy.max_age) {
            return Encoded::Gone;
        }
        self.trail.put(out, policy.now);
        let end = out.len() + usize::from(self.ready.len);
        out.extend_from_slice(&self.ready.bytes); // a fixed length is faster
        out.truncate(end);
        Encoded::Yes
    }
}

impl Default for Slab {
    fn default() -> Slab {
        let (updates, links, lists) = (Vec::new(), Vec::new(), Vec::new());
        Slab { updates, links, free: END, len: 0, by_key: SlotIndex::default(), lists }
    }
}

impl Slab {
    fn fill(
        &mut self,
        out: &mut Vec<u8>,
        room: Room,
        policy: RetransmitPolicy,
        mut encode: impl FnMut(u64, Provenance, &mut Vec<u8>) -> Encoded,
    ) -> usize {
        const MISFITS_MAX: usize = 4;
        let before = self.len_of(TAKEN);
        let (mut misfits, mut end) = (0, room.first);
        'lists: for list in FRESH..self.lists.len() as u16 {
            let mut at = self.first(list);
            let mut taken = Neighbours::starting_at(at);
            while let (Some(update), Some(link)) = self.get_mut(at) {
                let (start, next) = (out.len(), link.next);
                let encoded = match update.ready.len {
                    0 => encode(update.key, update.trail, out),
                    _ => update.put(policy, out),
                };
                if matches!(encoded, Encoded::Yes) && out.len() <= end {
                    link.list = TAKEN;
                    taken.extend(at);
                    end = room.end;
                } else {
                    out.truncate(start);
                    self.move_run(list, taken, TAKEN);
                    taken = Neighbours::starting_at(next);
                    match encoded {
                        Encoded::Gone => self.remove(at),
                        Encoded::Yes if misfits + 1 < MISFITS_MAX => misfits += 1,
                        Encoded::Yes => break 'lists,
                    }
                }
                at = next;
            }
            self.move_run(list, taken, TAKEN);
        }
        self.len_of(TAKEN) - before
    }

    /// The length of a list. A class that has become empty may have freed its lists.
    fn len_of(&self, list: u16) -> usize {
        self.lists.get(usize::from(list)).map_or(0, |list| list.len)
    }

    /// The update and its link; `None` after the end of a list.
    #[inline]
    fn get_mut(&mut self, at: u32) -> (Option<&QueuedUpdate>, Option<&mut Position>) {
        (self.updates.get(at as usize), self.links.get_mut(at as usize))
    }

    fn sent(&mut self, copies: u32, limit: u32) {
        let mut at = self.first(TAKEN);
        while at != END {
            let before = u32::from(self.links[at as usize].sends);
            let sends = (before + copies).min(u32::from(u16::MAX));
            // Updates with the same number of sends move together.
            let mut run = Neighbours::starting_at(at);
            while let Some(link) = self.links.get_mut(at as usize)
                && u32::from(link.sends) == before
            {
                (link.sends, link.list) = (sends as u16, list_of(sends as u16));
                run.extend(at);
                at = link.next;
            }
            self.move_run(TAKEN, run, list_of(sends as u16));
            if sends >= limit {
                self.remove_run(run);
            }
        }
    }

    /// Drops the update that was sent most often, because other nodes send it too. If none was
    /// sent, drops the newest.
    fn shed(&mut self) -> bool {
        let lists = self.lists.iter().skip(FRESH as usize).rev();
        let last = lists.map(|list| list.last).find(|&last| last != END);
        if let Some(last) = last {
            self.remove(last);
        }
        last.is_some()
    }

    fn find(&self, key: u64) -> Option<u32> {
        self.by_key.find(key, |at| self.updates[at as usize].key == key)
    }

    /// Stores an update that is not in a list yet.
    fn add(&mut self, update: QueuedUpdate) -> u32 {
        let key = update.key;
        let link = Position { next: END, before: END, sends: 0, list: FRESH };
        let at = if self.free == END {
            self.updates.push(update);
            self.links.push(link);
            self.updates.len() as u32 - 1
        } else {
            let at = self.free;
            self.free = self.links[at as usize].next;
            self.updates[at as usize] = update;
            self.links[at as usize] = link;
            at
        };
        let updates = &self.updates;
        self.by_key.insert(key, at, |at| updates[at as usize].key);
        self.len += 1;
        at
    }

    fn remove(&mut self, at: u32) {
        self.unlink(at);
        self.by_key.remove(self.updates[at as usize].key, at);
        self.links[at as usize].next = self.free;
        self.free = at;
        self.len -= 1;
        if self.len == 0 && self.updates.len() > RETAINED_MAX {
            *self = Slab::default();
        }
    }

    /// Drops adjacent updates of one list.
    fn remove_run(&mut self, run: Neighbours) {
        let mut at = run.first;
        for _ in 0..run.len {
            let next = self.links[at as usize].next;
            self.remove(at);
            at = next;
        }
    }

    fn first(&self, list: u16) -> u32 {
        self.lists.get(usize::from(list)).map_or(END, |list| list.first)
    }

    /// The ends of a list, which is created if necessary.
    fn ends(&mut self, list: u16) -> &mut List {
        let list = usize::from(list);
        if self.lists.len() <= list {
            self.lists.resize(list + 1, List { first: END, last: END, len: 0 });
        }
        &mut self.lists[list]
    }

    /// Appends an update that is in no list to this one.
    fn link(&mut self, at: u32, list: u16) {
        self.links[at as usize].list = list;
        self.append(Neighbours { first: at, last: at, len: 1 }, list);
    }

    /// Moves adjacent updates from one list to the end of another. Their links already name the new
    /// list.
    fn move_run(&mut self, from: u16, run: Neighbours, to: u16) {
        if run.len > 0 {
            self.cut(run, from);
            self.append(run, to);
        }
    }

    fn append(&mut self, run: Neighbours, list: u16) {
        let ends = self.ends(list);
        ends.len += run.len;
        let before = std::mem::replace(&mut ends.last, run.last);
        if before == END {
            ends.first = run.first;
        } else {
            self.links[before as usize].next = run.first;
        }
        self.links[run.first as usize].before = before;
        self.links[run.last as usize].next = END;
    }

    fn unlink(&mut self, at: u32) {
        let list = self.links[at as usize].list;
        self.cut(Neighbours { first: at, last: at, len: 1 }, list);
    }

    fn cut(&mut self, run: Neighbours, list: u16) {
        let before = self.links[run.first as usize].before;
        let next = self.links[run.last as usize].next;
        let ends = &mut self.lists[usize::from(list)];
        ends.len -= run.len;
        if before == END {
            ends.first = next;
        } else {
            self.links[before as usize].next = next;
        }
        if next == END {
            ends.last = before;
        } else {
            self.links[next as usize].before = before;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: RetransmitPolicy =
        RetransmitPolicy { now: Time::ZERO, max_age: Duration::MAX, last: Topic::Event };

    fn encode(topic: Topic, key: u64, _: Provenance, out: &mut Vec<u8>) -> Encoded {
        out.extend_from_slice(&[topic as u8; 9]);
        out.push(key as u8);
        Encoded::Yes
    }

    #[test]
    fn each_update_is_sent_up_to_its_limit_and_the_least_sent_first() {
        let mut q = UpdateQueue::default();
        for key in 0..30 {
            q.push(Topic::Member, key, Provenance::NONE, 10_000);
        }
        let mut sends = [0u32; 30];
        for _ in 0..200 {
            let mut out = Vec::new();
            q.fill(&mut out, 100, POLICY, encode);
            assert!(out.len() <= 100);
            for item in out.chunks(10) {
                sends[item[9] as usize] += 3;
            }
            let spread = sends.iter().max().unwrap() - sends.iter().min().unwrap();
            assert!(spread <= 3, "{sends:?}");
            q.sent(3, [9; 5]);
            if q.is_empty() {
                break;
            }
        }
        assert_eq!(sends, [9; 30]);
    }

    #[test]
    fn a_stored_frame_is_sent_until_another_replaces_it() {
        let mut q = UpdateQueue::default();
        let sent_now = |q: &mut UpdateQueue| {
            let mut out = Vec::new();
            q.fill(&mut out, 100, POLICY, encode);
            q.sent(1, [9; 5]);
            out
        };
        let longest = [7; READY_BYTES_MAX];
        q.push_ready(Topic::Member, 1, Provenance::NONE, 10, Ready::new(b"first", 5));
        q.push_ready(Topic::Member, 2, Provenance::NONE, 10, Ready::new(&longest, longest.len()));
        assert_eq!(sent_now(&mut q), [&b"first"[..], &longest].concat());
        q.push_ready(Topic::Member, 1, Provenance::NONE, 10, Ready::new(b"then more", 4));
        assert_eq!(sent_now(&mut q), [&b"then"[..], &longest].concat());
        q.push(Topic::Member, 1, Provenance::NONE, 10);
        q.remove(Topic::Member, 2);
        assert_eq!(sent_now(&mut q), [1, 1, 1, 1, 1, 1, 1, 1, 1, 1], "its owner encodes it");
    }

    #[test]
    fn an_update_fits_a_cache_line() {
        assert_eq!(size_of::<QueuedUpdate>(), 64);
    }

    /// No class starves, and no packet exceeds its size.
    #[test]
    fn a_flood_of_events_does_not_block_state_and_members() {
        let mut q = UpdateQueue::default();
        for key in 0..1000 {
            q.push(Topic::Event, key, Provenance::NONE, 10_000);
        }
        q.push(Topic::State, 1, Provenance::NONE, 10_000);
        q.push(Topic::Member, 2, Provenance::NONE, 10_000);
        let mut seen = [0; 5];
        for _ in 0..3 {
            let mut out = Vec::new();
            let counts = q.fill(&mut out, 100, POLICY, encode);
            q.sent(1, [100; 5]);
            for i in 0..5 {
                seen[i] += counts[i];
            }
        }
        assert!(seen[1] >= 1 && seen[3] >= 1 && seen[4] >= 9, "{seen:?}");
    }

    #[test]
    fn an_update_queued_again_starts_over_and_is_taken_once_per_packet() {
        let mut q = UpdateQueue::default();
        q.push(Topic::State, 7, Provenance::NONE, 10_000);
        let mut out = Vec::new();
        q.fill(&mut out, 100, POLICY, encode);
        assert_eq!(q.fill(&mut out, 100, POLICY, encode), [0; 5]);
        q.sent(3, [5; 5]);
        assert!(!q.has_fresh() && q.len() == 1);
        q.push(Topic::State, 7, Provenance::NONE, 10_000);
        assert!(q.has_fresh());
        q.fill(&mut out, 100, POLICY, encode);
        q.sent(5, [5; 5]);
        assert!(q.is_empty());
    }

    /// A class never exceeds its limit, the most sent update is dropped first, and every drop is
    /// reported.
    #[test]
    fn a_full_class_drops_the_most_sent_update() {
        let mut q = UpdateQueue::default();
        let mut out = Vec::new();
        (0..4).for_each(|key| assert!(!q.push(Topic::Event, key, Provenance::NONE, 6)));
        q.fill(&mut out, 20, POLICY, encode);
        q.sent(1, [9; 5]);
        let sent_now: Vec<u8> = out.chunks(10).map(|item| item[9]).collect();
        assert_eq!(sent_now.len(), 2);
        let shed = (4..10).filter(|&key| q.push(Topic::Event, key, Provenance::NONE, 6)).count();
        assert_eq!((shed, q.waiting(Topic::Event)), (4, 6));
        assert!(!q.push(Topic::Event, 4, Provenance::NONE, 6), "queued already");
        assert!(!q.push(Topic::State, 1, Provenance::NONE, 6), "another class has capacity");
        out.clear();
        q.fill(&mut out, 10_000, POLICY, encode);
        let left: Vec<u8> =
            out.chunks(10).filter(|i| i[0] == Topic::Event as u8).map(|i| i[9]).collect();
        assert_eq!(left.len(), 6);
        assert!(sent_now.iter().all(|key| !left.contains(key)), "{sent_now:?} {left:?}");
    }
}
