//! Gives a running node new certificates, authorities and revocations.

use tidings_proto::View;
use tidings_proto::trust::{Signatures, Trust};
use tokio::sync::oneshot;

use super::{Signing, SigningError, files};
use crate::driver::signing::SigningRequest;
use crate::driver::{DriverRequest, Handle};
use crate::errors::Stopped;

impl Signing {
    pub(crate) async fn reload(&self, node: &Handle, force: bool) -> Result<(), SigningError> {
        let exchange = node.query(|view, _| view.trust().map(|trust| trust.exchange)).await?;
        let trust = match (exchange, self.mode) {
            (None, Signatures::Off) => return Ok(()),
            (Some(exchange), Signatures::Warn | Signatures::Require) => self.read(exchange)?,
            _ => return Err(SigningError::NeedsRestart),
        };
        self.replace_trust(node, trust, force).await
    }

    pub(crate) async fn reload_revocations(&self, node: &Handle) -> Result<(), SigningError> {
        let Some(mut trust) = node.query(|view, _| view.trust().cloned()).await? else {
            return Ok(());
        };
        let listed = files::read_authorities(&self.authorities)?;
        let keys = trust.authorities.clone();
        trust.revocations = files::Authorities { keys, ..listed }.trusted_revocations();
        self.replace_trust(node, trust, true).await
    }

    async fn replace_trust(
        &self,
        node: &Handle,
        trust: Trust,
        force: bool,
    ) -> Result<(), SigningError> {
        let signing = self.clone();
        let check = Box::new(move |view: &View<'_>, trust: &Trust, wall_ms| match force {
            true => Ok(()),
            false => signing.check_losses(view, trust, wall_ms),
        });
        let (reply, replied) = oneshot::channel();
        let request = SigningRequest::Replace { trust: Box::new(trust), check, reply };
        node.send_request(DriverRequest::Signing(request)).await?;
        replied.await.map_err(|_| Stopped)??.map_err(|refused| self.refused(refused))
    }
}
