//! Finds the nodes that offer to vote or to store, although their certificates lack the role.

use tidings_proto::View;
use tidings_proto::io::Member;
use tidings_proto::trust::Trust;
use tidings_proto::trust::certificate::{NodeCertificate, Role};

use super::{Signing, SigningError};
use crate::members::{STORE_TAG, VOTER_TAG};

impl Signing {
    /// Whether this node may use `trust` for the roles that it is set up for. Only `Require`
    /// refuses.
    pub(crate) fn check_roles(
        &self,
        trust: &Trust,
        needed: impl IntoIterator<Item = Role>,
    ) -> Result<(), SigningError> {
        for role in needed.into_iter().filter(|role| !trust.certificate.has(*role)) {
            let error = SigningError::LacksRole { path: self.certificate.clone(), role };
            if trust.requires {
                return Err(error);
            }
            tracing::warn!("signatures = require would refuse the {error}");
        }
        Ok(())
    }

    /// Whether a running node can change to `trust` without a loss of voters, stores or roles. What is
    /// refused already does not count, or a member could prevent the reload that revokes it.
    pub(crate) fn check_offers(&self, view: &View<'_>, trust: &Trust) -> Result<(), SigningError> {
        let (me, required) = (view.me(), view.trust().filter(|before| before.requires));
        let has_had = |role: &Role| required.is_none_or(|before| before.certificate.has(*role));
        self.check_roles(trust, offered(&me).filter(has_had))?;
        let mut members = lacking_roles(view, view.members());
        members.retain(|(name, _)| *name != me.name);
        if trust.requires && required.is_none() && !members.is_empty() {
            return Err(SigningError::MembersLackRoles { members });
        }
        let mut roles = view.trust().into_iter().flat_map(|before| &before.certificate.grant.roles);
        match roles.find(|role| !trust.certificate.has(**role)) {
            Some(&role) => Err(SigningError::DropsRole { path: self.certificate.clone(), role }),
            None => Ok(()),
        }
    }
}

/// Those of these members that live and sign, each with a role that it offers without having it. In order.
pub(super) fn lacking_roles(
    view: &View<'_>,
    members: impl Iterator<Item = Member>,
) -> Vec<(String, Role)> {
    let mut found = Vec::new();
    for member in members.filter(|member| view.is_live(member.id)) {
        let Some(facts) = view.facts(member.id) else { continue };
        let Some(certificate) = facts.proof.as_ref().map(|it| &*it.certificate) else { continue };
        found.extend(lacked(&member, certificate).map(|role| (member.name.clone(), role)));
    }
    found.sort();
    found
}

fn lacked(member: &Member, certificate: &NodeCertificate) -> impl Iterator<Item = Role> {
    offered(member).filter(|role| !certificate.has(*role))
}

fn offered(member: &Member) -> impl Iterator<Item = Role> {
    let offers = [(VOTER_TAG, Role::Voter), (STORE_TAG, Role::Store)].into_iter();
    offers.filter(|(tag, _)| member.tag(tag).is_some()).map(|(_, role)| role)
}
