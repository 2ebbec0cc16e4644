//! Compare-and-set with `If-Match` and `If-None-Match`. An `ETag` is the revision of a key.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use tidings::store::Store;
use tidings_store::io::{Command, Done, Error, Level, Operation, Reply};
use tidings_store::key::Key;
use tidings_store::transaction::{Action, If, Revision, Transacted, Transaction, Verdict, Yield};

use super::refusal;
use crate::server::ApiError;

pub(super) enum Condition {
    /// Only asks for the `ETag`.
    Always,
    Absent,
    Present,
    Unchanged(Revision),
}

impl Condition {
    pub(super) fn of(headers: &HeaderMap) -> Result<Option<Condition>, ApiError> {
        let all = |name| Vec::from_iter(headers.get_all(name).iter().map(HeaderValue::as_bytes));
        let condition = match (&all(header::IF_MATCH)[..], &all(header::IF_NONE_MATCH)[..]) {
            ([], []) => return Ok(None),
            ([], [b"*"]) => Some(Condition::Absent),
            ([b"*"], []) => Some(Condition::Present),
            ([[b'"', digits @ .., b'"']], []) => str::from_utf8(digits)
                .ok()
                .and_then(|digits| u128::from_str_radix(digits, 16).ok())
                .map(|number| Condition::Unchanged(Revision(number))),
            _ => None,
        };
        condition.map(Some).ok_or_else(|| ApiError::bad(EXPECTED))
    }

    /// Also returns the new `ETag`, if the key has a value.
    pub(super) async fn run(
        self,
        store: &Store,
        key: Key,
        operation: Operation,
        level: Level,
    ) -> Result<(Done, Option<HeaderValue>), ApiError> {
        let (mut action, mut guards) = (Action::from(operation), Vec::new());
        match (&self, &mut action) {
            (Condition::Always, _) | (Condition::Present, Action::Delete { .. }) => {}
            (Condition::Unchanged(revision), _) => guards.push((key.clone(), *revision)),
            (Condition::Absent, Action::Set { only, .. }) => *only = If::Absent,
            (Condition::Present, Action::Set { only, .. }) => *only = If::Present,
            _ => return Err(ApiError::bad(EXPECTED)),
        }
        let steps = vec![(key.clone(), action), (key, Action::Watch)];
        let reply = store.send(Command::Transact(Arc::new(Transaction {
            guards,
            steps,
            level,
            ..Transaction::default()
        })));
        let Reply::Transacted(Transacted { verdict, copies }) = reply.await.map_err(refusal)?
        else {
            unreachable!("a transaction has its own reply")
        };
        let unmet = || ApiError::new(StatusCode::PRECONDITION_FAILED, UNMET);
        let Verdict::Ran(results) = verdict else { return Err(unmet()) };
        let results: Result<Vec<_>, _> = results.into_iter().collect();
        let results = results.map_err(|error| refusal(Error::Edit(error)))?.try_into();
        let [Yield { entry, number, .. }, after]: [Yield; 2] =
            results.map_err(|_| ApiError::internal("the owners have answered other steps"))?;
        if number == 0 && matches!(self, Condition::Absent | Condition::Present) {
            return Err(unmet());
        }
        let etag = |it: Revision| format!("\"{:032x}\"", it.0).try_into().expect("it is ASCII");
        Ok((Done { entry, number, copies }, after.revision.filter(|_| after.number > 0).map(etag)))
    }
}

const EXPECTED: &str = "the condition: expected If-Match with one ETag in its quotes, \
    If-Match: * for PUT or DELETE, or If-None-Match: * for PUT";
const UNMET: &str = "the condition does not hold, and nothing was changed";
