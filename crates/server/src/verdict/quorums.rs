//! The problems of the Raft log and of the store.

use tidings_proto::base::shell::word;

use super::facts::{Absent, Log, Need, Quorums, Ring, Tombstones};
use super::rows;
use super::words::{listed, some_have};
use crate::api::verdict::Problem;

pub(super) fn problems(quorums: &Quorums, members: usize) -> Vec<Option<Problem>> {
    let mut found = match &quorums.log {
        Some(log) => vec![voters(log), stuck(log), withheld(log), closed(log), few_voters(log)],
        None => vec![quorums.wants_log.then(not_founded)],
    };
    match &quorums.ring {
        Some(ring) => {
            let copies = copies(ring, quorums.log.as_ref());
            found.extend([copies, disks(ring), full(ring), few_owners(ring, members)]);
            found.extend([tombstones(ring), migration(ring)]);
        }
        None => found.push(quorums.wants_ring.then(no_layout)),
    }
    found
}

fn not_founded() -> Problem {
    rows::CONSENSUS_NOT_FOUNDED.problem("there is no Raft log yet")
}

fn voters(log: &Log) -> Option<Problem> {
    let (why, down) = (reasons(&log.absent), in_need(&log.absent, Need::Start));
    let start =
        |otherwise: &str| format!("start {} or repair the network. {otherwise}", listed(&down));
    if !log.has_quorum {
        let next = match link(&log.absent).or_else(|| log.remedy.clone()) {
            _ if 2 * down.len() >= log.voters.len() => start(&recovery(log)),
            // A voter that is only down may have writes that a recovery would lose.
            _ if !down.is_empty() => {
                start(&format!("If that is impossible or does not help, {SEE_LOG}"))
            }
            Some(remedy) => remedy,
            None => SEE_LOG.to_owned(),
        };
        let what = format!("the Raft log has no quorum{why}");
        return Some(
            rows::CONSENSUS_NO_QUORUM
                .problem(&what)
                .advising(&next)
                .about_member(unlinked(&log.absent)),
        );
    }
    log.absent.first()?;
    let what = format!("{} trouble{why}", some_have(log.absent.len(), log.voters.len(), "voter"));
    let cost = match 2 * (log.absent.len() + 1) < log.voters.len() {
        true => "the Raft log still works, but survives fewer failures",
        false => "locks and strong keys still work, but may stop if another voter fails",
    };
    let next = match down.is_empty() {
        true => link(&log.absent).unwrap_or_else(|| SEE_LOG.to_owned()),
        false => start("To replace a voter, run `tidings consensus voters set VOTER...`"),
    };
    Some(
        rows::CONSENSUS_VOTER_SILENT
            .problem(&what)
            .costing(cost)
            .advising(&next)
            .about_member(unlinked(&log.absent)),
    )
}

fn recovery(log: &Log) -> String {
    let whole = log.voters.iter().filter(|name| log.absent.iter().all(|it| it.name != **name));
    let whole = Vec::from_iter(whole.map(|name| word(name))).join(" ");
    if whole.is_empty() {
        return "If they are lost for good, start new voters, run `tidings force-leave NAME` for \
                each that is down, and then `tidings restore FOLDER --voter NAME` with a backup \
                and all new voters"
            .to_owned();
    }
    format!("If a majority is lost for good, run `tidings consensus recover {whole}`")
}

fn stuck(log: &Log) -> Option<Problem> {
    let next = log.remedy.as_ref().filter(|_| log.has_quorum)?;
    let what = "the Raft log has a leader, but the disks of its voters hang or were rolled back";
    Some(rows::CONSENSUS_STUCK.problem(what).advising(next))
}

fn withheld(log: &Log) -> Option<Problem> {
    let what = "the Raft log was recovered a short time ago";
    log.withholds_locks.then(|| rows::CONSENSUS_LOCKS_WITHHELD.problem(what))
}

fn closed(log: &Log) -> Option<Problem> {
    let first = word(log.closed_prefixes.first().filter(|_| log.has_quorum)?);
    let what = format!("a strong prefix is not open: {}", listed(&log.closed_prefixes));
    let next =
        format!("run `tidings consensus prefix add {first}`, or correct the setting `strong`");
    Some(rows::CONSENSUS_PREFIX_NOT_OPEN.problem(&what).advising(&next))
}

fn few_voters(log: &Log) -> Option<Problem> {
    let three = Vec::from_iter(log.voters.iter().chain(&log.spares).take(3).map(|it| word(it)));
    if !log.has_quorum || log.voters.len() >= 3 || three.len() < 3 {
        return None;
    }
    let what = "the Raft log has fewer than three voters, although it has enough spares";
    let next = format!("run `tidings consensus voters set {}`", three.join(" "));
    Some(rows::CONSENSUS_FEW_VOTERS.problem(what).advising(&next))
}

/// A cluster of one agent is taken to be deliberate.
fn few_owners(Ring { copies, copies_wanted, .. }: &Ring, members: usize) -> Option<Problem> {
    (copies < copies_wanted && members > 1).then(|| {
        let what = format!("the store has members for only {copies} of {copies_wanted} replicas");
        let next = format!(
            "start more agents with `--store` and run `tidings ring commit`, or accept this with \
             `tidings ring commit --copies {copies}`"
        );
        rows::STORE_FEW_OWNERS.problem(&what).advising(&next)
    })
}

fn migration(ring: &Ring) -> Option<Problem> {
    let row = rows::STORE_NOT_MIGRATED;
    ring.awaits_migration.then(|| row.problem(row.title))
}

fn no_layout() -> Problem {
    let what = "the store has no layout yet";
    rows::STORE_NO_LAYOUT.problem(what)
}

fn copies(ring: &Ring, log: Option<&Log>) -> Option<Problem> {
    let (row, count, state) = match (ring.without_quorum, ring.missing_copies) {
        (0, 0) => return None,
        (0, count) => (rows::STORE_COPIES_MISSING, count, "too few replicas"),
        (count, _) => (rows::STORE_NO_QUORUM, count, "no quorum"),
    };
    let some = some_have(count, ring.partitions, "partition");
    let what = format!("in the store, {some} {state}{}", reasons(&ring.absent));
    let next = match log {
        // Every commit of the ring would fail.
        Some(log) if !log.has_quorum && log.absent.len() == log.voters.len() => {
            "first get the Raft log back; `tidings consensus status` says how".to_owned()
        }
        _ => ring.remedy.clone().unwrap_or_else(|| way_to_copies(ring)),
    };
    Some(row.problem(&what).advising(&next).about_member(unlinked(&ring.absent)))
}

fn way_to_copies(ring: &Ring) -> String {
    let down = in_need(&ring.absent, Need::Start);
    let removals: String = down.iter().map(|name| format!(" --remove {name}")).collect();
    let commit = format!("run `tidings ring commit{removals}`");
    let forced = format!("run `tidings ring commit{removals} --force`, which may lose writes");
    if let Some(link) = link(&ring.absent) {
        link
    } else if !down.is_empty() {
        let last = if ring.without_quorum > 0 { forced } else { commit };
        format!("start {} or repair the network. If that is impossible, {last}", listed(&down))
    } else if ring.absent.iter().any(|it| it.need == Need::Commit) {
        commit
    } else {
        "run `tidings ring status`, which shows a repair and what it waits for".to_owned()
    }
}

/// The member that [`link`] names first.
fn unlinked(absent: &[Absent]) -> Option<&String> {
    absent.iter().find(|member| member.need == Need::Link).map(|member| &member.name)
}

fn link(absent: &[Absent]) -> Option<String> {
    let names = in_need(absent, Need::Link);
    let first = names.first()?;
    let names = listed(&names);
    Some(format!(
        "check the host and the TCP port for gossip of {names}; see `tidings why {first}`"
    ))
}

fn disks(ring: &Ring) -> Option<Problem> {
    ring.failed_disks.first()?;
    let what = format!("the store cannot use its disk on {}", listed(&ring.failed_disks));
    let cost = "keys fail unless most of their replicas have a working disk";
    Some(rows::STORE_DISK.problem(&what).costing(cost))
}

fn full(ring: &Ring) -> Option<Problem> {
    ring.full.first()?;
    let what = format!("the disk of the store is nearly full on {}", listed(&ring.full));
    let cost = "additions reach fewer replicas, and fail if most replicas of the key are full";
    Some(rows::STORE_FULL.problem(&what).costing(cost))
}

/// Only all members together remove tombstones, and only between changes of the ring.
fn tombstones(ring: &Ring) -> Option<Problem> {
    let (obstacle, next) = if !ring.absent.is_empty() {
        (reasons(&ring.absent), ring.remedy.clone().unwrap_or_else(|| way_to_copies(ring)))
    } else if ring.is_changing {
        let next = "let the change end; `tidings ring status` shows what it waits for";
        (" while the ring changes".to_owned(), next.to_owned())
    } else {
        return None;
    };

    let are_many = |kept: &&Tombstones| {
        kept.count.saturating_mul(TOMBSTONE_BYTES) > kept.free_bytes / 100 * TOMBSTONES_PERCENT
    };
    let crowded = ring.tombstones.iter().filter(are_many);
    let most = crowded.clone().map(|kept| kept.count).max()?;

    let names = listed(&Vec::from_iter(crowded.map(|kept| kept.member.clone())));
    let what = format!(
        "up to {most} tombstones are filling the disk on {names}, and cannot be removed{obstacle}"
    );
    Some(rows::STORE_TOMBSTONES.problem(&what).advising(&next))
}

/// Begins with a colon, unless it is empty.
fn reasons(absent: &[Absent]) -> String {
    let each = Vec::from_iter(absent.iter().map(|it| format!("{} {}", it.name, it.why)));
    if each.is_empty() { String::new() } else { format!(": {}", listed(&each)) }
}

fn in_need(absent: &[Absent], need: Need) -> Vec<String> {
    absent.iter().filter(|it| it.need == need).map(|it| word(&it.name)).collect()
}

/// An estimate: about 26 bytes and the key, whose length the members do not report.
const TOMBSTONE_BYTES: u64 = 100;
/// Of the free space. It is low, so that the warning is in time for much longer keys too.
const TOMBSTONES_PERCENT: u64 = 5;
const SEE_LOG: &str = "run `tidings consensus status`";
