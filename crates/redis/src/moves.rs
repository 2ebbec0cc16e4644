//! The commands that write one key according to what another holds.

use tidings_store::Bytes;
use tidings_store::io::{Entry, Lifetime, Operation};
use tidings_store::record::{Edit, Selection, Value};
use tidings_store::transaction::{Action, If};

use super::arguments::keyword;
use super::combining::combined;
use super::drafts::Scope;
use super::errors::{Outcome, SYNTAX, plain};
use super::refusals::Refusal;
use super::replies::Replies;
use super::sets::Combined;
use super::several;
use super::shape::members;
use super::table::{Combination, Move};

pub(super) fn run(
    scope: &mut Scope<'_>,
    how: Move,
    arguments: &[Bytes],
    replies: &mut Replies,
) -> Outcome {
    let (from, to) = (&arguments[0], &arguments[1]);
    let number = match how {
        Move::Rename => return rename(scope, from, to, If::Always).map(|_| replies.ok()),
        Move::RenameNew => rename(scope, from, to, If::Absent),
        Move::Copy => copy(scope, from, to, &arguments[2..]),
        Move::Member => smove(scope, from, to, &arguments[2]),
        Move::StoreSorted(how) => {
            let set = combined(scope, how, &arguments[1..])?;
            replace(scope, &arguments[0], set.members().count(), Value::Sorted(set.clone()))
        }
        Move::SetNew => msetnx(scope, arguments),
        Move::Store(how) => store(scope, how, &arguments[0], &arguments[1..]),
    };
    number.map(|number| replies.integer(number))
}

fn rename(scope: &mut Scope<'_>, from: &Bytes, to: &Bytes, only: If) -> Outcome<i64> {
    let entry = scope.whole(from)?.ok_or(plain("no such key"))?;
    if from == to || place(scope, from, to, entry, only)? == 0 {
        return Ok(0);
    }
    scope.change(from, Operation::Delete)
}

fn copy(scope: &mut Scope<'_>, from: &Bytes, to: &Bytes, options: &[Bytes]) -> Outcome<i64> {
    for option in options {
        if keyword(option, &["replace", "db"]).ok_or(SYNTAX)? == "db" {
            return Err(scope.noted(Refusal::lacking("copy", Some("db"), "use GET and SET")));
        }
    }
    if from == to {
        return Err(plain("source and destination objects are the same"));
    }
    let only = if options.is_empty() { If::Absent } else { If::Always };
    scope.whole(from)?.map_or(Ok(0), |entry| place(scope, from, to, entry, only))
}

fn smove(scope: &mut Scope<'_>, from: &Bytes, to: &Bytes, member: &Bytes) -> Outcome<i64> {
    let Some(source) = scope.select(from, Selection::Names(vec![member.clone()]))? else {
        return Ok(0);
    };
    let is_there = members(Some(&source.value))?.contains(member);
    members(scope.select(to, Selection::Kind)?.as_ref().map(|entry| &entry.value))?;
    if is_there && from != to {
        // Only the insertion can fail, so it comes first.
        scope.change(to, Action::Edit(Edit::Insert(vec![member.clone()])))?;
        scope.change(from, Action::Edit(Edit::Remove(vec![member.clone()])))?;
    }
    Ok(is_there.into())
}

fn msetnx(scope: &mut Scope<'_>, arguments: &[Bytes]) -> Outcome<i64> {
    let steps = several::assignments("msetnx", arguments)?;
    for (key, _) in &steps {
        if scope.select(key, Selection::Kind)?.is_some() {
            return Ok(0);
        }
    }
    steps.into_iter().try_fold(1, |_, (key, action)| scope.change(&key, action))
}

fn store(scope: &mut Scope<'_>, how: Combination, to: &Bytes, keys: &[Bytes]) -> Outcome<i64> {
    let mut combined = Combined::new(how);
    for key in keys {
        combined.add(scope.whole(key)?)?;
    }
    replace(scope, to, combined.members.len(), Value::Set(Vec::from_iter(combined.members)))
}

fn replace(scope: &mut Scope<'_>, to: &Bytes, count: usize, value: Value) -> Outcome<i64> {
    let lifetime = Lifetime::Unlimited;
    let operation = if count == 0 { Operation::Delete } else { Operation::Set { value, lifetime } };
    scope.change(to, operation).map(|_| count as i64)
}

fn place(scope: &mut Scope<'_>, from: &Bytes, to: &Bytes, entry: Entry, only: If) -> Outcome<i64> {
    let lifetime = scope.lifetime_of(from, &entry);
    scope.change(to, Action::Set { value: entry.value, lifetime, only, gets: false })
}
