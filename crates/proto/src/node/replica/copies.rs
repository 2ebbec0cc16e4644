//! Asks members for their version vectors, to learn whether this node's entries have a second copy.
//! Writers wait for that by the rules of [`Unconfirmed`], and so does a user who wants to stop the node.

use std::time::Duration;

use super::answering::{lacks, upto};
use super::{Replica, ReplicaCx};
use crate::anti_entropy::digest::{Pairs, Vectors};
use crate::base::id::NodeId;
use crate::base::policy::{SERVICES, has_own_room};
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::flow::unconfirmed::Unconfirmed;
use crate::io::{CommandError, CommandId, Reply};
use crate::limits::UNCONFIRMED_BYTES_MIN;
use crate::membership::record::Standing;
use crate::membership::table::Slot;
use crate::node::env::Phase;
use crate::node::env::requests::{PendingRequest, RequestKind};
use crate::node::swim::Swim;
use crate::state::crdt::Delta;
use crate::state::entry::Entry;
use crate::wire::codec::{DecodeError, Decoded};
use crate::wire::frame::{Frames, kind};

#[derive(Debug, Default)]
pub(super) struct Copies {
    unconfirmed: Unconfirmed,
    awaited: Vec<AwaitedCopies>,
    ask_at: Option<Time>,
    /// The time between two requests. It grows while they bring no news.
    pause: Duration,
    /// The member whose answer to the last request has brought news.
    holder: Option<NodeId>,
    /// Whether a writer was refused since the last request.
    has_refused: bool,
}

/// A user waits until a member has the entries up to `position` in the apply order.
#[derive(Debug)]
struct AwaitedCopies {
    command: CommandId,
    position: u64,
    until: Time,
    /// The fewest entries that a member has lacked.
    lacking: usize,
}

impl Copies {
    #[inline]
    pub(super) fn next_deadline(&self) -> Time {
        let ends = self.awaited.iter().map(|awaited| awaited.until);
        ends.fold(self.ask_at.unwrap_or(Time::NEVER), Time::min)
    }

    fn ask_within(&mut self, delay: Duration, now: Time) {
        self.ask_at = Some(self.ask_at.unwrap_or(Time::NEVER).min(now + delay));
    }
}

impl Replica {
    /// Whether this node writes megabytes per second, and members keep up.
    pub(crate) fn is_in_bulk_load(&self, now: Time) -> bool {
        self.copies.unconfirmed.recent(now) > UNCONFIRMED_BYTES_MIN
    }

    /// The number of keys that users have written, and that still exist.
    pub(crate) fn user_keys(&self) -> usize {
        let names = self.store.keyspaces().filter(|name| !name.starts_with('.'));
        names.map(|name| self.store.live_entries(name)).sum()
    }

    pub(crate) fn writers_waited(&self, swim: &Swim, now: Time) -> Option<Duration> {
        self.copies.unconfirmed.waited(now).filter(|_| staying(swim).next().is_some())
    }
}

impl ReplicaCx<'_> {
    /// Refuses a write while too many bytes have no second copy. Deletes pass, because they may be
    /// what makes room at the other members.
    pub(super) fn check_unconfirmed(
        &self,
        keyspace: &str,
        writes: &[(Vec<u8>, Option<Vec<u8>>)],
    ) -> Result<(), CommandError> {
        let Copies { unconfirmed, pause, .. } = &self.replica.copies;
        let added =
            writes.iter().filter_map(|(key, value)| Some(key.len() + value.as_ref()?.len()));
        let bytes = added.sum();

        if unconfirmed.has_room(bytes, self.env.now.mono)
            || bytes == 0
            || !is_bounded(keyspace)
            || staying(self.swim).next().is_none()
        {
            return Ok(());
        }
        let retry_after = (*pause).clamp(PAUSE_MIN, PAUSE_OF_WAITERS_MAX);
        Err(CommandError::Overloaded { waiting: unconfirmed.writes(), retry_after })
    }

    pub(super) fn on_overloaded(&mut self) {
        let (copies, now) = (&mut self.replica.copies, self.env.now.mono);
        self.env.stats.overloaded += 1;

        // Otherwise a queue was full, and no confirmation would end the wait.
        if copies.unconfirmed.needs_confirmation() {
            copies.unconfirmed.on_refused(now);
            copies.has_refused = true;
            copies.pause = copies.pause.min(PAUSE_OF_WAITERS_MAX);
            copies.ask_within(copies.pause, now);
        }
    }

    /// Counts local writes. Of a value that merges, only the `change` has to travel.
    pub(super) fn count_unconfirmed(&mut self, entries: &[Entry], change: Option<&Delta>) {
        let (copies, now) = (&mut self.replica.copies, self.env.now.mono);
        let changed = change.map(|change| {
            let mut encoded = Vec::new();
            change.put(&mut encoded);
            encoded.len()
        });

        let own = entries.iter().filter(|entry| entry.dot.origin == self.env.writer);
        for entry in own.filter(|entry| is_bounded(&entry.keyspace)) {
            let bytes = entry.key.len() + changed.unwrap_or(entry.value_bytes());
            copies.unconfirmed.on_write(entry.dot.seq, bytes, now);
        }
        if copies.ask_at.is_none() && copies.unconfirmed.needs_confirmation() {
            copies.pause = PAUSE_MIN;
            copies.ask_within(PAUSE_MIN, now);
        }
    }

    /// Replies once a member that stays has all entries that this node has now, whoever wrote them.
    pub(crate) fn await_copies(&mut self, command: CommandId, timeout: Duration) {
        let (now, keys) = (self.env.now.mono, self.replica.user_keys());
        if staying(self.swim).next().is_none() {
            let lost = CommandError::OnlyCopy { entries: keys };
            return self.env.reply(command, if keys == 0 { Ok(Reply::Done) } else { Err(lost) });
        }

        let Replica { copies, store, .. } = &mut *self.replica;
        if copies.awaited.len() >= AWAITED_MAX {
            return self.env.reply(command, Err(CommandError::Busy));
        }
        let (position, lacking) = (store.head(), store.counts().1);
        copies.awaited.push(AwaitedCopies { command, position, until: now + timeout, lacking });
        copies.pause = PAUSE_MIN;
        copies.ask_within(Duration::ZERO, now);
    }

    /// The handover takes the place of these waits.
    pub(crate) fn cancel_awaited_copies(&mut self) {
        for awaited in std::mem::take(&mut self.replica.copies.awaited) {
            self.env.reply(awaited.command, Err(CommandError::Left));
        }
    }

    pub(super) fn run_copies(&mut self) {
        let (copies, now) = (&mut self.replica.copies, self.env.now.mono);
        for late in copies.awaited.extract_if(.., |awaited| awaited.until <= now) {
            self.env.reply(late.command, Err(CommandError::OnlyCopy { entries: late.lacking }));
        }

        let is_due = copies.ask_at.take_if(|at| *at <= now).is_some();
        let is_needed = copies.unconfirmed.needs_confirmation() || !copies.awaited.is_empty();
        if !is_due || !is_needed || self.env.phase != Phase::Running {
            return;
        }

        if staying(self.swim).next().is_none() {
            copies.pause = PAUSE_MIN;
            return copies.ask_within(PAUSE_ALONE, now);
        }

        // If all members are full, an idle node would otherwise ask for ever.
        let is_urgent = std::mem::take(&mut copies.has_refused) || !copies.awaited.is_empty();
        if copies.pause == PAUSE_MAX && copies.unconfirmed.waited(now).is_none() {
            return;
        }

        let longest = if is_urgent { PAUSE_OF_WAITERS_MAX } else { PAUSE_MAX };
        copies.pause = (copies.pause * 3 / 2).clamp(PAUSE_MIN, longest);
        copies.ask_within(copies.pause, now);

        // A member that is shown writes which it lacks fetches them at once.
        let shown = if is_urgent { self.replica.vectors().entries } else { Pairs::new() };
        if let Some(slot) = self.member_to_ask() {
            self.ask_member(slot, &Vectors { entries: shown, events: Pairs::new() });
        }
    }

    pub(crate) fn on_copies_response(&mut self, body: &[u8], peer: NodeId) -> Decoded<()> {
        let Some((kind::VECTOR, body)) = Frames::new(body).next().transpose()? else {
            return Err(DecodeError::Truncated("vector"));
        };
        let theirs = Vectors::decode(body)?.entries;

        let (copies, now) = (&mut self.replica.copies, self.env.now.mono);
        if copies.unconfirmed.on_confirmed(upto(&theirs, self.env.writer), now) {
            (copies.holder, copies.pause) = (Some(peer), PAUSE_MIN);
            copies.ask_within(PAUSE_MIN, now);
        }
        if !copies.awaited.is_empty() {
            self.answer_awaited_copies(&theirs);
        }
        Ok(())
    }

    fn answer_awaited_copies(&mut self, theirs: &Pairs) {
        let Replica { copies, store, .. } = &mut *self.replica;

        // The services of a member end with it, or are kept by their own member.
        let kept = store.since(0).filter(|kept| *kept.entry.keyspace != *SERVICES);
        let lacked = kept.filter(|kept| lacks(theirs, &kept.entry)).map(|kept| kept.applied);
        let lacked = Vec::from_iter(lacked);

        for awaited in &mut copies.awaited {
            let lacking = lacked.partition_point(|&position| position <= awaited.position);
            awaited.lacking = awaited.lacking.min(lacking);
        }
        for done in copies.awaited.extract_if(.., |awaited| awaited.lacking == 0) {
            self.env.reply(done.command, Ok(Reply::Done));
        }
    }

    /// The member that has just brought news, or else any. One that is frozen or full brings none,
    /// and so does not hold up the writers.
    fn member_to_ask(&mut self) -> Option<Slot> {
        let table = self.swim.table();
        let open = self.env.asked.values().filter(|asked| matches!(asked.ask, RequestKind::Copies));
        let asked = Vec::from_iter(open.filter_map(|asked| asked.peer));

        let (silent, free): (Vec<Slot>, Vec<Slot>) =
            staying(self.swim).partition(|&slot| asked.contains(&table.id(slot)));
        if free.is_empty() || silent.len() >= ASKED_MAX {
            return None;
        }

        let holder = self.replica.copies.holder.take();
        let holder = free.iter().copied().find(|&slot| Some(table.id(slot)) == holder);
        Some(holder.unwrap_or_else(|| self.gossip.choose(&free)))
    }

    fn ask_member(&mut self, slot: Slot, shown: &Vectors) {
        let (table, start) = (self.swim.table(), self.env.begin());
        shown.put_as(kind::VECTOR_REQUEST, &mut self.env.out.bytes);
        self.replica.put_epoch(&mut self.env.out.bytes);

        let (peer, addr) = (Some(table.id(slot)), table.addr(slot));
        self.gossip().ask(
            start,
            PendingRequest { ask: RequestKind::Copies, peer, addr },
            SYNC_TIMEOUT,
        );
    }
}

/// Changes of health, and the records of Tidings itself, never wait.
fn is_bounded(keyspace: &str) -> bool {
    !keyspace.starts_with('.') && !has_own_room(keyspace)
}

/// The other live members that are not leaving.
fn staying(swim: &Swim) -> impl Iterator<Item = Slot> {
    let table = swim.table();
    table.live().iter().copied().filter(|&slot| table.standing(slot) != Standing::Leaving)
}

/// With this pause, the requests take at most half of those that a member serves.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_OF_WAITERS_MAX: Duration = Duration::from_millis(250);
const PAUSE_ALONE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Members that are asked at the same time.
const ASKED_MAX: usize = 8;
/// A further user is refused as busy.
const AWAITED_MAX: usize = 64;
