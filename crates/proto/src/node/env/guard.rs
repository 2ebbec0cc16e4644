//! What a node that signs knows about certificates, and the limit on the time that it spends on the
//! signatures of each sender.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::Env;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::{Alarm, CommandError};
use crate::membership::facts::Facts;
use crate::membership::record::Standing;
use crate::membership::table::name_hash;
use crate::signed::SHADOWED;
use crate::signed::fingerprint::SignedFingerprint;
use crate::trust::certificate::Role;
use crate::trust::verifier::Verifier;
use crate::trust::{Flaw, Trust};

#[derive(Debug)]
pub(crate) struct Guard {
    pub trust: Trust,
    /// The driver holds a copy. It gets another address with each change.
    pub verifier: Arc<Verifier>,
    /// The members that administrators have removed: up to which incarnation, and to which standing.
    pub removals: BTreeMap<NodeId, (u64, Standing)>,
    /// The fingerprint of the signed state, for pings.
    pub fingerprint: SignedFingerprint,
    /// The last peer that has refused this node, unless another has accepted it since.
    pub refused_by: Option<(SocketAddr, Flaw)>,
    /// The last peer that has called its certificate revoked, and when.
    pub revoked_by: Option<(SocketAddr, Time)>,
    accepted_at: Time,
    /// The member that has sent the present input, if it is known, and its address.
    pub sender: (Option<Arc<Facts>>, SocketAddr),
    checks_left: usize,
    check_cost: Duration,
    /// Whether a signature of the present input was left unchecked.
    pub has_deferred: bool,
    /// For each sender, until when its checks are paid for.
    paid_until: BTreeMap<u64, Time>,
}

impl Guard {
    pub(crate) fn new(trust: Trust, verifier: Verifier, own: SocketAddr) -> Guard {
        Guard {
            trust,
            verifier: Arc::new(verifier),
            removals: BTreeMap::new(),
            fingerprint: SignedFingerprint::default(),
            refused_by: None,
            revoked_by: None,
            accepted_at: Time::ZERO,
            sender: (None, own),
            checks_left: 0,
            check_cost: CHECK_COST,
            has_deferred: false,
            paid_until: BTreeMap::new(),
        }
    }

    /// A peer has sent something that it gives only to a node which it accepts.
    pub(crate) fn on_accepted(&mut self, now: Time) {
        (self.refused_by, self.accepted_at) = (None, now);
    }

    /// Begins a packet.
    pub(crate) fn set_sender(&mut self, member: Option<Arc<Facts>>, from: SocketAddr) {
        (self.sender, self.checks_left) = ((member, from), CHECKS_PER_INPUT);
        (self.check_cost, self.has_deferred) = (CHECK_COST, false);
    }

    /// Why `require` refuses a member. This checks its signatures, unless that was done before.
    pub(crate) fn flaw_of(&self, facts: &Facts, wall_ms: u64) -> Option<Flaw> {
        facts.flaw(&self.verifier, wall_ms)
    }

    /// A member can have many identities, so its name pays. For a stranger, the address does.
    fn payer(&self) -> u64 {
        match &self.sender {
            (Some(member), _) => name_hash(&member.name),
            (None, from) => !name_hash(&from.ip().to_string()),
        }
    }

    fn charge(&mut self, cost: Duration, now: Time) -> bool {
        if self.paid_until.len() >= PAYERS_MAX {
            self.paid_until.retain(|_, until| *until > now);
        }
        let (payer, has_room) = (self.payer(), self.paid_until.len() < PAYERS_MAX);
        let until = self.paid_until.entry(if has_room { payer } else { 0 }).or_insert(now);
        let may = until.since(now) < CREDIT;
        if may {
            *until = now.max(*until) + cost;
        }
        may
    }
}

impl Env {
    pub(crate) fn requires_signatures(&self) -> bool {
        self.guard.as_ref().is_some_and(|guard| guard.trust.requires)
    }

    /// Whether this node requires signatures, and its own certificate has expired.
    pub(crate) fn has_expired(&self) -> bool {
        let trust = self.guard.as_ref().map(|guard| &guard.trust).filter(|trust| trust.requires);
        trust.is_some_and(|trust| trust.certificate.grant.expires_ms <= self.now.wall_ms)
    }

    /// One of the peers that refuse this node, if none accepts it.
    pub(crate) fn refusal(&self) -> Option<(SocketAddr, Flaw)> {
        let guard = self.guard.as_ref()?;
        let silence = self.now.mono.since(guard.accepted_at);
        guard.refused_by.filter(|_| silence >= self.config.probe_period * UNACCEPTED_PERIODS)
    }

    /// Whether readers of a keyspace see signed state, and not the entries of the replica.
    pub(crate) fn is_signed(&self, keyspace: &str) -> bool {
        self.guard.as_ref().is_some_and(|guard| {
            guard.trust.requires && SHADOWED.contains(&keyspace)
                || guard.trust.protected.iter().any(|name| name == keyspace)
        })
    }

    /// Whether the certificate of this node has a role.
    pub(crate) fn check_role(&self, role: Role, to: &'static str) -> Result<(), CommandError> {
        let has = self.guard.as_ref().is_some_and(|guard| guard.trust.certificate.has(role));
        if has { Ok(()) } else { Err(CommandError::Role { role: role.as_str(), to }) }
    }

    /// The present packet is a page that this node needs to join, and it asks for one at a time. So
    /// only forgeries cost the sender. Otherwise a fast node would drop a part, and fetch it again.
    pub(crate) fn waive_check_costs(&mut self) {
        self.guard.iter_mut().for_each(|guard| guard.check_cost = Duration::ZERO);
    }

    /// Whether the sender of the present packet may have one more signed thing checked.
    pub(crate) fn may_check(&mut self) -> bool {
        let Some(guard) = &mut self.guard else { return false };
        let may = guard.checks_left > 0 && guard.charge(guard.check_cost, self.now.mono);
        guard.checks_left -= usize::from(may);
        guard.has_deferred |= !may;
        self.stats.signatures_checked += u64::from(may);
        self.stats.signatures_deferred += u64::from(!may);
        may
    }

    /// Counts and reports something of the present packet that lacks a valid signature.
    pub(crate) fn reject(&mut self, what: &'static str, reason: impl ToString) {
        let Some(guard) = &self.guard else { return };
        let (sender, from) =
            (guard.sender.0.as_ref().map(|it| it.name.to_string()), guard.sender.1);
        self.stats.signatures_rejected += 1;
        self.alarm(Alarm::Rejected { what, reason: reason.to_string(), sender, from });
    }

    /// Reports something about a member that an unknown authority has signed. That is no forgery: during
    /// a change of the authority, the sender may have read the new file earlier than this node.
    pub(crate) fn report_foreign(&mut self, name: &str) {
        let Some(from) = self.guard.as_ref().map(|guard| guard.sender.1) else { return };
        let (name, reason) = (Some(name.to_owned()), Flaw::Foreign.to_string());
        self.alarm(Alarm::Uncertified {
            name,
            from,
            reason,
            is_refused: self.requires_signatures(),
        });
    }

    /// Like `reject`, after a wrong signature. No honest member sends one, so it costs the sender much.
    pub(crate) fn reject_forgery(&mut self, what: &'static str) {
        if let Some(guard) = &mut self.guard {
            guard.charge(FORGERY_COST, self.now.mono);
        }
        self.reject(what, "a signature is wrong");
    }
}

/// A peer that accepts this node is heard within this many probe periods.
const UNACCEPTED_PERIODS: u32 = 3;
/// A check takes up to a tenth of a millisecond. An input with more signatures leaves the rest to a
/// later sync.
const CHECKS_PER_INPUT: usize = 400;
/// A sender gets 2,000 checks a second, or four wrong signatures, after a burst of two seconds' worth.
const CHECK_COST: Duration = Duration::from_micros(500);
const FORGERY_COST: Duration = Duration::from_millis(250);
const CREDIT: Duration = Duration::from_secs(2);
/// Senders with a debt. Further ones share one account.
const PAYERS_MAX: usize = 4096;
