//! Takes a change of the ring from step to step. Any member may propose the next one.

use std::sync::Arc;
use std::time::Duration;

use super::survey::survey;
use super::{INTERVAL, is_down, ready};
use crate::io::{Output, Refusal, Report, Survey};
use crate::node::{Node, Task};
use crate::ring::{Change, Member, Step};
use crate::slot::Partition;

pub(crate) async fn run(task: Task) {
    loop {
        let ring = ready(&task).await;
        let pause = {
            let node = task.node();
            let first = ring.members().find(|member| !is_down(&node, member));
            match ring.change {
                Some(_) if first.is_some_and(|first| first.id == node.id) => INTERVAL / 5,
                // The others only make sure that the change goes on if the first cannot.
                Some(_) if node.is_member() => 5 * INTERVAL,
                _ => Duration::MAX,
            }
        };
        let due = task.now() + pause;
        task.rest(pause).await;
        if task.now() >= due
            && let Ok(survey) = survey(&task, due + 2 * INTERVAL).await
        {
            let mut node = task.node();
            if is_step_done(&node, &survey) {
                node.outputs.push(Output::Propose(Arc::new(survey.ring.advanced())));
            }
        }
    }
}

fn is_step_done(node: &Node, Survey { ring, members }: &Survey) -> bool {
    let Some(Change { previous, step, abandoned }) = &ring.change else { return false };
    let outcome =
        |of: &Member| &members.iter().find(|(it, _)| it.id == of.id).expect("all are asked").1;
    let reports = |of: &Member, test: fn(&Report) -> bool| {
        outcome(of).as_ref().is_ok_and(|report| report.epoch == ring.epoch && test(report))
    };
    let moved = || Partition::all().filter(|&partition| ring.moves(partition));
    match step {
        Step::Copying => ring.layout.members().iter().all(|member| {
            // What an operator has given up counts only during this change, so repairs end first.
            let repairs = !abandoned.is_empty() && outcome(member).is_ok();
            let is_needed = repairs
                || ring.has_abandoned(member.id)
                || moved().any(|it| ring.layout.owns(member.id, it));
            !is_needed || reports(member, |report| report.is_loaded && report.to_copy == 0)
        }),
        // No read of the previous layout may find a majority that still serves it.
        Step::Switching => moved().all(|partition| {
            let refuses =
                |owner: &&Member| reports(owner, |_| true) || ring.has_abandoned(owner.id);
            previous.owners(partition).filter(refuses).count() >= previous.cover()
        }),
        // A member that is down hands its records over when it returns.
        Step::Releasing => ring.leaving().all(|member| {
            reports(member, |report| report.is_loaded && report.strays == 0)
                || matches!(outcome(member), Err(Refusal::Stranger | Refusal::Disk))
                || node.peers.health(&member.name).has_failed
                || ring.has_abandoned(member.id)
        }),
    }
}
