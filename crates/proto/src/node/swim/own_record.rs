//! Changes and publishes this node's own record, and answers the records of others about it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::base::limited;
use crate::config::Zones;
use crate::dissemination::queue::Topic;
use crate::dissemination::trail::Provenance;
use crate::io::{Alarm, CommandError, Event, MemberChange};
use crate::limits::{FACTS_BYTES_MAX, LONG_TAGS_MAX, NAME_BYTES_MAX, TAGS_MAX};
use crate::membership::facts::Facts;
use crate::membership::record::{Precedence, Record, Standing, record_checksum};
use crate::membership::retention::{RETENTION_TAG, parse_retention};
use crate::membership::table::ME;
use crate::node::env::Phase;
use crate::node::swim::SwimCx;
use crate::node::swim::vetting::signed_facts;
use crate::trust::Trust;

impl SwimCx<'_> {
    /// Handles a record about this node that another member sent. Refutes what is wrong, and
    /// detects another process with our identity.
    pub(super) fn on_own_record(&mut self, record: &Record<'_>) {
        let mine = self.swim.table.precedence(ME);
        if record.precedence() <= mine || self.env.phase != Phase::Running {
            return;
        }
        let facts = self.swim.facts.decode(record.facts).ok();
        let other_process = record.standing == Standing::Alive
            && facts.as_ref().is_none_or(|facts| facts.boot != self.env.boot);
        // Of two processes with one identity, the one that joined first keeps it.
        let came_later = facts.is_some_and(|facts| facts.accepted > self.swim.me().accepted);
        if record.standing == Standing::Retired || other_process && !came_later {
            let alarm = Alarm::IdentityTaken { id: self.env.id };
            return self.env.out.event(Event::Alarm(alarm));
        }
        match record.standing {
            Standing::Failed => self.refute_accusers(record.incarnation, &record.accusers),
            _ => self.refute(record.incarnation),
        }
        self.swim.note_own_verdict(record.incarnation);
    }

    /// Gossips this node's record at its current incarnation.
    pub(crate) fn announce(&mut self, standing: Standing) {
        self.update_own_record(standing);
        let trail = Provenance::here(self.env.now.mono);
        self.gossip().broadcast(Topic::Member, u64::from(ME), trail);
        self.env.reserve(self.swim.incarnation);
    }

    /// Updates this node's own entry in the table at its current incarnation.
    pub(crate) fn update_own_record(&mut self, standing: Standing) {
        let signed = signed_facts(self.env, self.swim.me(), self.swim.incarnation, standing);
        let signed = signed.expect("each change of the facts has checked that their proof fits");
        let facts = signed.map(|facts| self.swim.facts.intern(facts));
        let bytes = &facts.as_ref().unwrap_or(self.swim.me()).bytes;
        let sum = record_checksum(&self.env.key, self.swim.incarnation, bytes);
        let precedence = Precedence::new(self.swim.incarnation, standing, sum);
        self.swim.table.update(ME, facts, precedence, self.env.now.mono, &mut self.swim.rng_probe);
    }

    /// Signs with this certificate and in this mode from now on, and announces them if they are new.
    pub(crate) fn change_trust(&mut self, trust: Trust) -> Result<(), CommandError> {
        let Some(guard) = &mut self.env.guard else { return Ok(()) };
        let old = std::mem::replace(&mut guard.trust, trust);
        let new = &guard.trust;
        if (&old.certificate, old.requires) == (&new.certificate, new.requires) {
            return Ok(());
        }
        if let Err(error) = self.change_own_facts(|_| {}) {
            self.env.guard.iter_mut().for_each(|guard| guard.trust = old.clone());
            return Err(error);
        }
        // Syncs that failed for the old certificate must not delay the next one.
        self.swim.members_pace.settled();
        self.swim.members_pace.next = self.env.now.mono;
        self.announce(Standing::Alive);
        self.member_event(MemberChange::Update, ME);
        Ok(())
    }

    /// Announces that this node replaces an older identity.
    pub(crate) fn replace_identity(&mut self, old: NodeId) -> Result<(), CommandError> {
        self.change_own_facts(|facts| facts.replaces = Some(old))?;
        self.announce(Standing::Alive);
        Ok(())
    }

    pub(crate) fn set_address(&mut self, addr: SocketAddr) -> Result<(), CommandError> {
        if addr == self.swim.me().addr {
            return Ok(());
        }
        self.change_own_facts(|facts| facts.addr = addr)?;
        self.announce(Standing::Alive);
        self.member_event(MemberChange::Update, ME);
        Ok(())
    }

    /// Changes this node's own facts and raises its incarnation.
    fn change_own_facts(&mut self, change: impl FnOnce(&mut Facts)) -> Result<(), CommandError> {
        let mut me = Facts::clone(self.swim.me());
        change(&mut me);
        let facts = self.fitted(me, &self.swim.own_tags.status)?;
        self.install_own_facts(facts)
    }

    pub(super) fn install_own_facts(&mut self, facts: Facts) -> Result<(), CommandError> {
        if self.env.incarnations_after(self.swim.incarnation) == 0 {
            return Err(CommandError::DiskFailed);
        }
        self.retire_replaced(&facts);
        self.swim.incarnation += 1;
        let facts = self.swim.facts.intern(facts);
        let precedence = self.swim.table.precedence(ME);
        self.swim.table.update(
            ME,
            Some(facts),
            precedence,
            self.env.now.mono,
            &mut self.swim.rng_probe,
        );
        Ok(())
    }
}

pub(crate) fn own_facts(
    protocol: u8,
    id: NodeId,
    name: &str,
    addr: SocketAddr,
    boot: u64,
    accepted: Hlc,
    replaces: Option<NodeId>,
    tags: &BTreeMap<Box<str>, Box<str>>,
) -> Result<Facts, CommandError> {
    if tags.len() > LONG_TAGS_MAX {
        return Err(CommandError::Full { what: limited::TAGS, max: TAGS_MAX });
    }
    let bytes = name.len() + tags.iter().map(|(k, v)| k.len() + v.len() + 4).sum::<usize>();
    let too_long = || CommandError::FactsLength { bytes };
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(too_long());
    }
    Facts::of_version(protocol, id, name, addr, boot, accepted, replaces, tags)
        .map_err(|_| too_long())
}

pub(crate) fn check_tags(tags: &[(String, String)], zones: &Zones) -> Result<(), CommandError> {
    for (key, value) in tags {
        let in_zone = key == "zone";
        let expected = if key.is_empty() || key.len() > 128 {
            format!("a name of 1 to 128 bytes, not {}", key.len()).into()
        } else if in_zone && !(1..=128).contains(&value.len()) {
            format!("a zone of 1 to 128 bytes, not {value:?}").into()
        } else if in_zone && !zones.allow(value) {
            format!("one of {zones}, not {value:?}").into()
        } else if key == RETENTION_TAG && parse_retention(value).is_none() {
            format!("a time such as 90s, 5m or 2h, not {value:?}").into()
        } else if value.len() > FACTS_BYTES_MAX {
            let bytes = value.len();
            format!("at most {FACTS_BYTES_MAX} bytes for the name and all tags, not {bytes}").into()
        } else {
            continue;
        };
        return Err(CommandError::Tag { key: key.clone(), expected });
    }
    Ok(())
}
