//! The store in a whole backup. A restore makes a ring where there is none, or all replicas are lost.

use std::path::Path;

use tidings_proto::base::shell::word;
use tidings_server::api::consensus::Absence;
use tidings_server::api::ring::{Member, Plan, Status};
use tidings_server::backup::manifest::{Manifest, STORE_FILE, Store};
use tidings_server::failure::Failure;

use super::recovery::{self, Attempt};
use super::{Cluster, Step, folder, typed};
use crate::client::{Client, segment};
use crate::flags::Json;
use crate::input::read_json;
use crate::output::{plain, warn};
use crate::progress::Progress;
use crate::ring::waiting;
use crate::running::block_on;
use crate::store::backup;

const ROUTE: &str = "/v1/tidings/ring";

pub(super) fn save(agent: &Client, folder: &Path) -> Result<Store, Failure> {
    let Status { copies_wanted: copies, databases, .. } = status(agent)?;
    let path = folder.join(STORE_FILE);
    backup::save(agent, &path)?;
    Ok(Store { file: folder::checksum(&path)?, copies, databases })
}

pub(super) fn plan<'a>(
    agent: &'a Client,
    cluster: &Cluster,
    manifest: &Manifest,
    folder: &'a Path,
) -> Result<Vec<Step<'a>>, Failure> {
    let Some(Store { copies, databases, .. }) = manifest.store else {
        return Ok(Vec::new());
    };
    let write = write_keys(agent, folder);
    if cluster.has_ring {
        return check_quorum(agent, &status(agent)?, folder).map(|()| vec![write]);
    }
    let plan: Plan = read_json(&block_on(agent.get(&format!("{ROUTE}/plan?copies={copies}")))?)?;
    let members = Vec::from_iter(plan.members.into_iter().map(|it| it.name)).join(", ");
    let title = format!("make the ring of the store with {members}");
    // The programs of the saved store rely on its choice.
    let query = format!("copies={copies}&databases={databases}");
    Ok(vec![Step::new(&title, move || commit(agent, &query).map(drop)), write])
}

/// The steps for a ring whose Raft log is lost. `log_alone` is the command that recovers only that.
pub(super) fn plan_recovery<'a>(
    agent: &'a Client,
    folder: &'a Path,
    attempt: Attempt,
    log_alone: &str,
) -> Result<Vec<Step<'a>>, Failure> {
    let ring = status(agent)?;
    let write = write_keys(agent, folder);
    if is_lost(&ring, attempt) {
        let plan = block_on(agent.get(&format!("{ROUTE}/plan?{}", replacement(&ring))))?;
        let mut members = read_json::<Plan>(&plan)?.members;
        members.retain(|member| member.partitions_after > 0);

        let names = Vec::from_iter(members.into_iter().map(|member| member.name)).join(", ");
        let title = format!("make the ring of the store with {names}");
        return Ok(vec![Step::new(&title, move || replace(agent, attempt)), write]);
    }

    match attempt {
        Attempt::Repeated if ring.step.is_some() => {
            Ok(vec![Step::new("wait for the ring of the store", || settle(agent, None)), write])
        }
        // A member that gossip still lists may have run since, so it has to be removed again.
        Attempt::Repeated if ring.members.iter().all(|member| member.report.is_none()) => {
            let otherwise = format!("{}, and repeat the restore", forced_commit(&ring));
            Err(Failure::Failed(plain(&explain_silence(&ring, &otherwise))))
        }
        Attempt::Repeated => check_quorum(agent, &ring, folder).map(|()| vec![write]),
        Attempt::First => Err(Failure::Failed(plain(&why_not_lost(&ring, log_alone)))),
    }
}

fn write_keys<'a>(agent: &'a Client, folder: &'a Path) -> Step<'a> {
    let write = || backup::restore(agent, &folder.join(STORE_FILE), false);
    Step::new("write the keys of the store", write)
}

fn check_quorum(agent: &Client, ring: &Status, folder: &Path) -> Result<(), Failure> {
    let Some(why) = ring.why_no_quorum() else { return Ok(()) };
    let commit = forced_commit(ring);

    let way_out = match ring.remedy {
        Some(_) => String::new(),
        None => format!("; start them, or give up the writes that only they had with {commit}"),
    };

    // Only a restore ends a recovery that has begun.
    let alternative = match super::log::status(agent)?.restoring {
        Some(_) => String::new(),
        None => format!(
            ", or write only the keys of the store with `tidings store restore {}`",
            typed(&folder.join(STORE_FILE))
        ),
    };
    Err(Failure::Failed(plain(&format!("{why}{way_out}. Then repeat the restore{alternative}"))))
}

fn forced_commit(ring: &Status) -> String {
    let removals = down(ring).map(|member| format!(" --remove {}", word(&member.name)));
    format!("`tidings ring commit{} --force`", String::from_iter(removals))
}

/// The first attempt has found all members lost. An agent that restarts afterwards no longer lists
/// those that were removed, whereas it would list one that has returned.
fn is_lost(ring: &Status, attempt: Attempt) -> bool {
    ring.members.iter().all(|member| match member.absence {
        Some(Absence::Forgotten) => attempt == Attempt::Repeated,
        absence => recovery::has_nothing(absence),
    })
}

fn why_not_lost(ring: &Status, log_alone: &str) -> String {
    let log_alone = format!("{log_alone}, and then `tidings ring status`");
    if let Some(Member { name, .. }) = ring.members.iter().find(|member| member.report.is_some()) {
        return format!(
            "the Raft log is lost, but {name:?} still has its part of the store, which may be \
             newer than the backup: run {log_alone}"
        );
    }
    explain_silence(ring, &log_alone)
}

fn explain_silence(ring: &Status, otherwise: &str) -> String {
    let doubts = ring.members.iter().map(|member| recovery::Doubt {
        name: &member.name,
        trouble: member.silent.as_deref(),
        absence: member.absence,
    });
    recovery::explain(doubts, "the store", otherwise).expect("some member may have its data")
}

/// The members that are down and have no successor of their name, which a commit would put in place.
fn down(ring: &Status) -> impl Iterator<Item = &Member> {
    let is_down = |member: &&Member| member.absence.is_some_and(|why| why != Absence::Wiped);
    ring.members.iter().filter(is_down)
}

/// The query of the change that gives up all present members.
fn replacement(ring: &Status) -> String {
    let removals = down(ring).map(|member| format!("&remove={}", segment(&member.name)));
    format!("force=true{}", String::from_iter(removals))
}

fn replace(agent: &Client, attempt: Attempt) -> Result<(), Failure> {
    // If the members were lost while a change was switching, the first commit only ends that one.
    for round in 0..2 {
        let ring = status(agent)?;
        match is_lost(&ring, attempt) {
            true => settle(agent, Some(&commit(agent, &replacement(&ring))?))?,
            false if round > 0 => break,
            false => {
                let text = "a member of the store may have returned: see `tidings ring status`";
                return Err(Failure::Failed(text.to_owned()));
            }
        }
    }
    Ok(())
}

fn settle(agent: &Client, committed: Option<&Plan>) -> Result<(), Failure> {
    // With JSON, it prints only warnings. Its other lines are about keys that move.
    block_on(waiting::until_settled(agent, committed, &Json { json: true }))
}

fn commit(agent: &Client, query: &str) -> Result<Plan, Failure> {
    let (agent, path) = (agent.patient(), format!("{ROUTE}/commit?{query}"));
    let json = block_on(Progress::new().during("committing", agent.put(&path, "")))?;
    let plan: Plan = read_json(&json)?;
    for warning in &plan.warnings {
        warn(&plain(warning));
    }
    Ok(plan)
}

fn status(agent: &Client) -> Result<Status, Failure> {
    read_json(&block_on(agent.get(ROUTE))?)
}
