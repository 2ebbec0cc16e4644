//! A change of the ring as an operator asks for it, and what it would do.

mod making;

use std::fmt;

use tidings_store::ring::Ring;

use super::RingError;

/// What [`Ring::plan`](super::Ring::plan) should do apart from adding the nodes that offer a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Change {
    removed: Vec<String>,
    copies: Option<usize>,
    is_forced: bool,
    databases: Option<bool>,
}

/// What a change would do; [`Ring::commit`](super::Ring::commit) does it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Plan {
    /// The epoch of the ring that it changes; 0 for the first layout.
    pub epoch: u64,
    /// The number of owners that each key gets once there are enough members.
    pub copies: usize,
    /// The members before and after, in the order of their names.
    pub members: Vec<PlannedMember>,
    /// The copies of partitions that get a new owner; 0 for the first layout.
    pub moves: usize,
    /// Whether the store has [databases](Change::databases) afterwards.
    pub has_databases: bool,
    /// What an operator should know before the commit.
    pub warnings: Vec<Warning>,
    next: Next,
}

#[derive(Clone, Debug)]
enum Next {
    Nothing,
    Ring(Ring),
    /// No change can begin while the ring is switching.
    Later,
}

/// What a plan does with one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedMember {
    /// The name of its node.
    pub name: String,
    /// Empty if it has none.
    pub zone: String,
    /// See [`Builder::store_weight`](crate::Builder::store_weight).
    pub weight: u64,
    /// Whether it joins, leaves or stays.
    pub fate: Fate,
    /// Whether its node runs, and offers its store.
    pub is_alive: bool,
    /// How many of the 1,024 partitions it owns now.
    pub partitions_before: usize,
    /// How many it owns after the change.
    pub partitions_after: usize,
}

/// Whether a member joins, leaves or stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Fate {
    /// It is a member before and after.
    Stays,
    /// It becomes a member.
    Joins,
    /// It is removed.
    Leaves,
    /// Its node has lost its data, and becomes a new member of the same name.
    Replaced,
}

/// What an operator should know about a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// Each key gets fewer copies than it should.
    FewMembers {
        /// The number of members, and so of copies.
        members: usize,
        /// The number of copies that is wanted.
        copies: usize,
    },
    /// The zones force an uneven load.
    Uneven {
        /// A member with too many partitions for its weight.
        name: String,
        /// Its partitions, in percent of its share by weight.
        percent: u64,
    },
    /// The change cannot finish while this member is down.
    Down {
        /// The name of the member.
        name: String,
    },
    /// The change is forced, so the writes that only these members had are lost, unless they run
    /// and can still read them.
    Abandons {
        /// Their names.
        names: Vec<String>,
    },
    /// One of several zones has most copies of some partitions, so they fail without it.
    QuorumInZone {
        /// The name of the zone.
        zone: String,
        /// The number of those partitions.
        partitions: usize,
    },
}

impl Change {
    /// Removes nobody, and keeps the number of copies.
    pub fn new() -> Change {
        Change::default()
    }

    /// Removes the member of this name. Stop its node after the change, or the next plan adds it again.
    pub fn remove(mut self, name: impl Into<String>) -> Change {
        self.removed.push(name.into());
        self
    }

    /// Gives each key so many owners, from 1 to 7. The default of the first layout is 3.
    pub fn copies(self, copies: usize) -> Change {
        Change { copies: Some(copies), ..self }
    }

    /// Lets clients of Redis flush, and select other databases than 0. This cannot be undone.
    ///
    /// By default, a first layout allows that, and others change nothing.
    pub fn databases(self, are_on: bool) -> Change {
        Change { databases: Some(are_on), ..self }
    }

    /// Goes on where the plan would fail with [`RingError::Stuck`]. Writes may be lost then,
    /// and deleted keys may return. Damaged members contribute what they can read.
    pub fn force(self, is_forced: bool) -> Change {
        Change { is_forced, ..self }
    }
}

impl Plan {
    /// Whether nothing would change.
    pub fn is_empty(&self) -> bool {
        matches!(self.next, Next::Nothing)
    }

    pub(super) fn next_ring(&self) -> Result<Option<Ring>, RingError> {
        match &self.next {
            Next::Nothing => Ok(None),
            Next::Ring(ring) => Ok(Some(ring.clone())),
            Next::Later => Err(RingError::Switching),
        }
    }
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Fate::Stays => "stays",
            Fate::Joins => "joins",
            Fate::Leaves => "leaves",
            Fate::Replaced => "is replaced",
        })
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::FewMembers { members, copies } => write!(
                f,
                "each key gets only {members} of {copies} copies, because there are no more members"
            ),
            Warning::Uneven { name, percent } => {
                write!(f, "{name} gets {percent} % of its share, because the zones are uneven")
            }
            Warning::QuorumInZone { zone, partitions } => write!(
                f,
                "the zone {zone:?} holds the quorum of {partitions} partitions, which fail without \
                 it: only members in three zones outlast the loss of any"
            ),
            Warning::Down { name } => {
                write!(f, "{name} is down, and the change waits for it: start it, or remove it")
            }
            Warning::Abandons { names } => {
                write!(
                    f,
                    "writes that are only on {} are given up, unless they can still be read there; \
                     deleted keys may return",
                    names.join(", ")
                )
            }
        }
    }
}
