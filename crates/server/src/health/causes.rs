//! Ends the alarms whose cause is gone.

use std::time::Duration;

use tidings::Status;
use tidings::alarms::has_flaw;
use tidings::errors::Stopped;
use tidings::watch::Alarm;
use tidings_proto::base::policy::DEFAULT_KEYSPACE;
use tidings_proto::limits::VALUE_BYTES_MAX;
use tidings_proto::trust::Flaw;
use tidings_proto::{NodeId, View};

use super::Monitor;
use crate::journal::{AlarmRecord, Cause};
use crate::verdict::facts::{Absent, Quorums};

/// How long a subsystem may take to report the cause of its own alarm.
const REPORT_DELAY: Duration = Duration::from_secs(2);

pub(super) async fn review(monitor: &Monitor, quorums: &Quorums) -> Result<(), Stopped> {
    let agent = &monitor.agent;
    let open = agent.journal.open_alarms();
    if open.is_empty() {
        return Ok(());
    }

    let members = agent.node.members();
    let lost = super::losses::expected(agent, &members).await?;
    let is_lost = |name: &str| members.get(name).is_some_and(|member| lost.contains(&member.id));
    let judged = agent.node.query(|view, _| {
        let causes = Vec::from_iter(open.into_iter().map(|it| (in_gossip(&it.alarm, view), it)));
        (causes, view.now().wall_ms)
    });
    let (causes, now_ms) = judged.await?;
    for (cause, record) in causes {
        let cause = match &record.alarm {
            // A dying host raises these, which would otherwise outlast each ordinary loss.
            Alarm::PubsubLost { name, .. }
            | Alarm::StreamsBlocked { name }
            | Alarm::DatagramsBlocked { name }
                if is_lost(name) =>
            {
                Cause::Gone
            }
            // Its certificate runs out while it is still listed.
            Alarm::Uncertified { name: Some(name), .. }
                if is_lost(name) && has_flaw(&record.alarm, Flaw::Expired) =>
            {
                Cause::Gone
            }
            _ => in_quorums(monitor, &record, quorums).unwrap_or(cause),
        };
        if agent.journal.review(&record, cause, now_ms) {
            agent.node.end_alarm(record.alarm).await;
        }
    }
    Ok(())
}

fn in_gossip(alarm: &Alarm, view: &View<'_>) -> Cause {
    match alarm {
        Alarm::NoSeed { .. } | Alarm::TooFewSeeds { .. } => Cause::lasts_if(!view.synced()),
        Alarm::Alone { .. } if view.alive() > 1 => Cause::Gone,
        Alarm::StartedAlone { seeds, .. } if 2 * view.alive() > *seeds => Cause::Gone,
        Alarm::NameConflict { holder, .. } if has_lost_name(*holder, view) => Cause::Gone,
        Alarm::WatchFailed { watch, .. } => Cause::lasts_if(crate::handlers::is_failing(watch)),
        Alarm::DiskFailed => Cause::lasts_if(view.writes_refused()),
        Alarm::CertificateExpires { .. } => {
            Cause::lasts_if(super::gathering::certificate_left(view).is_some())
        }
        Alarm::CertificateRefused { .. } if view.refusal().is_some() => Cause::Lasts,
        Alarm::ConsensusHiddenKey { key } => {
            Cause::lasts_if(view.entry(DEFAULT_KEYSPACE, key).is_some_and(|it| it.value.is_some()))
        }
        Alarm::ValueOversized { keyspace, key, .. } => {
            let value = view.entry(keyspace, key).and_then(|entry| entry.value);
            Cause::lasts_if(value.is_some_and(|value| value.len() > VALUE_BYTES_MAX))
        }
        Alarm::Stranger { addr, .. }
            if view.members().any(|it| it.addr == *addr && it.status == Status::Failed) =>
        {
            Cause::Lasts
        }
        Alarm::DatagramsBlocked { name } | Alarm::UnreachableAddress { name, .. } => {
            // Only a probe of that member raises these, and two can be two rounds apart.
            let rounds = view.config().probe_period * 2 * view.alive() as u32;
            match view.member(name).is_some_and(|it| it.status != Status::Left) {
                true => Cause::Repeats(rounds.max(Alarm::QUIET)),
                false => Cause::Gone,
            }
        }
        Alarm::PacketLoss { name: Some(name) }
        | Alarm::LinkCut { name, zones: None }
        | Alarm::TransferSlow { name }
            if !view.member(name).is_some_and(|member| view.is_live(member.id)) =>
        {
            Cause::Gone
        }
        _ => Cause::Repeats(Alarm::QUIET),
    }
}

/// A node that is refused knows no members, so an unknown holder may well be alive.
fn has_lost_name(holder: NodeId, view: &View<'_>) -> bool {
    if view.facts(holder).is_some() {
        return !view.is_live(holder);
    }

    let own = view.facts(view.me().id);
    view.synced() && own.is_some_and(|facts| facts.replaces == Some(holder))
}

fn in_quorums(monitor: &Monitor, record: &AlarmRecord, quorums: &Quorums) -> Option<Cause> {
    let agent = &monitor.agent;
    let (log, ring, me) = (quorums.log.as_ref(), quorums.ring.as_ref(), agent.node.name());
    let is_among = |absent: &[Absent], name: &str| absent.iter().any(|it| it.name == name);
    let lasts = match &record.alarm {
        Alarm::ConsensusNoQuorum { .. } => !log?.has_quorum,
        Alarm::ConsensusVoterSilent { name } => is_among(&log?.absent, name),
        Alarm::ConsensusStorage { .. } if is_among(&log?.absent, me) => true,
        Alarm::StoreNoQuorum { .. } => ring?.without_quorum > 0,
        Alarm::StoreCopiesMissing { .. } => ring?.missing_copies > 0,
        Alarm::StoreWaiting { .. } => is_among(&ring?.absent, me),
        Alarm::StoreFull { .. } => agent.node.store().report()?.condition.room.is_low,
        Alarm::StoreConflicts { .. } => agent.node.store().report()?.condition.conflicts > 0,
        Alarm::StoreDisk { .. } => agent.node.store().report()?.condition.has_disk_failed,
        _ => return None,
    };
    // Answers from before the alarm do not show that it has ended.
    Some(Cause::lasts_if(
        lasts || monitor.polls.began().is_some_and(|at| at < record.raised + REPORT_DELAY),
    ))
}
