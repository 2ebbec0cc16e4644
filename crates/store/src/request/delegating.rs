//! Requests that a member of the ring checks and coordinates for a node that may not replicate.
//!
//! That node gets only the result. If it coordinated, a reader would need the right to write, for
//! the repairs that its reads make.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::base::searched::{ACL_NOT_FOUND, DENIED};

use super::ordered::{partition_of, transact};
use super::{Request, check, names, scan, silence_of};
use crate::access::{Grant, Login};
use crate::io::{Delegated, Error, Operation, Refusal, Reply, Work};
use crate::key::Key;
use crate::message::{Answer, Outcome, Question};
use crate::node::{Ask, Node, Task};
use crate::record::Edit;
use crate::ring::{Member, Ring};
use crate::slot::{Partition, Position};
use crate::transaction::{Action, Transaction};

pub(crate) async fn delegate(
    task: &Task,
    request: Arc<Delegated>,
    deadline: Time,
) -> Result<Reply, Error> {
    let (partition, level, writes) = match &request.work {
        Work::Transact(it) => (partition_of(it, task.node().now.wall_ms)?, it.level, it.writes()),
        Work::Key { key, operation, level } => {
            check(&key.bytes, operation, task.node().now.wall_ms)?;
            (Partition::of(&key.bytes), *level, operation.writes())
        }
        Work::Scan { from, limit, level, .. } if *from >= Position::END => {
            return scan(task, *from, *limit, *level, None).await.map(Reply::Page);
        }
        Work::Scan { from, level, .. } => (from.partition(), *level, false),
    };
    let mut own = Request::new(task, partition, level)?;
    own.deadline = deadline;
    // A leader checks the login itself, so this node can send an ordered command again.
    match &request.work {
        Work::Transact(_) if own.exceeds_majority() => own.require_strict()?,
        Work::Transact(it) => {
            return own.transact(Arc::clone(it), Some(&request.login)).await.map(Reply::Transacted);
        }
        Work::Key { key, operation, .. } if !own.exceeds_majority() => {
            if let Some(result) = own.try_ordered(key, operation, Some(&request.login)).await {
                return result.map(Reply::Done);
            }
        }
        _ => {}
    }
    ask_members(&own, request, writes).await
}

/// A read asks one more member whenever an answer is late. A write does so only after a refusal.
async fn ask_members(
    own: &Request<'_>,
    request: Arc<Delegated>,
    writes: bool,
) -> Result<Reply, Error> {
    let (task, partition, work) = (own.task, own.scope.partition, &request.work);
    let (ring, patience) = (own.ring(), task.node().config.patience);
    let members = coordinators(task, &ring, partition);
    let (mut refusals, mut denial, mut open) = (Vec::new(), None, 0);
    let mut has_waited = false;
    while task.now() < own.deadline && (open > 0 || refusals.len() < members.len()) {
        if let Some(&to) = members.get(refusals.len()) {
            let place = refusals.len();
            refusals.push(silence_of(to));
            if writes && !own.learn_clock(&ring, to).await {
                continue;
            }

            let question = Question::Delegated(Arc::clone(&request));
            let ask = Ask { to, epoch: ring.epoch, scope: None, question };
            task.call_by(place, ask, writes.then_some(own.deadline));
            open += 1;
        }
        let until = if writes { own.deadline } else { own.deadline.min(task.now() + patience) };
        match task.next(until).await {
            Some((_, Ok(Answer::Ran(done)))) if matches!(work, Work::Key { .. }) => {
                return Ok(Reply::Done(done));
            }
            Some((_, Ok(Answer::Listed(page)))) if matches!(work, Work::Scan { .. }) => {
                return Ok(Reply::Page(page));
            }
            Some((_, Ok(Answer::Transacted(done)))) if matches!(work, Work::Transact(it) if done.verdict.fits(it)) =>
            {
                return Ok(Reply::Transacted(done));
            }
            Some((_, Ok(Answer::Failed(error)))) => return Err(error),
            Some((at, Ok(Answer::UnknownLogin))) => denial = Some(unknown(&members[at].name)),
            Some((at, Err(why))) if why != Refusal::Silent => refusals[at].why = why,
            _ if writes => return Err(Error::Unknown(refusals.pop().into_iter().collect())),
            Some(_) => {}
            None => {
                task.node().peers.note_slow(&members[refusals.len() - 1].name);
                continue;
            }
        }
        open -= 1;
        // A new token may not have reached any of them yet.
        if denial.is_some() && !has_waited && open == 0 && refusals.len() == members.len() {
            task.pause(patience.min(own.deadline.since(task.now()))).await;
            (refusals, has_waited) = (Vec::new(), true);
        }
    }
    if members.is_empty() {
        refusals.extend(ring.read_layout().owners(partition).map(silence_of));
    }
    Err(denial.unwrap_or(Error::NoQuorum(refusals)))
}

/// A member without the role `store` counts as failed, so it gets no secret.
fn coordinators<'a>(task: &Task, ring: &'a Ring, partition: Partition) -> Vec<&'a Member> {
    let (node, layout) = (task.node(), ring.read_layout());
    let others = layout.members().iter().filter(|it| !layout.owns(it.id, partition));
    let all = layout.owners(partition).chain(others);
    let mut live: Vec<_> = all.filter(|it| !node.peers.health(&it.name).has_failed).collect();
    live.sort_by_key(|it| node.peers.health(&it.name).is_slow);
    live.truncate(layout.copies() + 1);
    live
}

/// A member that requires no logins serves the request as it would serve its single calls.
pub(crate) async fn serve_delegated(task: &Task, request: &Delegated, deadline: Time) -> Outcome {
    let grant = match authorize(&task.node(), &request.login, |it| allows(it, &request.work)) {
        Ok(grant) => grant,
        Err(outcome) => return *outcome,
    };
    let shows = |key: &Key| {
        grant.as_deref().is_none_or(|it| it.may_enter(key.database) && it.may_read(&key.bytes))
    };
    match perform(task, &request.work, deadline, shows).await {
        Err(Error::NoRing) => Err(Refusal::Epoch),
        result => Ok(result.unwrap_or_else(Answer::Failed)),
    }
}

/// The rights of a login, unless this node requires none. It fails with the answer for the caller.
pub(super) fn authorize(
    node: &Node,
    login: &Login,
    allows: impl Fn(&dyn Grant) -> bool,
) -> Result<Option<Arc<dyn Grant>>, Box<Outcome>> {
    let Some(resolvers) = &node.config.resolvers else { return Ok(None) };
    let grant = resolvers.of(login).ok_or(Err(Refusal::Unready))?(login);
    let grant = grant.ok_or(Ok(Answer::UnknownLogin))?;
    if !allows(&*grant) {
        let name = node.peers.name();
        let text = format!("{DENIED}: on {name:?}, this token or user lacks the right");
        return Err(Box::new(Ok(Answer::Failed(Error::Denied(text)))));
    }
    Ok(Some(grant))
}

pub(super) fn allows_transaction(grant: &dyn Grant, transaction: &Transaction) -> bool {
    let may_run = |(key, action): &(Key, Action)| {
        (!action.reads() || grant.may_read(&key.bytes))
            && (!action.writes() || grant.may_write(&key.bytes))
    };
    let may_reserve = || transaction.keys().any(|key| grant.may_write(&key.bytes));

    transaction.keys().all(|key| grant.may_enter(key.database))
        && (transaction.reservation.0.is_none() || may_reserve())
        && transaction.guards.iter().all(|(key, _)| grant.may_read(&key.bytes))
        && transaction.steps.iter().all(may_run)
}

fn allows(grant: &dyn Grant, work: &Work) -> bool {
    match work {
        Work::Scan { .. } => grant.may_scan(),
        Work::Transact(transaction) => allows_transaction(grant, transaction),
        Work::Key { key, .. } if !grant.may_enter(key.database) => false,
        Work::Key { key: Key { bytes: key, .. }, operation, .. } => match operation {
            Operation::Get | Operation::Select(_) => grant.may_read(key),
            // It yields the count.
            Operation::Edit(Edit::Add(_)) => grant.may_read(key) && grant.may_write(key),
            Operation::Set { .. }
            | Operation::Delete
            | Operation::Expire(_)
            | Operation::Edit(
                Edit::Insert(_) | Edit::Remove(_) | Edit::SetFields(_) | Edit::RemoveFields(_),
            ) => grant.may_write(key),
        },
    }
}

async fn perform(
    task: &Task,
    work: &Work,
    deadline: Time,
    shows: impl Fn(&Key) -> bool,
) -> Result<Answer, Error> {
    match work {
        Work::Transact(it) => {
            transact(task, Arc::clone(it), deadline).await.map(Answer::Transacted)
        }
        Work::Key { key, operation, level } => {
            check(&key.bytes, operation, task.node().now.wall_ms)?;
            let mut request = Request::new(task, Partition::of(&key.bytes), *level)?;
            // The other node should get the reason for a failure before it gives up.
            request.deadline = deadline.min(request.deadline - task.node().config.timeout / 4);
            if let Some(result) = request.try_ordered(key, operation, None).await {
                return result.map(Answer::Ran);
            }
            let mut done = request.unordered(&key.name(request.ring().id), operation).await?;
            done.entry = done.entry.filter(|_| shows(key));
            Ok(Answer::Ran(done))
        }
        Work::Scan { from, limit, level, names: filter } => {
            let mut page = match &filter.0 {
                None => scan(task, *from, *limit, *level, None).await?,
                Some(filter) => names(task, *from, *limit, *level, filter).await?,
            };
            let hidden = page.entries.extract_if(.., |(key, _)| !shows(key)).map(|(key, _)| key);
            let hidden = hidden.chain(page.doubtful.extract_if(.., |key| !shows(key)));
            page.withheld.extend(BTreeSet::from_iter(hidden.map(|key| key.database)));
            Ok(Answer::Listed(page))
        }
    }
}

pub(super) fn unknown(member: &str) -> Error {
    Error::Denied(format!(
        "{ACL_NOT_FOUND}: {member:?} does not know this token or user; one from a file must be in \
         the files of the ring's members too"
    ))
}
