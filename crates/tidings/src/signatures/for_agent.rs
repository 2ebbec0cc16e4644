//! What the agent needs to check and to reload its settings. Any release may change it.

use tidings_proto::Config;
use tidings_proto::trust::Signatures;
use tokio::sync::oneshot;

use super::{Signing, SigningError, files};
use crate::driver::DriverRequest;
use crate::driver::signing::SigningRequest;
use crate::errors::Stopped;
use crate::node::Node;

#[doc(hidden)]
impl Signing {
    /// Whether a node of this name could start now, as far as that shows without its data directory.
    pub fn check_for(&self, name: &str, config: &Config, wall_ms: u64) -> Result<(), SigningError> {
        if self.mode == Signatures::Off {
            return Ok(());
        }
        tidings_proto::Node::check_trust(&self.read([0; 32])?, name, config, wall_ms)
            .map_err(|refused| self.refused(refused))
    }
}

#[doc(hidden)]
impl Node {
    /// Takes only the revocations from the file of authorities, and only those of the authorities
    /// that this node trusts already. So a reload that is refused holds up no revocation.
    pub async fn reload_revocations(&self, signing: &Signing) -> Result<(), SigningError> {
        let Some(trust) = self.query(|view, _| view.trust().cloned()).await? else { return Ok(()) };
        let (mut trust, listed) = (Box::new(trust), files::read_authorities(&signing.authorities)?);
        let keys = trust.authorities.clone();
        trust.revocations = files::Authorities { keys, ..listed }.trusted_revocations();
        let ((reply, replied), signing) = (oneshot::channel(), signing.clone());
        let request = SigningRequest::Replace { trust, signing, force: true, reply };
        self.send_request(DriverRequest::Signing(request)).await?;
        replied.await.map_err(|_| Stopped)?
    }
}
