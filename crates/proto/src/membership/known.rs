//! Members that are known when a process starts, with checksums and fingerprints computed only
//! once.
//!
//! A simulation with thousands of nodes shares them between all member tables.

use std::sync::Arc;

use super::facts::Facts;
use super::record::{Precedence, Standing, record_checksum};
use super::roll::Roll;
use super::table::member_fingerprint;
use crate::base::hash::HashKey;

/// Live members at their first incarnation.
#[derive(Debug)]
pub struct Known {
    members: Vec<KnownMember>,
    roll: Roll,
}

#[derive(Debug)]
pub(crate) struct KnownMember {
    pub(crate) facts: Arc<Facts>,
    pub(crate) precedence: Precedence,
    pub(crate) fingerprint: u128,
}

impl Known {
    pub fn new(cluster: &str, facts: impl IntoIterator<Item = Arc<Facts>>) -> Known {
        let key = HashKey::for_cluster(cluster);
        let member = |facts: Arc<Facts>| {
            let sum = record_checksum(&key, 1, &facts.bytes);
            let precedence = Precedence::new(1, Standing::Alive, sum);
            let fingerprint = member_fingerprint(&key, precedence);
            KnownMember { facts, precedence, fingerprint }
        };
        let members = Vec::from_iter(facts.into_iter().map(member));
        let roll = Roll::first(members.iter().map(|member| member.facts.id.short()));
        Known { members, roll }
    }

    pub(crate) fn members(&self) -> &[KnownMember] {
        &self.members
    }

    pub(crate) fn roll(&self) -> &Roll {
        &self.roll
    }
}
