//! The methods of a node for signatures.

use super::Node;
use crate::errors::Stopped;
use crate::mutex::locked;
use crate::signatures::enrolment::Running;
use crate::signatures::growth::{aside_if_large, listed_bytes};
use crate::signatures::{
    SignatureStatus, Signing, SigningError, missed_by_revocations, revoked_names,
};

impl Node {
    /// Reads the certificate and the authorities again, and changes to the mode and the protected
    /// keyspaces of `signing`. New revocations spread to all members. After an error nothing has changed.
    ///
    /// # Errors
    ///
    /// Unless `force` is set, fails with [`SigningError::CutsOff`] if the node would refuse a live
    /// member for any other reason than a revocation, and with [`SigningError::LacksRole`] or
    /// [`SigningError::MembersLackRoles`] if it would cease to take itself or another member as a
    /// voter or as a store. It then also fails with [`SigningError::DropsDocuments`] and
    /// [`SigningError::DropsRole`].
    pub async fn reload_signatures(
        &self,
        signing: &Signing,
        force: bool,
    ) -> Result<(), SigningError> {
        self.handle.hosted(signing.reload(&self.handle, force)).await
    }

    /// The mode and the certificate of this node, and what it knows about those of others.
    pub async fn signatures(&self) -> Result<SignatureStatus, Stopped> {
        let host = self.shared().host.clone();
        let status = self.query(move |view, _| SignatureStatus::of(view, host.wall_ms())).await?;
        Ok(SignatureStatus { revoked: self.revoked_names().await?, ..status })
    }
}

#[doc(hidden)]
impl Node {
    /// As [`Node::signatures`], but without the long lists: `revoked`, `members` and `documents`.
    pub async fn signature_summary(&self) -> Result<SignatureStatus, Stopped> {
        let (host, mirror) = (self.shared().host.clone(), self.shared().mirror.clone());
        let summary = self.query(move |view, _| {
            SignatureStatus::summary(view, &locked(&mirror.tag_groups), host.wall_ms())
        });
        summary.await
    }

    /// The list `revoked` of [`Node::signatures`].
    pub async fn revoked_names(&self) -> Result<Vec<String>, Stopped> {
        let Some(verifier) = self.query(|view, _| view.verifier().cloned()).await? else {
            return Ok(Vec::new());
        };
        let bytes = listed_bytes(&verifier);
        Ok(self.handle.hosted(aside_if_large(bytes, move || revoked_names(&verifier))).await)
    }

    /// This node, as enrolment needs it.
    pub fn for_enrolment(&self) -> Running<'_> {
        Running(&self.handle)
    }

    /// Takes only the revocations from the file of authorities, and only those of the authorities
    /// that this node trusts already. So a reload that is refused holds up no revocation.
    pub async fn reload_revocations(&self, signing: &Signing) -> Result<(), SigningError> {
        self.handle.hosted(signing.reload_revocations(&self.handle)).await
    }

    /// The live members whose name is revoked, but whose certificate is from the future. A revocation
    /// that went by a clock has missed it.
    pub async fn missed_by_revocations(&self) -> Result<Vec<String>, Stopped> {
        self.query(|view, _| missed_by_revocations(view)).await
    }
}
