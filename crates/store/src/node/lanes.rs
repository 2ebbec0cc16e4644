//! The requests for each key, which take turns so that a busy key delays only its own clients.
//!
//! Many turns run at once for a small record, and one for a large record. A turn serves all waiting
//! requests that can share its rounds. They are concurrent, so any order among them is right, and
//! the rounds begin after each of them did.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::{Node, TaskId};
use crate::io::{Done, Error, Level, Lifetime, Operation, Overload};
use crate::limits::{REQUESTS_MAX, VALUE_BYTES_MAX};
use crate::record::Encoded;

#[derive(Default)]
pub(super) struct Lanes {
    lanes: BTreeMap<LaneId, Lane>,
    /// What turns have left for tasks that have not run since.
    results: BTreeMap<TaskId, Result<Served, Error>>,
    /// Lanes that are kept until that time without requests, because their clients will return.
    lingering: VecDeque<(Time, LaneId)>,
}

/// Each level has its own lane, so that no request waits for a quorum that it does not need.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LaneId {
    key: Bytes,
    read: Option<usize>,
    write: Option<usize>,
    is_sloppy: bool,
    /// For commands that are passed to an owner. They share their rounds there.
    passes: bool,
}

pub(crate) enum Place {
    Turn(Turn),
    /// Look again when the task is woken, or at this time.
    Waiting(Time),
    /// Another turn has served the request, or it was refused.
    Ended(Result<Served, Error>),
}

/// What a turn gives each of its requests.
#[derive(Clone, Debug)]
pub(crate) struct Served {
    pub(crate) done: Done,
    /// The record and the time of a read. Each reader takes from it only what it has selected.
    pub(crate) read: Option<(Encoded, u64)>,
}

/// The right to run the rounds of a request.
pub(crate) struct Turn {
    /// The later requests that it serves too, in the order of their arrival.
    pub(crate) others: Vec<(TaskId, Operation)>,
    /// The earliest of their deadlines and its own.
    pub(crate) deadline: Time,
    load: usize,
    writes: bool,
}

/// The size of a record.
#[derive(Clone, Copy, Default)]
pub(crate) struct Weight {
    pub(crate) bytes: usize,
    /// Elements and fields, each of which takes time to decode, copy and merge.
    pub(crate) parts: usize,
}

#[derive(Default)]
struct Lane {
    /// Those that wait, and those in turns.
    requests: usize,
    waiting: BTreeMap<TaskId, Waiter>,
    /// About the bytes that the running turns send to each owner.
    load: usize,
    /// As the last turn has found it.
    weight: Option<Weight>,
    /// When a turn has last reached its quorum.
    served_at: Option<Time>,
    /// No turn begins earlier, which leaves the thread to other keys.
    rests_until: Time,
    is_lingering: bool,
}

struct Waiter {
    operation: Operation,
    deadline: Time,
    /// It waits for half of its time at most.
    overdue: Time,
}

impl From<Done> for Served {
    fn from(done: Done) -> Served {
        Served { done, read: None }
    }
}

impl LaneId {
    pub(crate) fn new(key: &Bytes, level: Level, passes: bool) -> LaneId {
        let Level { read, write, is_sloppy } = level;
        LaneId { key: key.clone(), read, write, is_sloppy, passes }
    }
}

impl Node {
    pub(crate) fn enter_lane(
        &mut self,
        id: &LaneId,
        task: TaskId,
        operation: &Operation,
        deadline: Time,
    ) -> Place {
        let now = self.now.mono;
        self.lanes.forget_idle(now);
        let lane = self.lanes.lanes.entry(id.clone()).or_default();
        // A key gets no more places than it leaves free, so several busy keys leave some too.
        if lane.requests > REQUESTS_MAX.saturating_sub(self.tasks.len()) {
            return Place::Ended(Err(Error::Busy(Overload::Key)));
        }
        lane.requests += 1;
        if lane.waiting.is_empty() && lane.has_room(id, operation, now) {
            return Place::Turn(lane.begin(id, operation, deadline));
        }
        let overdue = now + deadline.since(now) / 2;
        lane.waiting.insert(task, Waiter { operation: operation.clone(), deadline, overdue });
        self.place_in_lane(id, task)
    }

    /// For a request that was told to wait.
    pub(crate) fn place_in_lane(&mut self, id: &LaneId, task: TaskId) -> Place {
        if let Some(result) = self.lanes.results.remove(&task) {
            return Place::Ended(result);
        }
        let (now, margin) = (self.now.mono, self.config.timeout / 4);
        let lane = self.lanes.lane(id);
        let Some(waiter) = lane.waiting.get(&task) else { return Place::Waiting(Time::NEVER) };
        let is_first = lane.waiting.keys().next() == Some(&task);
        let is_next = is_first && lane.has_room(id, &waiter.operation, now);
        if !is_next && now < waiter.overdue {
            let rest = Some(lane.rests_until).filter(|&until| is_first && until > now);
            return Place::Waiting(rest.unwrap_or(Time::NEVER).min(waiter.overdue));
        }
        let Waiter { operation, deadline, .. } = lane.waiting.remove(&task).expect("it is there");
        // If the turns before it get no answers, it runs beside them to tell its client why.
        let is_stuck = lane.served_at.is_none_or(|at| at + margin <= now);
        let place = if (is_next || is_stuck) && now + margin < deadline {
            let mut turn = lane.begin(id, &operation, deadline);
            if !id.passes {
                lane.fill(&mut turn, &operation, now + margin);
            }
            Place::Turn(turn)
        } else {
            lane.requests -= 1;
            Place::Ended(Err(Error::Busy(Overload::Key)))
        };
        self.move_lane(id);
        place
    }

    pub(crate) fn has_lane(&self, key: &Bytes, level: Level) -> bool {
        let lane = self.lanes.lanes.get(&LaneId::new(key, level, false));
        lane.is_some_and(|lane| lane.requests > 0 || self.now.mono < lane.rests_until)
    }

    /// Whether a lane has served or kept waiting more than one request, or expects to.
    pub(crate) fn is_lane_shared(&mut self, id: &LaneId) -> bool {
        let lane = self.lanes.lane(id);
        lane.requests > 1 || lane.is_lingering
    }

    /// `results` are those of `turn.others`. `weight` is `None` if the turn has not found it out.
    pub(crate) fn end_lane_turn(
        &mut self,
        id: &LaneId,
        turn: Turn,
        results: Vec<Result<Served, Error>>,
        weight: Option<Weight>,
    ) {
        let (now, lane) = (self.now.mono, self.lanes.lane(id));
        let has_company = lane.requests > 1;
        (lane.requests, lane.load) = (lane.requests - 1 - results.len(), lane.load - turn.load);
        if let Some(weight) = weight {
            (lane.weight, lane.served_at) = (Some(weight), Some(now));
            let rest = weight.rest(turn.writes, 1 + results.len()).min(self.config.timeout / 8);
            // A single client has one turn at a time anyway, and is not slowed down.
            if has_company && rest >= REST_MIN {
                lane.rests_until = lane.rests_until.max(now + rest);
                if !std::mem::replace(&mut lane.is_lingering, true) {
                    self.lanes.lingering.push_back((now + LINGERING, id.clone()));
                }
            }
        }
        for ((task, _), result) in turn.others.into_iter().zip(results) {
            self.lanes.results.insert(task, result);
            self.tasks.wake(task);
        }
        self.move_lane(id);
    }

    /// Lets the first request look again, or removes a lane that is not needed any more.
    fn move_lane(&mut self, id: &LaneId) {
        let lane = self.lanes.lane(id);
        if let Some(&first) = lane.waiting.keys().next() {
            self.tasks.wake(first);
        } else if lane.requests == 0 && !lane.is_lingering {
            self.lanes.lanes.remove(id);
        }
    }
}

impl Lanes {
    fn lane(&mut self, id: &LaneId) -> &mut Lane {
        self.lanes.get_mut(id).expect("a lane stays while it has requests or lingers")
    }

    fn forget_idle(&mut self, now: Time) {
        while let Some((_, id)) = self.lingering.pop_front_if(|(until, _)| *until <= now) {
            let lane = self.lane(&id);
            lane.is_lingering = lane.rests_until > now;
            if lane.is_lingering {
                self.lingering.push_back((now + LINGERING, id));
            } else if lane.requests == 0 {
                self.lanes.remove(&id);
            }
        }
    }
}

impl Lane {
    fn has_room(&self, id: &LaneId, operation: &Operation, now: Time) -> bool {
        now >= self.rests_until
            && (self.load == 0 || self.load + self.load_of(id, operation) <= LOAD_MAX)
    }

    fn load_of(&self, id: &LaneId, operation: &Operation) -> usize {
        let record = if id.passes { 0 } else { self.weight.map_or(LOAD_UNKNOWN, |it| it.bytes) };
        let own = match operation {
            Operation::Set { value, .. } => value.bytes(),
            Operation::Edit(edit) => edit.bytes(),
            // Only one that needs many pieces takes a turn of its own.
            Operation::Select(_) => LOAD_MAX,
            _ => 0,
        };
        record.max(own).max(LOAD_MIN)
    }

    fn begin(&mut self, id: &LaneId, operation: &Operation, deadline: Time) -> Turn {
        let load = self.load_of(id, operation);
        self.load += load;
        Turn { others: Vec::new(), deadline, load, writes: operation.writes() }
    }

    /// Adds the waiting requests that can share the rounds of `first`, and that last beyond `soon`.
    fn fill(&mut self, turn: &mut Turn, first: &Operation, soon: Time) {
        let Some(kind) = Sharing::of(first) else { return };
        let parts = self.weight.map_or(PARTS_UNKNOWN, |weight| weight.parts);
        let mut room = TURN_WORK_MAX;
        let joins = |_: &TaskId, waiter: &mut Waiter| {
            if Sharing::of(&waiter.operation) != Some(kind) || waiter.deadline <= soon {
                return false;
            }
            let work = match &waiter.operation {
                Operation::Edit(edit) => edit.bytes(),
                Operation::Set { .. } => 0,
                // Each gets its own list of the elements.
                _ => parts,
            };
            room.checked_sub(work).inspect(|&left| room = left).is_some()
        };
        for (task, waiter) in self.waiting.extract_if(.., joins) {
            turn.deadline = turn.deadline.min(waiter.deadline);
            turn.others.push((task, waiter.operation));
        }
    }
}

/// Requests of one kind can share a turn.
#[derive(Clone, Copy, PartialEq)]
enum Sharing {
    Reads,
    /// Only the last one is written, because it would replace the others at once.
    Values,
    /// The same holds for deadlines that delete nothing.
    Lifetimes,
    Additions,
    /// They are kept apart, because a node may take them when it has no room for additions.
    Removals,
}

impl Sharing {
    fn of(operation: &Operation) -> Option<Sharing> {
        match operation {
            Operation::Get => Some(Sharing::Reads),
            Operation::Set { lifetime: Lifetime::Unchanged, .. } => None,
            Operation::Set { .. } => Some(Sharing::Values),
            Operation::Expire(Lifetime::For { ms: 1.. }) => Some(Sharing::Lifetimes),
            Operation::Edit(edit) if edit.is_removal() => Some(Sharing::Removals),
            Operation::Edit(_) => Some(Sharing::Additions),
            Operation::Expire(_) | Operation::Delete | Operation::Select(_) => None,
        }
    }
}

impl Weight {
    pub(crate) fn of(record: &Encoded) -> Weight {
        Weight { bytes: record.bytes().len(), parts: record.parts() }
    }

    /// The pause after a turn: a few times as long as it keeps the thread of an owner busy.
    pub(crate) fn rest(self, writes: bool, requests: usize) -> Duration {
        let (bytes, parts) = (self.bytes as u64, self.parts as u64);
        Duration::from_nanos(match writes {
            true => bytes * WRITE_NANOS_PER_BYTE + parts * WRITE_NANOS_PER_PART,
            false => parts * (READ_NANOS_PER_PART + requests as u64 * COPY_NANOS_PER_PART),
        })
    }
}

/// A turn waits if it would take the load of its lane beyond this, unless it would run alone.
const LOAD_MAX: usize = 16 << 10;
const LOAD_MIN: usize = 64;
/// What a record is taken to have until a turn has seen it.
const LOAD_UNKNOWN: usize = 4 << 10;
const PARTS_UNKNOWN: usize = 8 << 10;
/// Bytes of edits, or elements copied for readers, in one turn. Further requests wait for the next.
const TURN_WORK_MAX: usize = VALUE_BYTES_MAX;

const WRITE_NANOS_PER_BYTE: u64 = 10;
const WRITE_NANOS_PER_PART: u64 = 4000;
const READ_NANOS_PER_PART: u64 = 1000;
const COPY_NANOS_PER_PART: u64 = 40;
/// Timers are not finer than this.
pub(crate) const REST_MIN: Duration = Duration::from_millis(1);
const LINGERING: Duration = Duration::from_secs(1);
