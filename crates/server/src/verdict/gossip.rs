//! The problems of the agent itself, of members and of services.

use std::time::Duration;

use tidings::watch::Alarm;
use tidings_proto::base::shell::word;

use super::facts::{Cut, Facts, Outnumbered, Overdue, Own, Services, SignedLag};
use super::rows::{self, Row};
use super::words::{expiry, listed, some_have};
use crate::api::verdict::ProblemSubject;
use crate::api::verdict::{Level, Problem};

/// The alarms that explain why an agent cannot join, the most telling first.
const OBSTACLES: [&Row; 6] = [
    rows::CERTIFICATE_REFUSED,
    rows::STRANGER,
    rows::JOIN_COMMAND_FAILED,
    rows::TOO_FEW_SEEDS,
    rows::UNKNOWN_KEY,
    rows::NO_SEED,
];
const RENEWAL_REMEDY: &str =
    "correct what `renewal_failing` reports; the agent then renews by itself";
/// A burst of writes is no problem.
const WAIT_TOLERATED: Duration = Duration::from_secs(5);
/// A disk with less free space counts as full.
const FREE_BYTES_MIN: u64 = 16 << 20;

pub(super) fn disk(own: &Own) -> Option<Problem> {
    own.has_disk_failed.then(|| {
        let what = format!("the data directory of {} refuses writes", own.name);
        rows::DISK_FAILED.problem(&what)
    })
}

/// A full disk still takes the writes that fit into its files, so `disk_failed` comes and goes.
pub(super) fn space(own: &Own) -> Option<Problem> {
    let kib = own.free_bytes.filter(|free| *free < FREE_BYTES_MIN)? / 1024;
    let what = format!("the data directory of {} has only {kib} KiB free", own.name);
    Some(rows::DISK_FULL.problem(&what))
}

pub(super) fn threads(own: &Own) -> Option<Problem> {
    own.lacks_threads.then(|| {
        let what = format!("the system refuses further threads to {}", own.name);
        rows::THREADS_REFUSED.problem(&what)
    })
}

pub(super) fn oversized_record(own: &Own) -> Option<Problem> {
    own.has_oversized_record.then(|| {
        let what = format!("a set or hash in the store of {} is too large to merge", own.name);
        rows::STORE_OVERSIZED.problem(&what)
    })
}

pub(super) fn slow_disk(own: &Own) -> Option<Problem> {
    let ms = own.slow_commit?.as_millis();
    let what = format!("the disk of {} is slow: its store takes {ms} ms for a commit", own.name);
    Some(rows::STORE_SLOW_DISK.problem(&what))
}

pub(super) fn certificate(Facts { own, access, .. }: &Facts) -> Option<Problem> {
    let (left, name) = (own.certificate_left?, &own.name);
    let next = match access.renewal_fault {
        Some(_) => RENEWAL_REMEDY.to_owned(),
        None => format!(
            "run `tidings authority issue {}`, copy that file to the host, and reload its agent",
            word(name)
        ),
    };

    let row = if left.is_zero() { rows::CERTIFICATE_EXPIRED } else { rows::CERTIFICATE_EXPIRES };
    let found = row.problem(&format!("the certificate of {name} {}", expiry(left))).advising(&next);
    Some(match own.requires_signatures {
        true => found,
        false => {
            found.at(Level::Warning).costing("nothing fails until its peers require signatures")
        }
    })
}

/// The node takes a failed `join_command` for a seed whose name does not resolve.
pub(super) fn failed_command(facts: &Facts) -> Option<&Alarm> {
    facts.alarms.iter().rfind(|alarm| matches!(alarm, Alarm::JoinCommandFailed { .. }))
}

pub(super) fn not_ready(facts @ Facts { own, alarms, .. }: &Facts) -> Option<Problem> {
    let why = own.outside.as_ref()?;
    let command = failed_command(facts).filter(|_| own.is_seed_unresolved).map(Alarm::to_string);
    let what = format!("the agent {} is not ready: {}", own.name, command.as_ref().unwrap_or(why));

    let cause = OBSTACLES.into_iter().find(|row| alarms.iter().any(|alarm| Row::of(alarm) == *row));
    let next = match own.certificate_left {
        Some(Duration::ZERO) if facts.access.renewal_fault.is_some() => RENEWAL_REMEDY,
        Some(Duration::ZERO) if own.requires_signatures => rows::CERTIFICATE_EXPIRES.remedy,
        _ => cause.unwrap_or(rows::NOT_READY).remedy,
    };
    Some(rows::NOT_READY.problem(&what).advising(next))
}

pub(super) fn cut_off(Facts { own, members, failed, .. }: &Facts) -> Option<Problem> {
    let lost = failed.len() + own.outnumbered.map_or(0, |roll| roll.unlisted);
    let why = match (own.outnumbered.filter(|_| own.owns_by_majority), own.cut) {
        // Of two equal halves, neither has more reason to think so than the other.
        (Some(Outnumbered { counted, missing, .. }), _)
            if own.must_not_own || 2 * missing > counted =>
        {
            // Members that have left are in no other number of the verdict, but may still count.
            let which = if counted == *members { "" } else { " that count for a majority" };
            format!("has lost {missing} of {counted} members{which}")
        }
        (_, Some(Cut { silent, alive })) if silent >= alive => {
            format!("has lost {silent} of {} members", silent + alive)
        }
        (_, Some(_)) => "hears no other member, or none hears it".to_owned(),
        _ if own.must_not_own && lost > 0 => {
            format!("has lost {lost} of {} members", members + lost - failed.len())
        }
        _ if own.must_not_own && own.owns_by_majority => {
            "may own nothing, because no majority confirms that it counts".to_owned()
        }
        _ => return None,
    };
    let what = format!("the agent {} may be isolated: it {why}", own.name);
    Some(rows::CUT_OFF.problem(&what))
}

/// Discovery needs no majority, so the lack of one is no problem by itself.
pub(super) fn no_majority(own: &Own) -> Option<Problem> {
    let Outnumbered { counted, missing, .. } = own.outnumbered?;
    let what = format!("{missing} of the {counted} members that count for a majority are missing");
    let cost = match own.overdue? {
        Overdue::SigningAcls => "this administrator refuses changes of policies and tokens",
        Overdue::ReleasingTombstones => {
            "the tombstones of deleted keys stay, and take over half of `tombstone_bytes_max`"
        }
        Overdue::Adopting => "past writers take over half of their limit, at which writes fail",
        Overdue::Folding => {
            "a value with many past writers has over half the size at which its writes fail"
        }
    };
    Some(rows::NO_MAJORITY.problem(&what).costing(cost))
}

pub(super) fn failed(Facts { own, members, failed, .. }: &Facts) -> Option<Problem> {
    let first = word(failed.first()?);
    let what =
        format!("{} failed: {}", some_have(failed.len(), *members, "member"), listed(failed));
    let next = format!(
        "start {first} or repair its network; `tidings why {first}` has the evidence. If it is \
         gone for good, run `tidings force-leave {first}`"
    );
    let mut problem =
        rows::MEMBERS_FAILED.problem(&what).advising(&next).about_member(failed.first());
    if own.is_isolated {
        problem.cost += " This agent cannot tell them from the other side of a network partition, \
            so it refuses consistent reads, receipts, complete backups and changes of ACLs.";
    }
    Some(problem)
}

pub(super) fn signed_lag(own: &Own) -> Option<Problem> {
    let SignedLag { lasted, author } = own.signed_lag.as_ref()?;
    let failure = match author {
        Some(author) => format!("fetch a signed change of {author}"),
        None => "compare its signed state with members that differ".to_owned(),
    };
    let what = format!("for {} s, {} has been unable to {failure}", lasted.as_secs(), own.name);
    let next = format!(
        "check that TCP from {} to the gossip ports of the others is open and fast enough. \
         `tidings status --wait` names the members that differ",
        own.name
    );
    Some(rows::SIGNED_STATE_BEHIND.problem(&what).advising(&next))
}

pub(super) fn waiting_writes(own: &Own) -> Option<Problem> {
    let seconds = own.writers_waited.filter(|waited| *waited >= WAIT_TOLERATED)?.as_secs();
    let what = format!("for {seconds} s, writes at {} have waited for other members", own.name);
    Some(rows::WRITES_WAITING.problem(&what))
}

pub(super) fn services(facts: &Facts) -> [Option<Problem>; 2] {
    let Services { total, unavailable, ailing, .. } = &facts.services;
    let of = |names: &[String], row: &Row, state: &str| {
        let next =
            format!("run `tidings why --service {}` to see the checks", word(names.first()?));
        let what =
            format!("{} {state}: {}", some_have(names.len(), *total, "service"), listed(names));
        let subject = names.first().cloned().map(ProblemSubject::Service);
        Some(Problem { subject, ..row.problem(&what).advising(&next) })
    };

    let none = of(unavailable, rows::SERVICE_UNAVAILABLE, "no healthy instance");
    let none = none.map(|found| match facts.own.cut {
        Some(_) => found.costing("lookups may fail, or find instances from before the partition"),
        None => found,
    });
    [none, of(ailing, rows::SERVICE_DEGRADED, "a check that does not pass")]
}
