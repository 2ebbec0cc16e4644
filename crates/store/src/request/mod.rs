//! The requests of clients. Any node coordinates them; edits and ordered commands need an owner.

mod bundles;
mod delegating;
mod edit;
mod expiry;
mod glance;
mod names;
mod ordered;
mod pieces;
mod plain;
mod quorum;
mod rounds;
mod scan;
mod selecting;
mod sending;
mod turns;

use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

pub(crate) use self::bundles::Bundles;
pub(crate) use self::delegating::{delegate, serve_delegated};
pub(crate) use self::edit::serve_edit;
pub(crate) use self::expiry::majority_time;
pub(crate) use self::glance::glance;
pub(crate) use self::names::names;
pub(crate) use self::ordered::{barrier, refusal_of, tidy, transact};
pub(crate) use self::pieces::open;
pub(crate) use self::scan::scan;
use crate::config::Fault;
use crate::io::{Done, Error, Level, Lifetime, Operation, Refusal, Silent};
use crate::key::Key;
use crate::limits::{KEY_BYTES_MAX, LIFETIME_MS_MAX, STRING_BYTES_MAX, VALUE_BYTES_MAX};
use crate::node::{Scope, Served, Task};
use crate::record::{Selection, Value};
use crate::ring::{Member, Ring};
use crate::slot::Partition;

struct Request<'a> {
    task: &'a Task,
    scope: Scope,
    level: Level,
    deadline: Time,
    /// Whether an owner may have the write.
    has_written: bool,
    /// See `Order`.
    is_divisible: bool,
}

/// Why an attempt has ended.
enum Stop {
    /// Tombstones were removed meanwhile, so what the attempt has read or stamped is void.
    Fenced,
    Silent(Vec<Silent>),
    Failed(Error),
}

pub(crate) async fn run(
    task: &Task,
    key: Key,
    operation: Operation,
    level: Level,
    began: Time,
) -> Result<Done, Error> {
    check(&key.bytes, &operation, task.node().now.wall_ms)?;
    let mut request = Request::new(task, Partition::of(&key.bytes), level)?;
    request.deadline = began + task.node().config.timeout;
    if let Some(result) = request.try_ordered(&key, &operation, None).await {
        return result;
    }
    request.unordered(&key.name(request.ring().id), &operation).await
}

impl<'a> Request<'a> {
    fn new(task: &'a Task, partition: Partition, level: Level) -> Result<Request<'a>, Error> {
        let node = task.node();
        let copies = node.ring.as_ref().ok_or(Error::NoRing)?.read_layout().copies();
        for (name, asked) in [("r", level.read), ("w", level.write)] {
            if let Some(asked) = asked.filter(|asked| !(1..=copies).contains(asked)) {
                let expected = format!("expected 1 to {copies}, the number of copies");
                return Err(Error::Invalid(format!("{name} = {asked}: {expected}")));
            }
        }
        let deadline = node.now.mono + node.config.timeout;
        Ok(Request {
            task,
            scope: node.scope(partition),
            level,
            deadline,
            has_written: false,
            is_divisible: false,
        })
    }

    async fn unordered(&mut self, name: &Bytes, operation: &Operation) -> Result<Done, Error> {
        if let Operation::Set { value: Value::Sorted(_), .. } = operation {
            return Err(Error::WeakLevel);
        }
        if operation.writes() {
            self.require_live_owners()?;
        }
        match operation {
            Operation::Get => self.select(name, &Selection::Kind).await,
            Operation::Select(selection) => self.select(name, selection).await,
            Operation::Edit(_) => self.edit(name, operation).await,
            _ => Ok(self.in_turn(name, operation, false).await?.done),
        }
    }

    /// A write that cannot reach its quorum would stay on some disk, and undo later ordered ones.
    fn require_live_owners(&self) -> Result<(), Error> {
        let node = self.task.node();
        if self.level.is_sloppy || node.config.has(Fault::WritesInVain) {
            return Ok(());
        }

        for layout in node.ring.iter().flat_map(|ring| ring.write_layouts()) {
            let needed = self.level.write.unwrap_or(layout.majority());
            let failed = || node.failed_owners(layout, self.scope.partition);
            if failed().count() > layout.copies().saturating_sub(needed) {
                return Err(Error::NoQuorum(failed().map(silence_of).collect()));
            }
        }
        Ok(())
    }

    /// Whether its reads may be stale.
    fn reads_weakly(&self) -> bool {
        let is_minority = |asked| asked < self.ring().read_layout().majority();
        self.level.is_sloppy || self.level.read.is_some_and(is_minority)
    }

    /// Any operation but an edit.
    async fn perform(&mut self, key: &Bytes, operation: &Operation) -> Result<Served, Error> {
        // What the first attempt has found: a later one may read what that has written.
        let mut found = None;
        loop {
            let attempt = match operation {
                Operation::Set { value, lifetime } => {
                    self.set(key, value, *lifetime).await.map(Served::from)
                }
                Operation::Delete => self
                    .expire(key, Lifetime::Until { wall_ms: 0 }, &mut found)
                    .await
                    .map(Served::from),
                Operation::Expire(lifetime) => {
                    self.expire(key, *lifetime, &mut found).await.map(Served::from)
                }
                _ => self.get(key).await,
            };
            if let Some(done) = self.conclude(attempt)? {
                return Ok(done);
            }
        }
    }

    fn ring(&self) -> Arc<Ring> {
        self.task.node().ring.clone().expect("a request begins only with a ring")
    }

    /// `None` if the request needs another attempt.
    fn conclude<T>(&mut self, attempt: Result<T, Stop>) -> Result<Option<T>, Error> {
        match attempt {
            Ok(done) => Ok(Some(done)),
            Err(Stop::Fenced) => {
                self.scope = self.task.node().scope(self.scope.partition);
                Ok(None)
            }
            Err(Stop::Silent(silent)) if self.has_written => Err(Error::Unknown(silent)),
            Err(Stop::Silent(silent)) => Err(Error::NoQuorum(silent)),
            Err(Stop::Failed(error)) => Err(error),
        }
    }
}

fn silence_of(member: &Member) -> Silent {
    Silent { name: member.name.clone(), why: Refusal::Silent }
}

fn check(key: &[u8], operation: &Operation, wall_ms: u64) -> Result<(), Error> {
    let (bytes, lifetime) = match operation {
        Operation::Get | Operation::Select(_) | Operation::Delete => (0, Lifetime::Unlimited),
        Operation::Set { value, lifetime } => (value.bytes(), *lifetime),
        Operation::Expire(lifetime) => (0, *lifetime),
        Operation::Edit(edit) => (edit.bytes(), Lifetime::Unlimited),
    };
    let value = if let Operation::Set { value, .. } = operation { Some(value) } else { None };
    let most = if let Some(Value::Bytes(_)) = value { STRING_BYTES_MAX } else { VALUE_BYTES_MAX };
    check_sizes(key, (bytes, most), value, lifetime, wall_ms)
}

fn check_sizes(
    key: &[u8],
    (bytes, most): (usize, usize),
    value: Option<&Value>,
    lifetime: Lifetime,
    wall_ms: u64,
) -> Result<(), Error> {
    let ms = match lifetime {
        Lifetime::For { ms } => ms,
        Lifetime::Until { wall_ms: deadline_ms } => deadline_ms.saturating_sub(wall_ms),
        Lifetime::Unlimited | Lifetime::Unchanged => 0,
    };
    let is_empty = |value: &Value| value.bytes() == 0 && !matches!(value, Value::Bytes(_));
    let text = if key.len() > KEY_BYTES_MAX {
        format!("a key of {} bytes: expected at most {KEY_BYTES_MAX}", key.len())
    } else if bytes > most {
        format!("a value of {bytes} bytes: expected at most {most}")
    } else if ms > LIFETIME_MS_MAX {
        format!("a TTL of {ms} ms: expected at most 1,000 years")
    } else if value.is_some_and(is_empty) {
        "an empty set or hash: expected at least one element".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::Invalid(text))
}
