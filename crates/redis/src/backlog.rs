//! The jobs that a stage has for one slot. They keep their order, and share commits as the commands
//! of a plain pipeline do.

use std::collections::VecDeque;

use super::errors::{Code, Failure};
use super::identity::AuditedWrite;
use super::jobs::{Ended, Job};
use super::window::WIDTH;

/// It has several jobs only in a parallel run, so only plain steps share a commit.
pub(super) struct Backlog {
    jobs: VecDeque<(Job, Vec<AuditedWrite>)>,
    /// So many of the first jobs are under way.
    running: usize,
    /// The most steps of jobs that share a commit. A longer job runs alone.
    steps_max: usize,
}

impl Backlog {
    pub(super) fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter().map(|(job, _)| job)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// The job that further commands join.
    pub(super) fn last(&mut self) -> &mut (Job, Vec<AuditedWrite>) {
        if self.jobs.is_empty() {
            self.jobs.push_back(Default::default());
        }
        self.jobs.back_mut().expect("it has a job now")
    }

    pub(super) fn push(&mut self, job: (Job, Vec<AuditedWrite>)) {
        self.jobs.push_back(job);
    }

    pub(super) fn pop(&mut self) -> Option<(Job, Vec<AuditedWrite>)> {
        self.jobs.pop_front()
    }

    /// One job that does the work of the first ones. Its result goes to [`Backlog::end`].
    pub(super) fn begin(&mut self) -> Job {
        assert_eq!(self.running, 0, "a slot has one commit at a time");

        let mut shared = Job::default();
        for (job, _) in &self.jobs {
            if self.running > 0 && shared.parts.len() + job.parts.len() > self.steps_max {
                break;
            }
            shared.append(job.clone());
            self.running += 1;
        }
        shared
    }

    /// The writes of each job that has this result. `None` if the jobs have to begin again.
    pub(super) fn end(&mut self, ended: &Ended) -> Option<Vec<Vec<AuditedWrite>>> {
        let count = std::mem::take(&mut self.running);

        // Jobs that are within the store's limits one by one can exceed them together.
        if count > 1 && ended.as_ref().is_err_and(Failure::is_due_to_content) {
            let steps: usize = self.jobs().take(count).map(|job| job.parts.len()).sum();
            self.steps_max = steps / 2;
            return None;
        }
        Some(self.jobs.drain(..count).map(|(_, audited)| audited).collect())
    }
}

impl Default for Backlog {
    fn default() -> Backlog {
        Backlog { jobs: VecDeque::new(), running: 0, steps_max: WIDTH }
    }
}

impl Drop for Backlog {
    /// The outcome of the jobs under way is unknown, and the others never run.
    fn drop(&mut self) {
        for (_, audited) in self.jobs.drain(self.running..) {
            record(audited, Code::ExecAbort.word());
        }
    }
}

pub(super) fn record(writes: Vec<AuditedWrite>, reply: &'static str) {
    writes.into_iter().for_each(|mut write| write.reply = Some(reply));
}
