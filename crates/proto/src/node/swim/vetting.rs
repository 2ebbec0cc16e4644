//! Signs this node's record and accusations, and decides what counts of those of others.
//!
//! Under `require`, a member's own signature must cover its facts, its incarnation and its standing.
//! Only a failure is the word of others, who sign it as accusers. Every node concludes by itself that
//! a member was removed or replaced, from the signed removal or the record of the successor.

use std::sync::Arc;

use crate::base::id::NodeId;
use crate::io::{Alarm, CommandError};
use crate::membership::charge::Charge;
use crate::membership::facts::Facts;
use crate::membership::record::{Accusers, Cause, Precedence, Record, Standing};
use crate::membership::table::{ME, Slot, Table};
use crate::node::env::{Env, Phase, Source};
use crate::node::swim::{MemberNotice, Swim, SwimCx};
use crate::trust::{Flaw, TaggedSignature, is_bound, untagged};

/// The facts with a proof for this incarnation and standing, if the node signs.
pub(crate) fn signed_facts(
    env: &Env,
    facts: &Facts,
    incarnation: u64,
    standing: Standing,
) -> Result<Option<Facts>, CommandError> {
    let sign = |trust| facts.signed(trust, &env.config.cluster, incarnation, standing as u8);
    let signed = env.guard.as_ref().map(|guard| sign(&guard.trust));
    signed.transpose().map_err(|bytes| CommandError::SignedFactsLength { bytes })
}

impl Swim {
    /// Whether a member signs with a certificate that counts now.
    pub(crate) fn is_certified(&self, slot: Slot, env: &Env) -> bool {
        let (facts, now) = (self.table.facts(slot), env.now.wall_ms);
        let guard = env.guard.as_ref().filter(|_| facts.proof.is_some());
        guard.is_some_and(|guard| guard.flaw_of(facts, now).is_none())
    }

    /// Whether a record is exactly what this node holds. Only then may it be passed on unchanged,
    /// because its receiver blames this node for a forgery. Its accusers may not have been checked.
    pub(crate) fn vouches_for(&self, record: &[u8]) -> bool {
        Record::decode(record).is_ok_and(|record| {
            self.table.find(record.id).is_some_and(|slot| {
                let facts = self.table.facts(slot);
                let standing = facts.proof.as_ref().map(|proof| proof.standing);
                (self.table.precedence(slot), &*facts.bytes) == (record.precedence(), record.facts)
                    && standing == Some(record.standing as u8)
            })
        })
    }

    /// Whether an identity can have ended: an administrator has removed it, or a later process has
    /// its name. Without `require`, the word of any member is enough.
    pub(super) fn may_be_retired(&self, slot: Slot, env: &Env) -> bool {
        let Some(guard) = env.guard.as_ref().filter(|guard| guard.trust.requires) else {
            return true;
        };
        let old = self.table.facts(slot);
        let mut ended = guard.removals.get(&old.id).is_some_and(|it| it.1 == Standing::Retired);
        self.table.each_named(&old.name, |other| ended |= self.table.facts(other).succeeds(old));
        ended
    }

    /// Whether `new` may name this identity as the one that it replaces.
    pub(super) fn may_replace(&self, new: &Facts, old: NodeId, env: &Env) -> bool {
        let is_namesake = |slot| self.table.facts(slot).name == new.name;
        !env.requires_signatures()
            || self.table.find(old).map_or_else(|| is_bound(old, &new.name), is_namesake)
    }
}

/// Whether another identity under the same name is among the accusers.
pub(super) fn has_accused(table: &Table, accuser: NodeId, accusers: &Accusers) -> bool {
    let Some(slot) = table.find(accuser) else { return false };
    let name = &table.facts(slot).name;
    accusers.iter().any(|(other, _)| other != accuser && is_bound(other, name))
}

impl SwimCx<'_> {
    /// Whether a record that would win may be applied. `found` is the member that it is about.
    pub(super) fn admits(&mut self, found: Option<Slot>, record: &Record<'_>, via: Source) -> bool {
        if self.env.guard.is_none() {
            return true;
        }
        let has_same = |&slot: &Slot| {
            self.swim.table.precedence(slot).facts_sum() == record.precedence().facts_sum()
        };
        let known = found.filter(has_same).map(|slot| Arc::clone(self.swim.table.facts(slot)));
        let Some(facts) = known.or_else(|| self.read_facts(record)) else { return false };
        // The store of facts forgets them, and the result of their check, once nothing holds them.
        self.swim.vetted = Some(Arc::clone(&facts));
        let is_absent = found.is_none_or(|slot| slot != ME && !self.swim.table.is_live(slot));
        let at_ms = match &facts.proof {
            // A node that joins must count an expired member among the failed ones, as its peers do.
            Some(proof) if is_absent && !record.standing.is_live() => {
                self.env.now.wall_ms.min(proof.certificate.grant.expires_ms.saturating_sub(1))
            }
            _ => self.env.now.wall_ms,
        };
        let is_certified = self.vet_facts(&facts, record.standing.is_live(), at_ms);
        if !self.env.requires_signatures() {
            return true;
        }
        let Some(proof) = facts.proof.as_ref().filter(|_| is_certified) else { return false };
        // A node lists the members of its disk as failed, at the incarnation 0.
        let is_unmet = record.incarnation == 0 && !record.standing.is_live();
        if record.incarnation != proof.incarnation && !is_unmet {
            self.env.reject(RECORD, "its member has not signed this incarnation");
            return false;
        }
        let is_signed = match record.standing {
            Standing::Alive | Standing::Failed => proof.standing == Standing::Alive as u8,
            Standing::Leaving => proof.standing != Standing::Alive as u8,
            // This node refutes what is wrong about itself.
            Standing::Left => proof.standing != Standing::Alive as u8 || found == Some(ME),
            Standing::Retired => found.is_some_and(|it| self.swim.may_be_retired(it, self.env)),
        };
        // An honest peer's table also has conclusions whose reasons have not arrived here yet.
        // It pushes them only to the address of their member, or if it is in `warn`.
        let is_here = found == Some(ME) || facts.addr == self.swim.me().addr;
        let is_other = |slot| !is_here && self.swim.table.is_live(slot);
        let requires =
            |id| Some(self.swim.table.facts(self.swim.slot_of(id)?).proof.as_ref()?.requires);
        if !is_signed
            && found.is_some_and(is_other)
            && via.sender().and_then(requires) == Some(true)
        {
            self.env.reject(RECORD, "its member has not signed this standing");
        }
        is_signed || (record.incarnation, record.standing) == UNMET
    }

    /// For a record that `admits` has just refused.
    pub(super) fn is_alive_but_expired(&self, record: &Record<'_>) -> bool {
        let facts = self.swim.vetted.as_ref().filter(|facts| facts.id == record.id);
        let proof = facts.and_then(|facts| facts.proof.as_ref());
        record.standing == Standing::Alive
            && proof.is_some_and(|it| it.certificate.grant.expires_ms <= self.env.now.wall_ms)
    }

    /// For a record about this node that `admits` has just refused. After a rollback of the disk, peers
    /// can hold a higher incarnation under an earlier certificate, and would never take the present one.
    pub(super) fn outbid_uncertified(&mut self, record: &Record<'_>) {
        let facts = self.swim.vetted.as_ref().filter(|facts| facts.id == record.id);
        let Some(proof) = facts.and_then(|facts| facts.proof.as_ref()) else { return };
        let Some(guard) = &self.env.guard else { return };

        let screen = |certificate| guard.verifier.screen(certificate, self.env.now.wall_ms);
        let is_renewed =
            screen(&proof.certificate).is_err() && screen(&guard.trust.certificate).is_ok();
        let is_higher = record.precedence() > self.swim.table.precedence(ME);
        if is_renewed && is_higher && self.env.phase == Phase::Running {
            self.refute(record.incarnation);
        }
    }

    /// Checks the certificate and the signature of facts, and reports a live member with a flaw.
    fn vet_facts(&mut self, facts: &Facts, is_live: bool, at_ms: u64) -> bool {
        let Some(guard) = &self.env.guard else { return false };
        let is_costly = facts.proof.as_ref().is_some_and(|proof| {
            !proof.is_checked() && guard.verifier.screen(&proof.certificate, at_ms).is_ok()
        });
        if is_costly && !self.env.may_check() {
            return false;
        }
        let flaw = self.env.guard.as_ref().and_then(|guard| guard.flaw_of(facts, at_ms));
        match flaw {
            None => return true,
            Some(Flaw::Forged) => self.env.reject_forgery(RECORD),
            // After a late renewal, peers still have the earlier record of this node.
            Some(Flaw::Expired) if facts.id == self.env.id => {}
            Some(flaw) if is_live => self.report_uncertified(facts, flaw),
            Some(_) => {}
        }
        false
    }

    fn report_uncertified(&mut self, facts: &Facts, flaw: Flaw) {
        let is_refused = self.env.requires_signatures();
        let (name, from) = (Some(facts.name.to_string()), facts.addr);
        self.env.alarm(Alarm::Uncertified { name, from, reason: flaw.to_string(), is_refused });
    }

    /// This node as the only accuser of a member.
    pub(super) fn own_accusation(
        &self,
        subject: NodeId,
        incarnation: u64,
        cause: Cause,
    ) -> Accusers {
        let charge = Charge { subject, incarnation, cause };
        let signature = self.env.guard.as_ref().map(|it| charge.sign(&it.trust, &it.verifier));
        let mut accusers = Accusers::default();
        accusers.add_signed(self.env.id, cause, signature);
        accusers
    }

    /// Under `require`, only the accusers that are certified members and have signed.
    pub(super) fn vet_accusers(
        &mut self,
        subject: NodeId,
        at: u64,
        accusers: Accusers,
    ) -> Accusers {
        if !self.env.requires_signatures() {
            return accusers;
        }
        let case = self.swim.table.find(subject).and_then(|slot| self.swim.judge.case_at(slot, at));
        let (known, mut vetted) = (case.map(|case| case.accusers.clone()), Accusers::default());
        for (accuser, cause, signature) in accusers.signed() {
            let is_known = known
                .iter()
                .flat_map(Accusers::signed)
                .map(|(accuser, cause, signature)| (accuser, cause.code(), signature))
                .any(|it| signature.is_some() && it == (accuser, cause.code(), signature));
            let charge = Charge { subject, incarnation: at, cause };
            if !has_accused(&self.swim.table, accuser, &vetted)
                && (is_known || self.has_signed(accuser, charge, signature))
            {
                vetted.add_signed(accuser, cause, signature.copied());
            }
        }
        vetted
    }

    fn has_signed(
        &mut self,
        accuser: NodeId,
        charge: Charge,
        signature: Option<&TaggedSignature>,
    ) -> bool {
        let slot = self.swim.table.find(accuser).filter(|&it| self.swim.is_certified(it, self.env));
        let Some(proof) = slot.and_then(|slot| self.swim.table.facts(slot).proof.clone()) else {
            return false;
        };
        let Some(signature) = signature else {
            self.env.reject(ACCUSATION, "its accuser has not signed it");
            return false;
        };
        let Some(signature) = untagged(&proof.certificate.key, signature) else { return false };
        if !self.env.may_check() {
            return false;
        }
        let is_signed = self.env.guard.as_ref().is_some_and(|guard| {
            charge.is_signed(&proof.certificate.key, signature, &guard.verifier)
        });
        if !is_signed {
            self.env.reject_forgery(ACCUSATION);
        }
        is_signed
    }

    /// Gives up the members whose certificate does not count any more, and reports those whose
    /// certificate has expired since `reviewed_ms`. Each node does this by itself, so nothing is sent.
    pub(crate) fn expel_uncertified(&mut self, reviewed_ms: u64) {
        if !self.env.requires_signatures() {
            return;
        }
        let (table, now) = (&self.swim.table, self.env.now.wall_ms);
        let flaw = |slot| self.env.guard.as_ref()?.flaw_of(table.facts(slot), now);
        let members = table.live().iter().chain(table.lost());
        let flawed: Vec<_> = members.filter_map(|&slot| Some((slot, flaw(slot)?))).collect();
        for (slot, flaw) in flawed {
            let (facts, old) =
                (self.swim.table.facts(slot).clone(), self.swim.table.precedence(slot));
            let expiry = facts.proof.as_ref().map(|proof| proof.certificate.grant.expires_ms);
            let expiry = expiry.filter(|_| flaw == Flaw::Expired);
            let is_new = expiry.map_or(old.standing.is_live(), |at_ms| at_ms > reviewed_ms);
            if is_new && flaw != Flaw::Revoked {
                self.report_uncertified(&facts, flaw);
            }
            if !may_return(flaw) {
                self.swim.notices.push(MemberNotice::Released(facts.id));
            }

            // Probes find an expired member first, as in a partition. If its clock is behind, it
            // needs that time to notice that it is alone, and to give up what it owns.
            let patience_ms = self.timeouts().max.as_millis() as u64;
            let standing = match old.standing {
                _ if !may_return(flaw) => Standing::Left,
                _ if expiry.is_some_and(|at_ms| now < at_ms + patience_ms) => continue,
                Standing::Alive => Standing::Failed,
                Standing::Leaving => Standing::Left,
                _ => continue,
            };
            if standing == Standing::Failed {
                self.accept_failure(slot, old.incarnation, &Accusers::NONE);
            }
            self.install(slot, None, Precedence::new(old.incarnation, standing, old.sum), None);
        }
    }

    /// Follows a change of whether the peers accept this node.
    pub(crate) fn on_acceptance_changed(&mut self) {
        self.swim.notices.push(MemberNotice::OwnStanding);
    }

    /// Applies an administrator's removal of a member, unless the member lives or has been back.
    pub(crate) fn apply_removal(&mut self, id: NodeId) {
        let removal = self.env.guard.as_ref().and_then(|guard| guard.removals.get(&id).copied());
        let Some((slot, (incarnation, standing))) = self.swim.table.find(id).zip(removal) else {
            return;
        };
        let table = &self.swim.table;
        let is_over = standing == Standing::Retired || table.incarnation(slot) <= incarnation;
        if slot != ME && !table.is_live(slot) && table.standing(slot) < standing && is_over {
            self.change_standing(slot, standing);
        }
    }
}

/// Whether a member with this flaw counts as failed, and not as gone. It may still run and own
/// resources, and it returns with another certificate.
pub(super) fn may_return(flaw: Flaw) -> bool {
    !matches!(flaw, Flaw::Revoked | Flaw::Forged)
}

const UNMET: (u64, Standing) = (0, Standing::Failed);
const RECORD: &str = "a member record";
const ACCUSATION: &str = "an accusation";
