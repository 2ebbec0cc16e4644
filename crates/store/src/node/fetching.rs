//! Who waits for which cold keys and pages, and which of them the driver fetches next.
//!
//! A fetch is only a warm-up. Afterwards the waiter reads as it would have without one.

use std::collections::{BTreeMap, VecDeque};

use tidings_proto::Time;

use super::TaskId;
use crate::io::Fetch;
use crate::limits::{KEY_FETCHES_MAX, PAGE_FETCHES_MAX};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaitId(u64);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Waiter {
    Task(TaskId),
    Call,
}

#[derive(Default)]
pub(super) struct Fetching {
    waits: BTreeMap<WaitId, Wait>,
    running: BTreeMap<Fetch, Vec<WaitId>>,
    /// For keys and for pages, which take far longer.
    lines: [Line; 2],
    /// Those that the driver gets at the end of this turn.
    begun: Vec<Fetch>,
    last_number: u64,
}

struct Wait {
    waiter: Waiter,
    unbegun: VecDeque<Fetch>,
    /// Its fetches that have not ended, whether or not they have begun.
    missing: usize,
    /// Its number in the line for its next fetch.
    place: u64,
    begin_by: Time,
}

/// Each waiter begins one fetch and goes to the back, so that one key need not wait for a thousand.
#[derive(Default)]
struct Line {
    places: BTreeMap<u64, WaitId>,
    running: usize,
}

const RUNNING_MAX: [usize; 2] = [KEY_FETCHES_MAX, PAGE_FETCHES_MAX];

impl Fetching {
    /// No fetch begins after `begin_by`. An overloaded disk would otherwise read only for those who
    /// are about to give up.
    pub(super) fn add(&mut self, waiter: Waiter, cold: Vec<Fetch>, begin_by: Time) -> WaitId {
        self.last_number += 1;
        let id = WaitId(self.last_number);
        if !cold.is_empty() {
            let missing = cold.len();
            let wait = Wait { waiter, unbegun: cold.into(), missing, place: 0, begin_by };
            self.waits.insert(id, wait);
            self.line_up(id);
        }
        id
    }

    /// Begins a fetch for which nobody waits, unless others need the room.
    pub(super) fn suggest(&mut self, fetch: Fetch) {
        let line = line_of(&fetch);
        if self.lines[line].running < RUNNING_MAX[line] / 2 {
            self.begin(fetch);
        }
    }

    pub(super) fn is_waiting(&self, id: WaitId) -> bool {
        self.waits.contains_key(&id)
    }

    pub(super) fn cancel(&mut self, id: WaitId) {
        if let Some(wait) = self.waits.remove(&id) {
            self.lines.iter_mut().for_each(|line| _ = line.places.remove(&wait.place));

            // A disk that hangs would otherwise gather ids without limit.
            self.running.values_mut().for_each(|ids| ids.retain(|other| *other != id));
        }
    }

    /// Begins as many fetches as may run.
    pub(super) fn take(&mut self, now: Time) -> Vec<Fetch> {
        while let Some(id) = self.next_in_line() {
            let wait = self.waits.get_mut(&id).expect("a wait leaves its line when it ends");
            if now <= wait.begin_by {
                let fetch = wait.unbegun.pop_front().expect("it lines up only for a fetch");
                self.begin(fetch).push(id);
                self.line_up(id);
            }
        }
        std::mem::take(&mut self.begun)
    }

    /// Returns the waits that are over. The fetch may be of an earlier store with the same driver.
    pub(super) fn end(&mut self, fetch: &Fetch) -> Vec<(WaitId, Waiter)> {
        let Some(ids) = self.running.remove(fetch) else { return Vec::new() };
        self.lines[line_of(fetch)].running -= 1;

        let mut over = Vec::new();
        for id in ids {
            let wait = self.waits.get_mut(&id).expect("a wait leaves its fetches when it ends");
            wait.missing -= 1;
            if wait.missing == 0 {
                over.push((id, wait.waiter));
                self.waits.remove(&id);
            }
        }
        over
    }

    fn next_in_line(&mut self) -> Option<WaitId> {
        let lines = self.lines.iter_mut().zip(RUNNING_MAX);
        let mut open = lines.filter(|(line, most)| line.running < *most);
        open.find_map(|(line, _)| line.places.pop_first()).map(|(_, id)| id)
    }

    fn line_up(&mut self, id: WaitId) {
        let wait = self.waits.get_mut(&id).expect("it has not ended");
        if let Some(next) = wait.unbegun.front() {
            self.last_number += 1;
            wait.place = self.last_number;
            self.lines[line_of(next)].places.insert(wait.place, id);
        }
    }

    /// Returns who waits for it. Equal fetches run once.
    fn begin(&mut self, fetch: Fetch) -> &mut Vec<WaitId> {
        self.running.entry(fetch).or_insert_with_key(|fetch| {
            self.lines[line_of(fetch)].running += 1;
            self.begun.push(fetch.clone());
            Vec::new()
        })
    }
}

fn line_of(fetch: &Fetch) -> usize {
    usize::from(matches!(fetch, Fetch::Page { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Fetch {
        Fetch::Key(number.to_be_bytes().into())
    }

    #[test]
    fn one_key_does_not_wait_for_a_thousand() {
        let mut fetching = Fetching::default();
        fetching.add(Waiter::Task(1), (0..1000).map(key).collect(), Time::NEVER);
        assert_eq!(fetching.take(Time::ZERO).len(), KEY_FETCHES_MAX);

        let single = fetching.add(Waiter::Call, vec![key(5000)], Time::NEVER);
        assert!(fetching.end(&key(0)).is_empty() && fetching.end(&key(1)).is_empty());
        assert_eq!(fetching.take(Time::ZERO), [key(KEY_FETCHES_MAX), key(5000)]);
        assert_eq!(fetching.end(&key(5000)), [(single, Waiter::Call)]);
    }

    #[test]
    fn a_key_is_fetched_once_and_only_for_those_who_still_wait() {
        let mut fetching = Fetching::default();
        let ids =
            [1, 1, 2].map(|number| fetching.add(Waiter::Call, vec![key(number)], Time::NEVER));
        fetching.add(Waiter::Call, vec![key(3)], Time::ZERO);
        fetching.cancel(ids[2]);
        assert_eq!(fetching.take(Time::NEVER), [key(1)]);

        fetching.cancel(ids[0]);
        assert_eq!(fetching.end(&key(1)), [(ids[1], Waiter::Call)]);
    }
}
