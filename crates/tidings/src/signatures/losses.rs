//! Finds what a node would lose by a reload of its certificate or its authorities.

use tidings_proto::View;
use tidings_proto::base::policy::{ACL, BOOTSTRAPPED};
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Flaw, Trust};

use super::documents::dropped_by;
use super::status::has_unsigned_externals;
use super::{Refused, Signing, SigningError};

impl Signing {
    /// Fails if this node would lose anything by `trust`, other than what that revokes.
    pub(super) fn check_losses(
        &self,
        view: &View<'_>,
        trust: &Trust,
        wall_ms: u64,
    ) -> Result<(), SigningError> {
        let Some(mut verifier) = view.verifier().map(|it| Verifier::clone(it)) else {
            return Ok(());
        };
        verifier.set_authorities(&trust.authorities);
        trust.revocations.iter().for_each(|revocation| verifier.revoke(revocation.clone()));
        trust.delegations.iter().for_each(|delegation| verifier.delegate(delegation.clone()));
        let members =
            if trust.requires { cut_off_by(view, &verifier, wall_ms) } else { Vec::new() };
        if !members.is_empty() {
            return Err(SigningError::CutsOff { members });
        }
        if trust.requires && has_unsigned_externals(view) {
            return Err(SigningError::HidesExternals);
        }
        if trust.requires && has_unsigned_policies(view) {
            return Err(SigningError::HidesPolicies);
        }
        let documents = dropped_by(view, &verifier, wall_ms);
        if !documents.is_empty() {
            return Err(SigningError::DropsDocuments { documents });
        }
        self.check_offers(view, trust)
    }
}

fn has_unsigned_policies(view: &View<'_>) -> bool {
    let mut records = view.entries(ACL, b"").filter(|it| *it.key != *BOOTSTRAPPED);
    !view.is_signed(ACL)
        && records.any(|it| view.signed_entry(ACL, &it.key).and_then(|it| it.value) != it.value)
}

/// The other live members that this verifier would refuse, unless they are revoked. Those that are
/// refused already do not count, or members that expire together would hold up each renewal.
fn cut_off_by(view: &View<'_>, verifier: &Verifier, now: u64) -> Vec<Refused> {
    let me = view.me().id;
    let requires = view.trust().is_some_and(|trust| trust.requires);
    let others = view.members().filter(|it| it.id != me && view.is_live(it.id));
    let refused = others.filter_map(|member| {
        let facts = view.facts(member.id)?;
        let flaw = facts.flaw(verifier, now)?;
        let is_refused = requires && view.flaw_of(&facts, now).is_some();
        (flaw != Flaw::Revoked && !is_refused).then_some(Refused { name: member.name, flaw })
    });
    refused.collect()
}
