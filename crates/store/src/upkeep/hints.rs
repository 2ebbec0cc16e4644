//! Sends owners the current records of the keys whose writes they have missed.

use tidings_proto::wire::record::Bytes;

use super::{BREATH, INTERVAL, is_down};
use crate::message::{Answer, Question};
use crate::node::{Ask, Node, Scope, Task};
use crate::ring::{Member, Ring};
use crate::slot::Partition;

/// Keys at a time. Their values may be large, so these are few.
const BATCH: usize = 32;

pub(crate) async fn run(task: Task) {
    loop {
        task.rest(INTERVAL).await;
        let owners = task.node().hints.owners();
        for id in owners {
            let ring = task.node().ring.clone().expect("hints come from calls, which need a ring");
            let Some(to) = ring.members().find(|member| member.id == id) else {
                task.node().hints.forget(id);
                continue;
            };
            while !is_down(&task.node(), to) && send_batch(&task, &ring, to).await {
                task.pause(BREATH).await;
            }
            if task.node().hints.has_overflowed(id) && !is_down(&task.node(), to) {
                let ask = Ask { to, epoch: ring.epoch, scope: None, question: Question::Compare };
                if task.ask(ask).await.is_ok() {
                    task.node().hints.clear_overflow(id);
                }
            }
        }
    }
}

/// Returns whether to go on. A write that fails leaves its hint again.
async fn send_batch(task: &Task, ring: &Ring, to: &Member) -> bool {
    let (mut reads, mut keys) = (Vec::new(), Vec::<(Bytes, Scope)>::new());
    let taken = task.node().hints.take(to.id, BATCH);
    let mut goes_on = !taken.is_empty();
    for key in taken {
        let (node, partition) = (task.node(), Partition::of(&key));
        if let Some(from) =
            holder(&node, ring, partition, to).filter(|_| ring.owns(to.id, partition))
        {
            let (scope, question) = (node.scope(partition), Question::read_of(&key));
            reads.push(Ask { to: from, epoch: ring.epoch, scope: Some(scope), question });
            keys.push((key, scope));
        }
    }
    let mut writes = Vec::new();
    for ((key, scope), outcome) in keys.into_iter().zip(task.transfer_all(reads).await) {
        match outcome {
            Ok(Answer::Record { record: Some(record), .. }) => {
                let (is_repair, intent) = (true, Default::default());
                let question = Question::Write { key, record, is_repair, intent };
                writes.push(Ask { to, epoch: ring.epoch, scope: Some(scope), question });
            }
            Ok(_) => {}
            Err(_) => {
                task.node().hints.note(to.id, key);
                goes_on = false;
            }
        }
    }
    let outcomes = task.transfer_all(writes).await;
    let sent = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    task.node().stats.hints_sent += sent as u64;
    goes_on && sent == outcomes.len()
}

/// The owner from which to take the record: this node if it can.
fn holder<'a>(
    node: &Node,
    ring: &'a Ring,
    partition: Partition,
    to: &Member,
) -> Option<&'a Member> {
    let others = ring.owners(partition).filter(|owner| owner.id != to.id);
    others.min_by_key(|owner| (is_down(node, owner), owner.id != node.id))
}
