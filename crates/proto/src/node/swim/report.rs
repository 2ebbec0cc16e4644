//! Answers what operators ask about members and failure detection.

use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::Detector;
use crate::detection::coordinates::Coordinates;
use crate::limits;
use crate::node::env::{Env, Usage};
use crate::node::swim::Swim;

/// Why a member is suspected or was declared failed.
#[derive(Clone, Debug, PartialEq)]
pub struct Evidence {
    pub subject: NodeId,
    pub incarnation: u64,
    /// Names (or ids) of the accusers, each with its reason.
    pub accusers: Vec<(String, &'static str)>,
    pub first_accused: Time,
    pub decided: Option<Time>,
    /// How the case ended: "verdict", "reported", "refuted", "answered", "unconfirmed", "not
    /// confirmed", "left", "replaced" by another identity; or "open".
    pub outcome: &'static str,
}

/// The suspicion level that the configured failure detector assigns to a member, as of the last
/// input.
#[derive(Clone, Debug, PartialEq)]
pub struct SuspicionLevel {
    pub detector: Detector,
    /// phi, or the number of probe periods without a higher heartbeat counter.
    pub level: f64,
    /// The level at which this node accuses the member.
    pub threshold: f64,
    pub silence: Duration,
}

impl Swim {
    pub(crate) fn evidence(&self, id: NodeId) -> Option<Evidence> {
        let case = self.judge.case(self.table.find(id)?)?;
        let accusers = case.accusers.iter().map(|(id, cause)| (self.name_of(id), cause.as_str()));
        Some(Evidence {
            subject: id,
            incarnation: case.incarnation,
            accusers: accusers.collect(),
            first_accused: case.first_accused,
            decided: case.ended(),
            outcome: case.outcome(),
        })
    }

    pub(crate) fn accusers(&self, id: NodeId) -> Vec<NodeId> {
        let accusers = self.table.find(id).map(|slot| self.accusers_of(slot).iter());
        accusers.into_iter().flatten().map(|(accuser, _)| accuser).collect()
    }

    /// The name of a member, or the id if it is not known.
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        self.table.find(id).map_or(id.to_string(), |slot| self.table.facts(slot).name.to_string())
    }

    pub(crate) fn suspicion_level(&self, id: NodeId, env: &Env) -> Option<SuspicionLevel> {
        let slot = self.table.find(id)?;
        Some(SuspicionLevel {
            detector: env.config.detector,
            level: self.level(slot, env.now.mono)?,
            threshold: self.heartbeats.counters.threshold(),
            silence: self.silence(slot, env.now.mono),
        })
    }

    pub(crate) fn coordinates(&self) -> &Coordinates {
        &self.coordinates
    }

    pub(crate) fn mean_rtt(&self) -> Duration {
        self.mean_rtt
    }

    pub(crate) fn local_health(&self) -> u32 {
        self.health.score()
    }

    /// When the members last changed.
    pub(crate) fn changed(&self) -> Time {
        self.members_mismatch.changed()
    }

    pub(crate) fn usage(&self) -> Vec<Usage> {
        let removed = self.forgetting.removed.len();
        vec![
            Usage::of("members", self.table.len(), limits::MEMBERS_MAX + 1),
            Usage::of("removed members", removed, limits::REMOVED_MEMBERS_MAX),
            Usage::of("probes", self.probes.len(), limits::PROBES_MAX),
            Usage::of("suspicions", self.judge.suspects(), limits::SUSPICIONS_MAX),
            Usage::of("evidence", self.judge.closed_cases(), limits::EVIDENCE_MAX),
            Usage::of("past suspicions", self.past.suspicions_kept(), limits::PAST_SUSPICIONS_MAX),
            Usage::of("seeds", self.seeds.len(), limits::SEEDS_MAX),
            Usage::of("members without answers", self.unanswered.len(), limits::CURSORS_MAX),
        ]
    }
}
