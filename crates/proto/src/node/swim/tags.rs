//! Changes the tags of this node, and gives room of their own to those that report its condition.
//!
//! The record without these *status tags* has a lower limit than the record with them.
//! Those that do not fit wait for room.

use std::collections::{BTreeMap, BTreeSet};

use super::own_record::{check_tags, own_facts};
use super::vetting::signed_facts;
use super::{Swim, SwimCx};
use crate::base::limited;
use crate::base::policy::{CORRECTIONS_TAG, is_reserved};
use crate::dissemination::queue::Topic;
use crate::io::{CommandError, MemberChange};
use crate::limits::TAGS_MAX;
use crate::membership::facts::{Facts, RecordRoom};
use crate::membership::record::{SPARE_INCARNATIONS, Standing};
use crate::membership::table::ME;
use crate::node::env::status_tags::{STATUS_TAGS, is_status_tag};
use crate::node::env::{Env, Phase};

type TagValues = BTreeMap<Box<str>, Box<str>>;

#[derive(Clone, Debug, Default)]
pub(super) struct OwnTags {
    /// The status tags that this node wants to show.
    pub status: TagValues,
    /// The other reserved tags whose last change did not fit.
    refused: BTreeSet<String>,
}

/// Takes the status tags out of those with which a node starts.
pub(crate) fn take_status_tags(tags: &mut Vec<(String, String)>) -> TagValues {
    let status = tags.extract_if(.., |(name, _)| is_status_tag(name));
    status.map(|(name, value)| (name.into(), value.into())).collect()
}

/// The signed facts of a node's first record. It has the status tags if they fit, so that a start
/// needs no second update.
pub(crate) fn first_facts(
    env: &Env,
    own: Facts,
    status: &TagValues,
    incarnation: u64,
) -> Result<Facts, CommandError> {
    let sealed = |facts: Facts| {
        let facts = signed_facts(env, &facts, incarnation, Standing::Alive)?.unwrap_or(facts);
        check_short(&facts).map(|()| facts)
    };
    if status.is_empty() {
        return sealed(own);
    }

    let mut wanted = own.clone();
    wanted.tags.extend(status.clone());
    unsigned(&wanted).and_then(sealed).or_else(|_| sealed(own))
}

/// Encodes facts whose fields were changed.
fn unsigned(wanted: &Facts) -> Result<Facts, CommandError> {
    let Facts { protocol, id, ref name, addr, boot, accepted, replaces, ref tags, .. } = *wanted;
    own_facts(protocol, id, name, addr, boot, accepted, replaces, tags)
}

/// Refuses facts that leave no room for status tags.
fn check_short(facts: &Facts) -> Result<(), CommandError> {
    let bytes = facts.bytes.len();
    match facts.proof {
        _ if RecordRoom::Short.fits(facts) => Ok(()),
        _ if facts.tags.len() > TAGS_MAX => {
            Err(CommandError::Full { what: limited::TAGS, max: TAGS_MAX })
        }
        Some(_) => Err(CommandError::SignedFactsLength { bytes }),
        None => Err(CommandError::FactsLength { bytes }),
    }
}

impl Swim {
    pub(crate) fn refused_tags(&self) -> impl Iterator<Item = &str> {
        self.own_tags.refused.iter().map(String::as_str)
    }

    pub(crate) fn begin_with_status(&mut self, status: TagValues) {
        self.own_tags.status = status;
    }

    /// A new identity shows the status tags of the old one from its first probe period on.
    pub(crate) fn inherit_tags(&mut self, old: &Swim) {
        self.own_tags.clone_from(&old.own_tags);
    }
}

impl SwimCx<'_> {
    /// Changes the tags of this node. Returns whether its record differs from before.
    pub(crate) fn set_tags(
        &mut self,
        set: Vec<(String, String)>,
        unset: Vec<String>,
    ) -> Result<bool, CommandError> {
        check_tags(&set, &self.env.config.zones)?;

        let mut wanted = Facts::clone(self.swim.me());
        let mut status = self.swim.own_tags.status.clone();
        let mut reserved = Vec::new();
        let removals = unset.into_iter().map(|name| (name, None));
        for (name, value) in
            removals.chain(set.into_iter().map(|(name, value)| (name, Some(value))))
        {
            let tags = if is_status_tag(&name) { &mut status } else { &mut wanted.tags };
            match value {
                Some(value) => tags.insert(name.as_str().into(), value.into()),
                None => tags.remove(name.as_str()),
            };
            if is_reserved(&name) && !is_status_tag(&name) {
                self.swim.own_tags.refused.remove(&name);
                reserved.push(name);
            }
        }

        let facts = self.fitted(wanted, &status).inspect_err(|_| {
            let refused = &mut self.swim.own_tags.refused;
            refused.extend(reserved.into_iter().take(TAGS_MAX - refused.len()));
        })?;

        // Corrections cannot wait. After an error, their author tries shorter ones.
        if let Some(corrections) = status.get(CORRECTIONS_TAG)
            && !facts.tags.contains_key(CORRECTIONS_TAG)
            && (self.swim.me().tags.contains_key(CORRECTIONS_TAG)
                || self.swim.own_tags.status.get(CORRECTIONS_TAG) != Some(corrections))
        {
            return Err(CommandError::FactsLength { bytes: facts.bytes.len() + corrections.len() });
        }

        let differs = facts.tags != self.swim.me().tags;
        if differs {
            self.publish_tags(facts)?;
        }
        self.swim.own_tags.status = status;
        Ok(differs)
    }

    /// Runs once in a probe period, and shows the status tags that the first record has left out.
    pub(super) fn review_tags(&mut self) {
        let me = self.swim.me();
        let is_waiting = self.swim.own_tags.status.keys().any(|name| !me.tags.contains_key(name));
        if self.env.phase != Phase::Running || !is_waiting {
            return;
        }

        let reviewed = match self.fitted(Facts::clone(me), &self.swim.own_tags.status) {
            Ok(facts) if facts.tags == me.tags => return,
            fitted => fitted.and_then(|facts| self.publish_tags(facts)),
        };
        // The disk may have failed. The next period tries again.
        self.env.stats.record_limit += u64::from(reviewed.is_err());
    }

    /// Encodes these facts with as many of the status tags as there is room for.
    pub(super) fn fitted(
        &self,
        mut wanted: Facts,
        status: &TagValues,
    ) -> Result<Facts, CommandError> {
        wanted.tags.retain(|name, _| !is_status_tag(name));
        let mut facts = self.encoded(&wanted)?;
        check_short(&facts)?;

        for (name, value) in STATUS_TAGS.iter().filter_map(|name| status.get_key_value(*name)) {
            let mut longer = facts.clone();
            longer.tags.insert(name.clone(), value.clone());
            if let Ok(longer) = self.encoded(&longer)
                && RecordRoom::Long.fits(&longer)
            {
                facts = longer;
            }
        }
        Ok(facts)
    }

    fn encoded(&self, wanted: &Facts) -> Result<Facts, CommandError> {
        let facts = unsigned(wanted)?;
        Ok(signed_facts(self.env, &facts, 0, Standing::Alive)?.unwrap_or(facts))
    }

    fn publish_tags(&mut self, facts: Facts) -> Result<(), CommandError> {
        let corrects = facts.tags.get(CORRECTIONS_TAG) != self.swim.me().tags.get(CORRECTIONS_TAG);
        let left = self.env.incarnations_after(self.swim.incarnation);
        if left <= SPARE_INCARNATIONS && !corrects {
            return Err(CommandError::DiskFailed);
        }

        self.install_own_facts(facts)?;
        self.update_own_record(Standing::Alive);
        self.gossip().publish(Topic::Member, u64::from(ME));
        self.env.reserve(self.swim.incarnation);
        self.member_event(MemberChange::Update, ME);
        Ok(())
    }
}
