//! Replaces a log that has lost its quorum for good by a successor: empty, or with the content of a
//! backup.

use std::sync::Arc;
use std::time::Duration;

use super::answering::blocked;
use super::founding::is_in_use;
use super::member::Member;
use super::messages::{Answer, Copy, Hello, Refusal, Reply, Request, Task};
use super::prefixes::{is_open, outermost};
use super::remedy::{TAKE_BACK, without_copy};
use super::survey::{Absent, explain};
use super::times::COPY_BEATS;
use super::voters::checked_names;
use super::{Shared, backup};
use crate::Error;
use crate::cluster::Health;
use crate::limits::LOCK_DELAY_MAX;
use crate::model::{
    Behavior, Command, Directory, Entry, Founding, LogId, Loss, Recovered, SessionSpec,
};
use crate::state::State;

impl Shared {
    /// The backup of the voter whose last entry has the highest term and position. By Raft's rule for
    /// elections, no other survivor has a committed entry that it lacks.
    pub(super) async fn salvage(&self) -> Result<(String, Vec<u8>), Error> {
        let directory = self.directory()?;
        check_recovered(&directory)?;
        let (log, mut best) = (directory.founding.log, None);
        let hellos = self.greet_voters(Duration::MAX).await?;
        // Clients have seen the keys of the leader.
        let mut copies = hellos.iter().filter_map(|(_, hello)| hello.as_ref()?.copy.as_ref());
        let leader = copies.find(|copy| copy.leads && copy.founding.log == log);
        let served = leader.map_or(Vec::new(), |leader| leader.digests().to_vec());
        let none = without_copy(&hellos);
        for (name, hello) in hellos {
            let Some(Hello { voter: Some(Ok(voter)), copy: Some(copy), .. }) = hello.as_deref()
            else {
                continue;
            };
            if copy.founding.log != log || copy.last == 0 || copy.contradicts(&served) {
                continue;
            }
            let request = Request::Salvage { log, voter: *voter };
            match explain(&name, self.ask(&name, request, self.beats(COPY_BEATS)).await)? {
                Answer::Salvaged { last, backup } => {
                    if best.as_ref().is_none_or(|(best, _)| last > *best) {
                        best = Some((last, (name, backup.0)));
                    }
                }
                other => return Err(other.unexpected()),
            }
        }
        best.map(|(_, salvaged)| salvaged).ok_or_else(|| blocked(none))
    }

    pub(super) async fn recover(
        self: &Arc<Self>,
        names: &[String],
        file: Option<Vec<u8>>,
        force: bool,
    ) -> Result<Recovered, Error> {
        let names = checked_names(names)?;
        let backup = self.tasks.compute(move || file.as_deref().map(backup::decode)).await?;
        let backup = backup.transpose()?;
        self.voters_named(&names).await?;
        let hellos = self.greet_all(Absent::Skip).await?;
        let directories = || hellos.iter().filter_map(|(_, hello)| hello.directory.as_ref());
        self.hear_all(directories());
        let (origin, state) = match backup {
            Some(backup) => backup,
            None => (self.lost_log(&hellos, force)?, State::new(0)),
        };
        // A successor without an open prefix is what an interrupted recovery leaves.
        if !force && self.latest_directory().await.is_ok_and(|latest| is_in_use(&latest)) {
            let reason = "the Raft log has a quorum, so it needs no recovery: replace voters with \
                          `tidings consensus voters set`, or pass --force to go back to this backup";
            return Err(Error::Conflict { reason: reason.to_owned() });
        }
        let known = directories().flat_map(|directory| &directory.prefixes);
        let open = known.chain(state.prefixes()).filter(|prefix| prefix.open);
        let inherited = directories().flat_map(|directory| &directory.founding.inherited);
        let prefixes = outermost(open.map(|prefix| &prefix.bytes).chain(inherited).cloned());

        let copies = hellos.iter().filter_map(|(_, hello)| Some(&hello.copy.as_ref()?.founding));
        let mut old: Vec<&Founding> = directories().map(|it| &it.founding).chain(copies).collect();
        old.push(&origin);
        old.sort_by_key(|founding| founding.base);
        let base = old.iter().map(|founding| founding.base).fold(state.index(), u64::max);
        let base = self.cluster.wall_us().max(base.saturating_add(BASE_STEP));
        let (predecessors, inherited) = (lineage(&old), prefixes.clone());
        self.discard_copies(&names, &predecessors).await?;
        let (log, voters) = (LogId(self.random_id()?), self.voters_named(&names).await?);
        self.found(Founding { log, base, voters, predecessors, inherited }, Absent::Skip).await?;

        let closed = self.close_prefixes(&prefixes).await?;
        self.ask_all(&Request::Learn(closed), Absent::Skip).await?;
        let released = |entry: Arc<Entry>| match entry.holder {
            Some(_) => Arc::new(Entry { holder: None, modify_index: 0, ..Entry::clone(&entry) }),
            None => entry,
        };
        let kept = state.all_entries().into_iter().filter(|entry| survives(&state, entry));
        self.import(&kept.map(released).collect::<Vec<_>>()).await?;
        let locks_withheld = time_to_withhold(&state);
        self.open_prefixes(&prefixes, Some(locks_withheld)).await?;
        Ok(Recovered {
            status: self.status(Duration::MAX).await?,
            kept_until: state.index(),
            sessions_ended: state.sessions().len() as u64,
            locks_withheld,
        })
    }

    pub(super) async fn allow_locks(self: &Arc<Self>) -> Result<(), Error> {
        check_recovered(&self.latest_directory().await?)?;
        self.ask_leader(|| Task::AllowLocks).await.map(drop)
    }

    /// While the old log has a quorum, its leader takes back each voter that has discarded its copy.
    /// If it wins every round, the founding is refused.
    async fn discard_copies(&self, names: &[String], logs: &[LogId]) -> Result<(), Error> {
        for _ in 0..DISCARD_ROUNDS {
            let mut has_found = false;
            for name in names {
                let hello = self.ask_member(name, Request::Hello).await?.into_hello()?;
                if hello.copy.as_ref().is_some_and(|copy| logs.contains(&copy.founding.log)) {
                    self.discard_copy(name, &hello, true).await?;
                    has_found = true;
                }
            }
            if !has_found {
                break;
            }
        }
        Ok(())
    }

    /// The founding of the present log, unless an empty successor would discard a copy of it.
    fn lost_log(&self, hellos: &[(String, Arc<Hello>)], force: bool) -> Result<Founding, Error> {
        let directory = self.directory()?;
        let refuse = |reason| Err(Error::Conflict { reason });
        // What an interrupted recovery has left is worth nothing before it has keys.
        let is_unfinished = check_recovered(&directory).is_err();
        let is_worthless = |copy: &Copy| {
            copy.last == 0
                || is_unfinished && copy.founding.log == directory.founding.log && copy.keys == 0
        };
        for (name, hello) in hellos {
            if !hello.copy.as_ref().is_none_or(is_worthless) {
                return refuse(format!(
                    "the voter {name:?} has a copy of the Raft log, so nothing was changed: \
                     recover without --empty"
                ));
            }
            if !force && hello.copy.is_none() && hello.loss.0 == Some(Loss::Copied) {
                return refuse(format!(
                    "the voter {name:?} has set copied files aside, so nothing was changed: \
                     {TAKE_BACK}. To give the files up, pass --force with --empty"
                ));
            }
        }
        let may_have_copy = |name: &&String| {
            let has_looked = |hello: &Hello| matches!(hello.voter, Some(Ok(_)));
            !hellos.iter().any(|(other, hello)| other == *name && has_looked(hello))
                && self.cluster.member(name).is_none_or(|member| member.health != Health::Left)
        };
        match directory.voters.iter().map(|voter| &voter.name).find(may_have_copy) {
            Some(name) if !force => refuse(format!(
                "the voter {name:?} may have a copy of the Raft log, so nothing was changed: start \
                 it with its files, or pass --force if they are lost"
            )),
            _ => Ok(directory.founding.clone()),
        }
    }
}

impl Member {
    /// Does now what the timers would do at the end of the wait.
    pub(super) async fn allow_locks(&self) -> Reply {
        let term = self.confirm().await?;
        for began in self.state(|state| Vec::from_iter(state.withholdings())) {
            self.propose(Arc::new(Command::EndDelay { began, term })).await?;
        }
        // The commands have no effect in a later term. The node then asks again.
        match self.state(State::withholds_locks) {
            true => Err(Refusal::NotLeader),
            false => Ok(Answer::Done),
        }
    }
}

/// Until a recovery has opened all prefixes, they may lack keys and do not withhold locks. So nothing
/// else may open them.
pub(super) fn check_recovered(directory: &Directory) -> Result<(), Error> {
    if directory.founding.inherited.iter().all(|prefix| is_open(directory, prefix)) {
        return Ok(());
    }
    let reason = "a recovery is unfinished: if it is not running any more, repeat it with \
                  `tidings consensus recover --from FILE`, or with --empty if it had that";
    Err(blocked(reason.to_owned()))
}

/// All logs that any member still follows, so that each of them accepts the successor.
fn lineage(foundings: &[&Founding]) -> Vec<LogId> {
    let mut logs = Vec::new();
    for log in foundings.iter().flat_map(|it| it.predecessors.iter().chain([&it.log])) {
        if !logs.contains(log) {
            logs.push(*log);
        }
    }
    logs
}

/// A recovery ends all sessions, and some sessions take their keys with them.
fn survives(state: &State, entry: &Entry) -> bool {
    let session = entry.holder.and_then(|holder| state.session(holder.session));
    session.is_none_or(|session| session.spec.behavior == Behavior::Release)
}

/// Holders in the old log may go on until their sessions would have ended there.
fn time_to_withhold(state: &State) -> Duration {
    let lasts = |spec: &SessionSpec| 2 * spec.ttl.unwrap_or_default() + spec.lock_delay;
    state.sessions().map(|session| lasts(&session.spec)).fold(LOCK_DELAY_MAX, Duration::max)
}

/// If the clock is behind, the new base still leaves room for so many entries after the backup.
const BASE_STEP: u64 = 1_000_000;
const DISCARD_ROUNDS: usize = 3;
