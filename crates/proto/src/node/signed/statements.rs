//! Takes in revocations and delegations.

use std::sync::Arc;

use crate::io::{Alarm, Event};
use crate::node::signed::SignedCx;
use crate::signed::inventory::{Inventory, Statement};
use crate::trust::Flaw;
use crate::trust::certificate::AuthorityId;
use crate::trust::delegation::{Delegation, REVOKED_ISSUER};
use crate::trust::revocation::Revocation;
use crate::wire::codec::Decoded;

impl SignedCx<'_> {
    /// Handles a delegation from a peer. Returns whether it is new.
    pub(crate) fn on_delegation(&mut self, body: &[u8]) -> Decoded<bool> {
        let delegation = Delegation::decode(body)?;
        if self.guard().verifier.has_delegation(&delegation)
            || !self.may_check(delegation.authority)
        {
            return Ok(false);
        }
        let checked = self.guard().verifier.check_delegation(&delegation);
        match checked {
            Ok(()) => self.delegate(delegation),
            Err(Flaw::Forged) => self.env.reject_forgery("a delegation"),
            Err(_) => self.env.report_foreign(&delegation.scope.issuer),
        }
        Ok(checked.is_ok())
    }

    /// Adds a delegation that was checked.
    pub(crate) fn delegate(&mut self, delegation: Delegation) {
        if self.guard().verifier.has_delegation(&delegation) {
            return;
        }
        self.pass_on(Statement::delegating(&delegation));
        self.store_delegation(&delegation);
        Arc::make_mut(&mut self.guard_mut().verifier).delegate(delegation);
        self.signed.review_soon();
    }

    /// Handles a revocation from a peer. Returns whether it is new.
    pub(crate) fn on_revocation(&mut self, body: &[u8]) -> Decoded<bool> {
        let revocation = Revocation::decode(body)?;
        if !self.guard().verifier.lacks(&revocation) || !self.may_check(revocation.authority) {
            return Ok(false);
        }
        let checked = self.guard().verifier.check_revocation(&revocation);
        match checked {
            Ok(()) => self.revoke(revocation),
            Err(Flaw::Forged) => self.env.reject_forgery("a revocation"),
            Err(_) => self.env.report_foreign(&revocation.name),
        }
        Ok(checked.is_ok())
    }

    /// Adds a revocation that was checked.
    pub(crate) fn revoke(&mut self, revocation: Revocation) {
        if !self.guard().verifier.lacks(&revocation) {
            return;
        }

        let earlier = self.guard().verifier.revocation(revocation.authority, &revocation.name);
        if let Some(earlier) = earlier.map(Statement::revoking) {
            self.change_inventory(|inventory| inventory.remove_statement(&earlier));
        }

        // Each rotation revokes an issuer, which is no host and has never had the keyring.
        let is_news = self.pass_on(Statement::revoking(&revocation));
        if is_news && !revocation.name.starts_with(REVOKED_ISSUER) {
            let alarm = Alarm::Revoked { name: revocation.name.clone() };
            self.env.out.event(Event::Alarm(alarm));
        }

        self.signed.revoked.on_revocation(&revocation.name, self.env.now.mono);
        self.store_revocation(&revocation);
        Arc::make_mut(&mut self.guard_mut().verifier).revoke(revocation);
        self.signed.review_soon();
    }

    /// Only the statements of trusted authorities are passed on, so this follows a change of those.
    pub(super) fn review_statements(&mut self) {
        let verifier = Arc::clone(&self.guard().verifier);
        let authorities = Vec::from_iter(verifier.authorities());
        if self.signed.filed_authorities == authorities {
            return;
        }

        let mut filed = std::mem::replace(&mut self.signed.filed_authorities, authorities.clone());
        if filed.iter().any(|id| !authorities.contains(id)) {
            self.change_inventory(Inventory::remove_all_statements);
            filed.clear();
        }
        self.forget_retired();

        // A new authority must not cost the time to file all revocations of the old one again.
        let revocations =
            verifier.revocations().filter(|revocation| !filed.contains(&revocation.authority));
        let statements = revocations
            .map(Statement::revoking)
            .chain(verifier.delegations().map(Statement::delegating));
        self.change_inventory(|inventory| {
            statements.for_each(|statement| inventory.add_statement(statement));
        });
    }

    /// The statement of a foreign authority is refused without a check. If it were charged for, many of
    /// them would break off each comparison at the same place.
    fn may_check(&mut self, authority: AuthorityId) -> bool {
        let is_trusted = self.guard().verifier.authorities().any(|trusted| trusted == authority);
        !is_trusted || self.env.may_check()
    }

    /// Returns whether it is pushed as news. Those that a new node finds in its file or fetches first
    /// are old, and so are most of a large batch.
    fn pass_on(&mut self, statement: Statement) -> bool {
        if self.signed.filed_authorities.contains(&statement.authority) {
            self.change_inventory(|inventory| inventory.add_statement(statement.clone()));
        }
        self.signed.is_synced() && self.signed.fresh.add_statement(statement, self.env.now.mono)
    }
}
