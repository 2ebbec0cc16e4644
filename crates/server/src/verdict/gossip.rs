//! The problems of the agent itself, of members and of services.

use std::time::Duration;

use tidings::watch::Alarm;
use tidings_proto::base::shell::word;
use tidings_proto::io::JoinFailure;

use super::facts::{Cut, Facts, Outnumbered, Overdue, Own, Services, SignedLag};
use super::words::{expiry, listed, problem, renewal, some_have};
use crate::api::remedies::remedy;
use crate::api::verdict::Level::{Critical, Warning};
use crate::api::verdict::Problem;

/// The alarms that explain why an agent cannot join, the most telling first.
const OBSTACLES: [&str; 5] =
    ["certificate_refused", "join_command_failed", "too_few_seeds", "unknown_key", "no_seed"];
const RENEWAL_REMEDY: &str =
    "correct what `renewal_failing` reports; the agent then renews by itself";
/// A disk with less free space counts as full.
const FREE_BYTES_MIN: u64 = 16 << 20;

pub(super) fn disk(own: &Own) -> Option<Problem> {
    own.has_disk_failed.then(|| {
        let what = format!("the data directory of {} refuses writes", own.name);
        let cost = "writes of gossip keys fail at this agent";
        problem("disk_failed", Critical, &what, cost, remedy("disk_failed"))
    })
}

/// A full disk still takes the writes that fit into its files, so `disk_failed` comes and goes.
pub(super) fn space(own: &Own) -> Option<Problem> {
    let kib = own.free_bytes.filter(|free| *free < FREE_BYTES_MIN)? / 1024;
    let what = format!("the data directory of {} has only {kib} KiB free", own.name);
    let cost = "writes fail at this agent if they need more space";
    Some(problem("disk_full", Warning, &what, cost, "free space on that disk, or enlarge it"))
}

pub(super) fn threads(own: &Own) -> Option<Problem> {
    own.lacks_threads.then(|| {
        let what = format!("the system refuses further threads to {}", own.name);
        let cost = "reloads, scripts, registrations and lookups of host names wait";
        let next = "raise its limit of processes (TasksMax, pids.max or `ulimit -u`), or that of \
                    its memory (`ulimit -d` or `-v`), because each thread needs a stack";
        problem("threads_refused", Warning, &what, cost, next)
    })
}

pub(super) fn oversized_record(own: &Own) -> Option<Problem> {
    own.has_oversized_record.then(|| {
        let what = format!("a set or hash in the store of {} is too large to merge", own.name);
        let cost = "its copies differ, and a change of the ring may wait for it";
        let next = "delete or replace the key that the log of that agent names";
        problem("store_oversized", Warning, &what, cost, next)
    })
}

pub(super) fn slow_disk(own: &Own) -> Option<Problem> {
    let ms = own.slow_commit?.as_millis();
    let what = format!("the disk of {} is slow: its store takes {ms} ms for a commit", own.name);
    let cost = "requests avoid that member, and become as slow if another owner fails";
    let next = "stop what else uses that disk, raise its limit of operations, or replace it";
    Some(problem("store_slow_disk", Warning, &what, cost, next))
}

pub(super) fn certificate(Facts { own, access, .. }: &Facts) -> Option<Problem> {
    let (left, name) = (own.certificate_left?, &own.name);
    let next = match access.renewal_fault {
        Some(_) => RENEWAL_REMEDY.to_owned(),
        None => {
            renewal(&format!("run `tidings authority issue {}`, and copy that file", word(name)))
        }
    };
    let (level, cost) = match (own.requires_signatures, left.is_zero()) {
        (true, true) => (Critical, "its peers refuse it, so its clients get old data or errors"),
        (true, false) => (Warning, "nothing fails until then; afterwards its peers refuse it"),
        (false, _) => (Warning, "nothing fails until its peers require signatures"),
    };
    let kind = if left.is_zero() { "certificate_expired" } else { "certificate_expires" };
    Some(problem(kind, level, &format!("the certificate of {name} {}", expiry(left)), cost, &next))
}

/// The alarm that explains this one better.
pub(super) fn cause_of<'a>(alarm: &Alarm, facts: &'a Facts) -> Option<&'a Alarm> {
    failed_command(facts).filter(|_| is_unresolved(&alarm.to_string()) && alarm.name() == "no_seed")
}

fn failed_command(facts: &Facts) -> Option<&Alarm> {
    facts.alarms.iter().rfind(|it| matches!(it, Alarm::JoinCommandFailed { .. }))
}

/// The node takes a failed `join_command` for a seed whose name does not resolve.
fn is_unresolved(why: &str) -> bool {
    why.contains(&JoinFailure::Unresolved.to_string())
}

pub(super) fn not_ready(facts @ Facts { own, alarms, .. }: &Facts) -> Option<Problem> {
    let why = own.outside.as_ref()?;
    let command = failed_command(facts).filter(|_| is_unresolved(why)).map(Alarm::to_string);
    let what = format!("the agent {} is not ready: {}", own.name, command.as_ref().unwrap_or(why));
    let cost = "its clients get errors or old data";
    let cause = OBSTACLES.into_iter().find(|name| alarms.iter().any(|it| it.name() == *name));
    let next = match own.certificate_left {
        Some(Duration::ZERO) if facts.access.renewal_fault.is_some() => RENEWAL_REMEDY,
        Some(Duration::ZERO) if own.requires_signatures => remedy("certificate_expires"),
        _ => cause.map_or("wait; if this lasts, read this agent's log", remedy),
    };
    Some(problem("not_ready", Critical, &what, cost, next))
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
    let what = format!("the agent {} may be cut off: it {why}", own.name);
    let cost = "its clients see only the changes of this side, and may get old instances";
    let next = "check the network of this host, and compare `tidings members` on another one. If \
        the missing members are gone for good, or are back without their data directory or at new \
        addresses, run \
        `tidings force-leave --failed`";
    Some(problem("cut_off", Critical, &what, cost, next))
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
    let next = "if they are gone for good, run `tidings force-leave --failed`";
    Some(problem("no_majority", Warning, &what, cost, next))
}

pub(super) fn failed(Facts { members, failed, .. }: &Facts) -> Option<Problem> {
    let first = word(failed.first()?);
    let what =
        format!("{} failed: {}", some_have(failed.len(), *members, "member"), listed(failed));
    let cost = "lookups leave out the services of a failed member";
    let next = format!(
        "start {first} or repair its network; `tidings why {first}` has the evidence. If it is \
         gone for good, run `tidings force-leave {first}`"
    );
    Some(problem("members_failed", Warning, &what, cost, &next))
}

pub(super) fn signed_lag(own: &Own) -> Option<Problem> {
    let SignedLag { lasted, author } = own.signed_lag.as_ref()?;
    let failure = match author {
        Some(author) => format!("fetch a signed change of {author}"),
        None => "compare its signed state with members that differ".to_owned(),
    };
    let what = format!("for {} s, {} has been unable to {failure}", lasted.as_secs(), own.name);
    let cost = "it may offer failed instances, and accept deleted tokens";
    let next = format!(
        "check that TCP from {} to the gossip ports of the others is open and fast enough. \
         `tidings status --wait` names the members that differ",
        own.name
    );
    Some(problem("signed_state_behind", Warning, &what, cost, &next))
}

pub(super) fn services(facts: &Facts) -> [Option<Problem>; 2] {
    let Services { total, unavailable, ailing, .. } = &facts.services;
    let of = |names: &[String], kind, level, state: &str, cost| {
        let next =
            format!("run `tidings why --service {}` to see the checks", word(names.first()?));
        let what =
            format!("{} {state}: {}", some_have(names.len(), *total, "service"), listed(names));
        Some(problem(kind, level, &what, cost, &next))
    };
    let none = match facts.own.cut {
        Some(_) => "lookups find at most the instances from before the cut",
        None => "lookups find no instance",
    };
    let fewer = "lookups may find fewer instances";
    [
        of(unavailable, "service_unavailable", Critical, "no healthy instance", none),
        of(ailing, "service_degraded", Warning, "a check that does not pass", fewer),
    ]
}
