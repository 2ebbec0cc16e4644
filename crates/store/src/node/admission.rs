//! Lets the requests that may take much memory wait for each other, in the order of their arrival.
//!
//! Without this, a few hundred clients with large values exhaust the memory of their coordinator,
//! and that of the replicas.

use std::collections::BTreeSet;

use tidings_proto::Time;
use tidings_proto::base::shares;

use super::{Node, Task, TaskId};
use crate::io::{Command, Operation, Work};
use crate::limits::STRING_BYTES_MAX;

#[derive(Default)]
pub(crate) struct Admission {
    /// These are small, so only their number is limited.
    pub(crate) bundled_reads: usize,
    /// What the running requests have reserved.
    reserved: usize,
    /// The ids of tasks ascend, so the first one has waited longest.
    waiting: BTreeSet<TaskId>,
}

/// Smaller writes never wait, because the limit on the number of requests is enough for them.
const FREE_WRITE_BYTES: usize = 8 << 10;
/// A write is held in its request, its record, its batch and the packets for the owners.
const COPIES_OF_WRITE: usize = 4;

/// The memory that a command reserves while it runs.
pub(crate) fn reservation_of(command: &Command) -> usize {
    let of_write = |bytes| if bytes > FREE_WRITE_BYTES { COPIES_OF_WRITE * bytes } else { 0 };
    let of_operation = |operation: &Operation| match operation {
        // The size of a value is known only once it is in memory.
        Operation::Get | Operation::Select(_) => STRING_BYTES_MAX,
        Operation::Set { value, .. } => of_write(value.bytes()),
        Operation::Edit(edit) => of_write(edit.bytes()),
        Operation::Delete | Operation::Expire(_) => 0,
    };

    match command {
        Command::Key { operation, .. } => of_operation(operation),
        Command::Transact(transaction) => of_write(transaction.bytes()),
        Command::Delegated(delegated) => match &delegated.work {
            Work::Key { operation, .. } => of_operation(operation),
            Work::Transact(transaction) => of_write(transaction.bytes()),
            Work::Scan { .. } => 0,
        },
        _ => 0,
    }
}

impl Admission {
    /// Otherwise the task keeps its place in line. A request that would run alone always fits.
    fn enter(&mut self, task: TaskId, bytes: usize, most: usize) -> bool {
        let is_next = self.waiting.first().is_none_or(|&first| first == task);
        let enters = is_next && (self.reserved == 0 || self.reserved + bytes <= most);
        if enters {
            self.reserved += bytes;
            self.waiting.remove(&task);
        } else {
            self.waiting.insert(task);
        }
        enters
    }
}

impl Task {
    /// Whether so many bytes were reserved by that time. If so, call [`Node::release`] afterwards.
    pub(crate) async fn reserve(&self, bytes: usize, until: Time) -> bool {
        if bytes == 0 {
            return true;
        }

        let most = shares::RUNNING_REQUESTS.bytes();
        loop {
            let has_entered = self.node().admission.enter(self.id(), bytes, most);
            if has_entered || self.now() >= until {
                let mut node = self.node();
                node.admission.waiting.remove(&self.id());
                node.wake_next_request();
                return has_entered;
            }
            self.wait(until).await;
        }
    }
}

impl Node {
    pub(crate) fn release(&mut self, bytes: usize) {
        self.admission.reserved -= bytes;
        self.wake_next_request();
    }

    fn wake_next_request(&mut self) {
        if let Some(&first) = self.admission.waiting.first() {
            self.tasks.wake(first);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_request_is_not_overtaken_and_may_run_alone() {
        let mut admission = Admission::default();
        assert!(admission.enter(1, 4, 10));
        assert!(!admission.enter(2, 11, 10));
        assert!(!admission.enter(3, 4, 10), "it fits, but has come later");

        admission.reserved -= 4;
        assert!(admission.enter(2, 11, 10));
        assert!(!admission.enter(3, 4, 10));

        admission.reserved -= 11;
        assert!(admission.enter(3, 4, 10) && admission.enter(4, 6, 10));
    }
}
