//! The runs of one handler that wait, and which of them may begin.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use tidings::Member;
use tidings::members::MemberChange;
use tidings::queries::Request;
use tidings::watch::UserEvent;
use tokio::time::Instant;

use super::job::{Batch, Job};
use super::losses::Losses;
use crate::config::handlers::Handler;

pub(super) struct Queue {
    pub(super) handler: Arc<Handler>,
    /// They begin before all else, because their askers wait.
    queries: VecDeque<Request>,
    /// Events and member changes, in the order of their arrival.
    changes: VecDeque<Job>,
    /// Members in all batches of `changes`.
    members: usize,
    running: usize,
    /// Runs for member changes never overlap, or they could take effect in the wrong order.
    runs_batch: bool,
}

impl Queue {
    pub(super) fn new(handler: Handler) -> Queue {
        let (handler, queries, changes) = (Arc::new(handler), VecDeque::new(), VecDeque::new());
        Queue { handler, queries, changes, members: 0, running: 0, runs_batch: false }
    }

    pub(super) fn push_query(&mut self, request: Request, losses: &mut Losses) {
        self.drop_abandoned(losses);
        if self.is_full() || self.queries.len() == QUERIES_WAITING_MAX {
            losses.note(&self.handler.run[0], FULL, 1);
            return request.busy();
        }
        self.queries.push_back(request);
    }

    pub(super) fn push_event(&mut self, event: &Arc<UserEvent>, losses: &mut Losses) {
        if self.is_full() {
            return losses.note(&self.handler.run[0], FULL, 1);
        }
        self.changes.push_back(Job::Event(Arc::clone(event)));
    }

    pub(super) fn push_member(
        &mut self,
        change: MemberChange,
        member: Arc<Member>,
        losses: &mut Losses,
    ) {
        let (has_room, is_full) = (self.members < MEMBERS_WAITING_MAX, self.is_full());
        match self.changes.back_mut() {
            Some(Job::Members(last)) if has_room && last.change == change => {
                last.members.push(member);
            }
            _ if has_room && !is_full => {
                let batch = Batch { change, members: vec![member], due: Instant::now() + GATHER };
                self.changes.push_back(Job::Members(batch));
            }
            _ => return losses.note(&self.handler.run[0], FULL, 1),
        }
        self.members += 1;
    }

    /// The next job that may begin. The caller reports its end with [`Queue::end`].
    pub(super) fn begin(&mut self, now: Instant, losses: &mut Losses) -> Option<Job> {
        if self.running >= self.handler.concurrency {
            return None;
        }
        self.drop_abandoned(losses);
        let job = match (self.queries.pop_front(), self.changes.front()) {
            (Some(request), _) => Job::Query(request),
            (None, Some(Job::Members(batch))) if self.runs_batch || batch.due > now => return None,
            (None, _) => self.changes.pop_front()?,
        };
        if let Job::Members(batch) = &job {
            self.members -= batch.members.len();
            self.runs_batch = true;
        }
        self.running += 1;
        Some(job)
    }

    pub(super) fn end(&mut self, was_batch: bool) {
        self.running -= 1;
        self.runs_batch &= !was_batch;
    }

    /// When the next job may begin, if it waits only for time to pass.
    pub(super) fn due(&self) -> Option<Instant> {
        let Job::Members(batch) = self.changes.front()? else { return None };
        (!self.runs_batch && self.running < self.handler.concurrency).then_some(batch.due)
    }

    /// Drops all that waits.
    pub(super) fn close(self, cause: &'static str, losses: &mut Losses) {
        let count = self.queries.len() + self.changes.iter().map(Job::count).sum::<usize>();
        losses.note(&self.handler.run[0], cause, count);
        self.queries.into_iter().for_each(|request| request.fail(cause));
    }

    fn is_full(&self) -> bool {
        self.queries.len() + self.changes.len() >= self.handler.queue
    }

    fn drop_abandoned(&mut self, losses: &mut Losses) {
        let (before, mut once) = (self.queries.len(), Context::from_waker(Waker::noop()));
        self.queries.retain_mut(|request| pin!(request.abandoned()).poll(&mut once).is_pending());
        let cause = "the asker of a query did not wait for its turn";
        losses.note(&self.handler.run[0], cause, before - self.queries.len());
    }
}

const FULL: &str = "its queue is full";
/// How long a member change waits for others of its kind.
const GATHER: Duration = Duration::from_millis(200);
/// Further queries are answered with "busy". A node holds 256 in all, and one handler that hangs
/// must leave room for those of the others.
const QUERIES_WAITING_MAX: usize = 64;
/// Further member changes are dropped.
const MEMBERS_WAITING_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use MemberChange::{Failed, Join};
    use tidings::Status;

    use super::super::members::tests::member;
    use super::*;

    fn queue(concurrency: usize, queue: usize) -> Queue {
        let (on, run, timeout) = (Vec::new(), vec!["true".to_owned()], Duration::from_secs(1));
        Queue::new(Handler { on, watch: None, run, timeout, output_bytes: 1, concurrency, queue })
    }

    #[test]
    fn bursts_become_one_run_each_and_never_overlap() {
        let (mut queue, mut losses) = (queue(8, 10), Losses::default());
        let before = Instant::now();
        for (change, count) in [(Failed, 5000), (Join, 2), (Failed, 1)] {
            for id in 0..count {
                queue.push_member(change, member("a", id, Status::Alive), &mut losses);
            }
        }
        assert!(queue.begin(before, &mut losses).is_none(), "it waits for the rest");
        let mut runs = Vec::new();
        while let Some(due) = queue.due() {
            let job = queue.begin(due, &mut losses).unwrap();
            runs.push(format!("{} {}", job.describe(), job.count()));
            assert!(queue.begin(due + GATHER * 1000, &mut losses).is_none());
            queue.end(true);
        }
        assert_eq!(runs, ["member-failed 5000", "member-join 2", "member-failed 1"]);
        assert_eq!((losses.due(), queue.members), (None, 0));
    }

    #[test]
    fn a_full_queue_keeps_the_oldest_changes_and_notes_the_rest() {
        let (mut queue, mut losses) = (queue(1, 2), Losses::default());
        let a = member("a", 1, Status::Alive);
        queue.push_member(Failed, a.clone(), &mut losses);
        (1..MEMBERS_WAITING_MAX).for_each(|_| queue.push_member(Join, a.clone(), &mut losses));
        assert_eq!(losses.due(), None);
        for change in [Join, Failed] {
            queue.push_member(change, a.clone(), &mut losses);
        }
        let counts = Vec::from_iter(queue.changes.iter().map(Job::count));
        assert_eq!(counts, [1, MEMBERS_WAITING_MAX - 1]);
        assert!(losses.due().is_some());
    }
}
