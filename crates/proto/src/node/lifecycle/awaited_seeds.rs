//! Decides whether the seeds that have answered are enough to start a cluster, and names the others.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::io::JoinFailure;

/// The seeds that a node without state waits for before it starts a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AwaitedSeeds {
    /// The seeds that have answered, this node included.
    pub answered: usize,
    pub missing: Vec<(SocketAddr, Option<JoinFailure>)>,
    /// The seeds whose names have no address.
    pub unresolved: usize,
    pub needs_majority: bool,
}

/// The member that has answered at an address, or the reason once a request there has failed.
pub(super) type SeedAnswer = Result<NodeId, Option<JoinFailure>>;

impl AwaitedSeeds {
    /// A name counts once, whatever its addresses, and so does a node that answers under several names.
    pub(super) fn count<'a>(
        answers: impl Iterator<Item = (Cow<'a, str>, SocketAddr, SeedAnswer)>,
        unresolved: usize,
        needs_majority: bool,
    ) -> AwaitedSeeds {
        let (mut answered, mut missing) = (BTreeMap::new(), Vec::new());
        for (name, addr, answer) in answers {
            match answer {
                Ok(member) => drop(answered.entry(name).or_insert(member)),
                Err(reason) => missing.push((name, (addr, reason))),
            }
        }

        let mut counted = BTreeSet::from_iter(answered.keys().cloned());
        missing.retain(|(name, _)| counted.insert(name.clone()));
        AwaitedSeeds {
            answered: BTreeSet::from_iter(answered.into_values()).len(),
            missing: missing.into_iter().map(|(_, failure)| failure).collect(),
            unresolved,
            needs_majority,
        }
    }

    pub(super) fn seeds(&self) -> usize {
        self.answered + self.missing.len() + self.unresolved
    }

    /// Whether more is known than that they are slow to answer.
    pub(super) fn has_failure(&self) -> bool {
        self.unresolved > 0 || self.missing.iter().any(|(_, reason)| reason.is_some())
    }

    /// The others may be a running cluster behind a partition.
    pub(super) fn are_half_or_more(&self) -> bool {
        2 * self.answered <= self.seeds()
    }

    pub(super) fn forbid_start(&self) -> bool {
        self.needs_majority && self.are_half_or_more()
    }
}

impl fmt::Display for AwaitedSeeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (answered, seeds) = (self.answered, self.seeds());
        write!(f, "this node has no data and reaches {answered} of {seeds} seeds: it waits for ")?;
        f.write_str(match self.forbid_start() {
            true => "more than half of them",
            false => "the others, which may have the data",
        })?;

        for (addr, reason) in self.missing.iter().take(NAMED_MAX) {
            write!(f, "; {addr}: {}", reason.unwrap_or(JoinFailure::Timeout))?;
        }
        if self.unresolved > 0 {
            write!(f, "; a seed: {}", JoinFailure::Unresolved)?;
        }
        Ok(())
    }
}

const NAMED_MAX: usize = 5;
