//! Tasks: procedures of several steps, written with `async`.
//!
//! They need no runtime. A task waits only for the answer to a call, a fetch or a time, and the
//! store resumes it within `Store::handle`. So the same inputs always give the same outputs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use tidings_proto::Time;

use super::together::Procedure;
use super::{Ask, Node};
use crate::io::Refusal;
use crate::message::Outcome;

pub(crate) type TaskId = u64;

/// Only one task runs at a time. The mutex lets the store move between threads.
#[derive(Clone)]
pub(crate) struct Shared(Arc<Mutex<Node>>);

/// The handle with which a procedure reaches its node.
pub(crate) struct Task {
    shared: Shared,
    id: TaskId,
}

/// Where the answer to a call goes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Address {
    task: TaskId,
    round: u64,
    tag: usize,
}

#[derive(Default)]
pub(crate) struct Tasks {
    /// Those that another task has made, and that have not run yet.
    pub(crate) spawned: VecDeque<(TaskId, Procedure)>,
    mailboxes: BTreeMap<TaskId, Mailbox>,
    timers: BTreeSet<(Time, TaskId)>,
    ready: VecDeque<TaskId>,
    last_id: TaskId,
    /// The tasks that `rouse` wakes, and how often it was called.
    resting: BTreeSet<TaskId>,
    rousings: u64,
}

#[derive(Default)]
struct Mailbox {
    /// Answers to the calls of earlier rounds are dropped.
    round: u64,
    answers: VecDeque<(usize, Outcome)>,
    /// Set while the task is suspended.
    timer: Option<Time>,
    /// The value of `rousings` when it last stopped resting.
    roused: u64,
}

impl Address {
    /// The ids of tasks begin at 1.
    pub(super) const NOBODY: Address = Address { task: 0, round: 0, tag: 0 };
}

impl Shared {
    pub(crate) fn new(node: Node) -> Shared {
        Shared(Arc::new(Mutex::new(node)))
    }

    pub(crate) fn node(&self) -> MutexGuard<'_, Node> {
        self.0.try_lock().expect("no caller holds the node, and no task has panicked")
    }

    pub(crate) fn task(&self) -> Task {
        let tasks = &mut self.node().tasks;
        tasks.last_id += 1;
        tasks.mailboxes.insert(tasks.last_id, Mailbox::default());
        Task { shared: self.clone(), id: tasks.last_id }
    }
}

impl Task {
    pub(crate) fn id(&self) -> TaskId {
        self.id
    }

    pub(crate) fn node(&self) -> MutexGuard<'_, Node> {
        self.shared.node()
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(crate) fn now(&self) -> Time {
        self.node().now.mono
    }

    /// From now on, answers to earlier calls are dropped.
    pub(crate) fn begin_round(&self) {
        let mut node = self.node();
        let mailbox = node.tasks.mailbox(self.id);
        mailbox.round += 1;
        mailbox.answers.clear();
    }

    /// Sends a call. Its answer comes from [`Task::next`] with this tag, within `Config::timeout`.
    pub(crate) fn call(&self, tag: usize, ask: Ask<'_>) {
        self.call_by(tag, ask, None);
    }

    /// The same for a command, which the other node does not begin after the deadline. That needs
    /// an earlier answer of that node, which shows its clock.
    pub(crate) fn call_by(&self, tag: usize, ask: Ask<'_>, deadline: Option<Time>) {
        let mut node = self.node();
        let address = Address { task: self.id, round: node.tasks.mailbox(self.id).round, tag };
        node.call(address, ask, deadline);
    }

    /// The next answer; `None` if there is none by that time.
    pub(crate) async fn next(&self, until: Time) -> Option<(usize, Outcome)> {
        poll_fn(|_| {
            let node = &mut *self.node();
            match node.tasks.mailbox(self.id).answers.pop_front() {
                None if node.now.mono < until => node.tasks.suspend(self.id, until),
                answer => Poll::Ready(answer),
            }
        })
        .await
    }

    pub(crate) async fn ask(&self, ask: Ask<'_>) -> Outcome {
        self.ask_all(vec![ask], Time::NEVER).await.swap_remove(0)
    }

    /// The outcome of each call by that time, in the order of the calls.
    pub(crate) async fn ask_all(&self, asks: Vec<Ask<'_>>, until: Time) -> Vec<Outcome> {
        let count = self.call_all(asks);
        self.outcomes(count, until).await
    }

    /// As [`Task::ask_all`], for upkeep that moves records. No client waits for these, so they
    /// go on beyond `Config::timeout` while a slow link to their peer makes progress.
    pub(crate) async fn transfer_all(&self, asks: Vec<Ask<'_>>) -> Vec<Outcome> {
        let first_id = self.node().calls.next_id();
        let count = self.call_all(asks);
        self.node().calls.mark_transfers_from(first_id);
        self.outcomes(count, Time::NEVER).await
    }

    fn call_all(&self, asks: Vec<Ask<'_>>) -> usize {
        self.begin_round();
        let count = asks.len();
        asks.into_iter().enumerate().for_each(|(tag, ask)| self.call(tag, ask));
        count
    }

    async fn outcomes(&self, count: usize, until: Time) -> Vec<Outcome> {
        let mut outcomes: Vec<Outcome> = (0..count).map(|_| Err(Refusal::Silent)).collect();
        for _ in 0..count {
            let Some((tag, outcome)) = self.next(until).await else { break };
            outcomes[tag] = outcome;
        }
        outcomes
    }

    pub(crate) async fn pause(&self, duration: Duration) {
        self.begin_round();
        self.next(self.now() + duration).await;
    }

    /// Pauses until that time at most. Anything may wake it, so the caller has to look again.
    pub(crate) async fn wait(&self, until: Time) {
        let mut has_waited = false;
        poll_fn(|_| match std::mem::replace(&mut has_waited, true) {
            true => Poll::Ready(()),
            false => self.node().tasks.suspend(self.id, until),
        })
        .await;
    }

    /// Pauses, but only until the ring changes, a node returns, or something is left to repair.
    pub(crate) async fn rest(&self, duration: Duration) {
        let until = self.now() + duration;
        poll_fn(|_| {
            let Node { tasks, now, .. } = &mut *self.node();
            let rousings = tasks.rousings;
            if std::mem::replace(&mut tasks.mailbox(self.id).roused, rousings) != rousings
                || now.mono >= until
            {
                tasks.resting.remove(&self.id);
                return Poll::Ready(());
            }
            tasks.resting.insert(self.id);
            tasks.suspend(self.id, until)
        })
        .await;
    }
}

impl Tasks {
    pub(crate) fn len(&self) -> usize {
        self.mailboxes.len()
    }

    pub(crate) fn next_ready(&mut self) -> Option<TaskId> {
        self.ready.pop_front()
    }

    pub(crate) fn end(&mut self, task: TaskId) {
        self.mailboxes.remove(&task);
    }

    pub(crate) fn rouse(&mut self) {
        self.rousings += 1;
        std::mem::take(&mut self.resting).into_iter().for_each(|task| self.wake(task));
    }

    pub(super) fn deliver(&mut self, Address { task, round, tag }: Address, outcome: Outcome) {
        if let Some(mailbox) = self.mailboxes.get_mut(&task).filter(|it| it.round == round) {
            mailbox.answers.push_back((tag, outcome));
            self.wake(task);
        }
    }

    pub(super) fn run_timers(&mut self, now: Time) {
        while let Some(&(_, task)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.wake(task);
        }
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |(at, _)| *at)
    }

    fn suspend<T>(&mut self, task: TaskId, until: Time) -> Poll<T> {
        self.mailbox(task).timer = Some(until);
        self.timers.insert((until, task));
        Poll::Pending
    }

    pub(super) fn wake(&mut self, task: TaskId) {
        if let Some(until) = self.mailbox(task).timer.take() {
            self.timers.remove(&(until, task));
            self.ready.push_back(task);
        }
    }

    fn mailbox(&mut self, task: TaskId) -> &mut Mailbox {
        self.mailboxes.get_mut(&task).expect("a task has a mailbox until it ends")
    }
}
