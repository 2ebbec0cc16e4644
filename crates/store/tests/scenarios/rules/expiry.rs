//! One fast clock destroys nothing, and a key is hidden once all clocks have passed its deadline.
//!
//! A strict call asks at least two owners, so the second fastest clock is the first that can end a
//! lifetime. If a key has other calls too, the fastest one can.

use tidings_proto::Time;
use tidings_store::io::{Lifetime, Operation};

use super::cells::{Sight, replaces};
use crate::history::Call;
use crate::world::START_MS;

pub(super) fn is_broken(sight: &Sight<'_>) -> bool {
    let deadline_ms = sight.read.done().and_then(|(_, done)| done.entry.as_ref()?.deadline_ms);
    let slowest_ms = true_ms(sight.read.start) + errors_ms(sight)[0];
    deadline_ms.is_some_and(|deadline_ms| deadline_ms as i64 <= slowest_ms)
        || sight.content.is_none() && sight.is_outdated() && explains(sight, 1)
}

pub(super) fn sets_deadline(call: &Call) -> bool {
    !matches!(lifetime_of(call), None | Some(Lifetime::Unlimited))
}

/// Whether a deadline may have emptied the cell. With `fast` = 1, also by the fastest clock alone.
pub(super) fn explains(sight: &Sight<'_>, fast: usize) -> bool {
    let errors = errors_ms(sight);
    let is_strict = sight.history.rollback.is_none() && sight.calls.iter().all(|it| it.is_strict());
    let lead_ms = errors[if is_strict { 1 + fast } else { 2 }];
    let setters = sight.calls.iter().filter(|it| it.start <= sight.end() && !it.was_refused());
    setters.filter_map(|it| Some((it, deadlines_ms(sight, it)?))).any(|(setter, (first, last))| {
        let (first, last) = (first - lead_ms, last.saturating_sub(errors[0]));
        let ends = |later: &&&Call| {
            let (end, done) = later.done().expect("it was acknowledged");
            match lifetime_of(later) {
                Some(Lifetime::Unchanged) => false,
                Some(_) if !replaces(later) => done.number == 1 && true_ms(end) < first,
                _ if replaces(later) => true,
                // An edit after the deadline starts a new value.
                _ => {
                    let mut puts = sight.writes.iter().filter(|it| it.content.is_some());
                    true_ms(later.start) > last && puts.any(|it| std::ptr::eq(it.call, **later))
                }
            }
        };
        let follows = |it: &&&Call| sight.history.has_seen(it, setter) && sight.must_see(it);
        first <= true_ms(sight.end()) && !sight.calls.iter().filter(follows).any(|it| ends(&it))
    })
}

/// The earliest and the latest deadline that this call may have written.
fn deadlines_ms(sight: &Sight<'_>, call: &Call) -> Option<(i64, i64)> {
    let [slowest, _, fastest] = errors_ms(sight);
    match lifetime_of(call)? {
        Lifetime::Unlimited => None,
        Lifetime::Until { wall_ms } => Some((wall_ms as i64, wall_ms as i64)),
        Lifetime::For { ms } => {
            let last = call.done().map_or(i64::MAX, |(at, _)| true_ms(at) + fastest + ms as i64);
            Some((true_ms(call.start) + slowest + ms as i64, last))
        }
        Lifetime::Unchanged => match call.done() {
            Some((_, done)) => done.entry.as_ref()?.deadline_ms.map(|it| (it as i64, it as i64)),
            None => {
                let others = sight.calls.iter().filter(|it| lifetime_of(it) != lifetime_of(call));
                Some((others.filter_map(|it| deadlines_ms(sight, it)).min()?.0, i64::MAX))
            }
        },
    }
}

fn lifetime_of(call: &Call) -> Option<Lifetime> {
    match call.operation {
        Operation::Set { lifetime, .. } | Operation::Expire(lifetime) => Some(lifetime),
        _ => None,
    }
}

/// The errors of the slowest, the second fastest and the fastest clock.
fn errors_ms(sight: &Sight<'_>) -> [i64; 3] {
    let fold = |[slowest, second, fastest]: [i64; 3], &(low, high): &(i64, i64)| {
        [slowest.min(low), second.max(high.min(fastest)), fastest.max(high)]
    };
    sight.history.clock_errors_ms.values().fold([0; 3], fold)
}

fn true_ms(time: Time) -> i64 {
    (START_MS + time.as_millis()) as i64
}
