//! Small histories that show what the model accepts and what it refuses.

use std::time::Duration;

use crate::model::Answer::{Acquired, Done, NoSession, Refused, Unknown, Value};
use crate::model::Call::{Acquire, Cas, CasBoth, Destroy, Get, Release, Renew, Set, SetHolding};
use crate::model::{Answer, Call, Event, Session, Violation, check};

const GET: Call = Get { key: 0 };
const FIRST: Session = Session { id: 1, expires: false };
const SECOND: Session = Session { id: 2, expires: false };
const EXPIRING: Session = Session { id: 3, expires: true };

fn set(value: u64) -> Call {
    Set { key: 0, value }
}

/// Checks requests that follow each other.
fn verdict(requests: &[(Call, Answer)]) -> Result<(), Violation> {
    let events = requests.iter().zip(0..).map(|(&(call, answer), at)| Event {
        client: 0,
        group: 0,
        began: 2 * at,
        ended: 2 * at + 1,
        call,
        answer,
    });
    check(&events.collect::<Vec<_>>(), Duration::from_secs(600))
}

#[track_caller]
fn accepts(requests: &[(Call, Answer)]) {
    verdict(requests).unwrap_or_else(|violation| panic!("{violation}"));
}

#[track_caller]
fn refuses(requests: &[(Call, Answer)]) {
    assert!(matches!(verdict(requests), Err(Violation::NotLinearizable(_))));
}

#[test]
fn a_read_sees_the_last_write() {
    accepts(&[(GET, Value(0)), (set(1), Done), (GET, Value(1))]);
    refuses(&[(set(1), Done), (set(2), Done), (GET, Value(1))]);
    refuses(&[(GET, Value(1))]);
}

#[test]
fn an_unknown_write_takes_effect_once_at_any_later_time_or_never() {
    accepts(&[(set(1), Unknown), (GET, Value(0))]);
    accepts(&[(set(1), Unknown), (set(2), Done), (GET, Value(2)), (GET, Value(1))]);
    refuses(&[(set(1), Unknown), (GET, Value(1)), (set(2), Done), (GET, Value(1))]);
    refuses(&[(GET, Value(1)), (set(1), Unknown)]);
}

#[test]
fn unknown_writes_that_no_read_shows_cost_no_search_and_can_still_explain_a_refusal() {
    let unknown = (2..60).map(|value| (set(value), Unknown));
    accepts(&[vec![(set(1), Done)], unknown.collect(), vec![(GET, Value(1))]].concat());
    accepts(&[(set(1), Unknown), (Cas { key: 0, expected: 0, value: 2 }, Refused)]);
}

#[test]
fn a_condition_decides_whether_a_write_succeeds() {
    let cas = |expected, value| Cas { key: 0, expected, value };
    accepts(&[(cas(0, 1), Done), (cas(0, 2), Refused), (GET, Value(1))]);
    refuses(&[(cas(0, 1), Done), (cas(0, 2), Done)]);
    refuses(&[(cas(0, 1), Refused)]);
    let both = CasBoth { expected: [0, 0], value: 1 };
    refuses(&[(both, Unknown), (GET, Value(1)), (Get { key: 1 }, Value(0))]);
}

#[test]
fn a_lock_has_one_holder() {
    let (first, second) =
        ((Acquire(FIRST), Acquired { token: 5 }), (Acquire(SECOND), Acquired { token: 6 }));
    accepts(&[first, (Acquire(SECOND), Refused), (Release(FIRST), Done), second]);
    accepts(&[first, (Destroy(FIRST), Unknown), second, (Renew(FIRST), NoSession)]);
    refuses(&[first, second]);
    refuses(&[(Acquire(FIRST), Refused)]);
    refuses(&[(Renew(FIRST), NoSession)]);
    let expiring = (Acquire(EXPIRING), Acquired { token: 5 });
    accepts(&[expiring, second]);
    accepts(&[expiring, (Acquire(EXPIRING), Refused)]);
    refuses(&[expiring, (Acquire(EXPIRING), Refused), (Renew(EXPIRING), Done)]);
    refuses(&[first, (Acquire(FIRST), Refused)]);
    refuses(&[expiring, second, (SetHolding { session: EXPIRING, key: 0, value: 1 }, Done)]);
    refuses(&[expiring, second, (Renew(EXPIRING), Done)]);
}

#[test]
fn every_new_acquisition_has_a_higher_token() {
    let (first, release) = ((Acquire(FIRST), Acquired { token: 5 }), (Release(FIRST), Done));
    accepts(&[first, first]);
    refuses(&[first, release, first]);
    for token in [4, 5] {
        let verdict = verdict(&[first, release, (Acquire(SECOND), Acquired { token })]);
        assert!(matches!(verdict, Err(Violation::Token(_))));
    }
}
