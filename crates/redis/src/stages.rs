//! The steps in which a transaction over several slots runs, and which of them may be joined.

use std::collections::BTreeMap;

use tidings_server::config::redis::SplitTransactions;
use tidings_store::limits::TRANSACTION_BYTES_MAX;
use tidings_store::transaction::{Action, If, IfDeadline};

use super::backlog::Backlog;
use super::errors::{Outcome, over_limit};
use super::identity::AuditedWrite;
use super::jobs::{Job, Part};
use super::window::WIDTH;

/// Consecutive stages with the same commands still run one after another if they have so many in all.
pub(super) const SEQUENTIAL_MAX: usize = 32;
/// The width of a stage whose results can be large.
const READS_AT_ONCE: usize = 16;

/// Jobs whose slots may run at once. A stage has one command, consecutive commands on one slot, or
/// the stages that [`join`] has put together.
#[derive(Default)]
pub(super) struct Stage {
    pub(super) jobs: BTreeMap<Option<u16>, Backlog>,
    /// The names of its commands, in their order. Each is listed once, or a key that comes twice in
    /// a row would end a run.
    commands: Vec<&'static str>,
    uses: usize,
}

/// Stages are joined only when all are known, or a command could be parted from the next one on
/// its slot.
pub(super) fn join(stages: Vec<Stage>, splitting: SplitTransactions) -> Vec<Stage> {
    let stages = join_sets(stages);
    if splitting != SplitTransactions::Parallel {
        return stages;
    }

    let mut joined = Vec::new();
    let mut stages = stages.into_iter().peekable();
    while let Some(first) = stages.next() {
        let mut run = vec![first];
        while let Some(next) = stages.next_if(|next| next.may_run_beside(&run[run.len() - 1])) {
            run.push(next);
        }
        joined.extend(join_run(run));
    }
    joined
}

fn join_sets(stages: Vec<Stage>) -> Vec<Stage> {
    let mut joined: Vec<Stage> = Vec::new();
    let mut follows_sets = false;
    for stage in stages {
        let only_sets = stage.only_sets();
        match joined.last_mut() {
            Some(last) if follows_sets && only_sets && last.has_room_for(&stage) => {
                last.append(stage);
            }
            _ => joined.push(stage),
        }
        follows_sets = only_sets;
    }
    joined
}

/// All these stages may run beside each other.
fn join_run(mut run: Vec<Stage>) -> Vec<Stage> {
    let uses: usize = run.iter().map(|stage| stage.uses).sum();
    if uses <= SEQUENTIAL_MAX {
        return run;
    }

    // The last may release a lock that covers the others.
    let last = run.pop();
    let others = run.into_iter().reduce(Stage::beside);
    others.into_iter().chain(last).collect()
}

impl Stage {
    pub(super) fn of(command: &'static str) -> Stage {
        Stage { jobs: BTreeMap::new(), commands: vec![command], uses: 1 }
    }

    pub(super) fn job(&mut self, slot: Option<u16>) -> &mut (Job, Vec<AuditedWrite>) {
        self.jobs.entry(slot).or_default().last()
    }

    /// The commands of both become atomic in each slot.
    pub(super) fn append(&mut self, later: Stage) {
        for command in later.commands {
            if !self.commands.contains(&command) {
                self.commands.push(command);
            }
        }
        self.uses += later.uses;

        for (slot, mut backlog) in later.jobs {
            let (job, audited) = self.job(slot);
            while let Some((added, writes)) = backlog.pop() {
                job.append(added);
                audited.extend(writes);
            }
        }
    }

    pub(super) fn all_jobs(&self) -> impl Iterator<Item = &Job> {
        self.jobs.values().flat_map(Backlog::jobs)
    }

    /// The store would refuse such a job only after earlier stages have written.
    pub(super) fn check_size(&self) -> Outcome {
        match self.all_jobs().map(|job| job.step_bytes).max() {
            Some(bytes) if bytes > TRANSACTION_BYTES_MAX => Err(over_limit(format!(
                "a transaction of {bytes} bytes: expected at most {TRANSACTION_BYTES_MAX}"
            ))),
            _ => Ok(()),
        }
    }

    /// How many of its slots run at once.
    pub(super) fn width(&self) -> usize {
        if self.has_only(has_short_result) { WIDTH } else { READS_AT_ONCE }
    }

    /// The jobs stay apart, because one job for all could exceed the store's limits.
    fn beside(mut self, later: Stage) -> Stage {
        for (slot, mut backlog) in later.jobs {
            while let Some(job) = backlog.pop() {
                self.jobs.entry(slot).or_default().push(job);
            }
        }
        self
    }

    fn may_run_beside(&self, other: &Stage) -> bool {
        self.commands == other.commands
            && self.has_only(may_overtake)
            && other.has_only(may_overtake)
    }

    fn only_sets(&self) -> bool {
        self.has_only(|action| matches!(action, Action::Set { only: If::Always, gets: false, .. }))
    }

    /// False if it has a script or a move.
    fn has_only(&self, fits: impl Fn(&Action) -> bool) -> bool {
        let mut parts = self.all_jobs().flat_map(|job| &job.parts);
        parts.all(|part| matches!(part, Part::Step(_, action) if fits(action)))
    }

    fn has_room_for(&self, other: &Stage) -> bool {
        other.jobs.iter().all(|(slot, added)| {
            let jobs = self.jobs.get(slot).into_iter().chain([added]).flat_map(Backlog::jobs);
            jobs.map(|job| job.step_bytes).sum::<usize>() <= TRANSACTION_BYTES_MAX
        })
    }
}

/// A conditional write may take a lock, so it keeps its place. `EXPIRE … NX` only adds a missing TTL.
fn may_overtake(action: &Action) -> bool {
    match action {
        Action::Set { only, .. } | Action::Delete { only, .. } => *only == If::Always,
        Action::Expire { only, .. } => matches!(only[..], [] | [IfDeadline::Absent]),
        Action::Score(scoring) => scoring.only.is_empty(),
        Action::SetNewField { .. } => false,
        _ => true,
    }
}

fn has_short_result(action: &Action) -> bool {
    match action {
        Action::Set { gets, .. } | Action::Delete { gets, .. } | Action::Expire { gets, .. } => {
            !gets
        }
        Action::Get | Action::Select(_) | Action::Pick(_) | Action::Pop { .. } => false,
        _ => true,
    }
}
