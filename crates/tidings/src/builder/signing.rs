//! What a start does for signatures: it reads the files, and gives the node an identity that is bound
//! to its name.

use tidings_proto::io::CommandError;
use tidings_proto::trust::{Trust, bound_id, is_bound};
use tidings_proto::{Config, NodeId};

use super::{Builder, random};
use crate::errors::StartError;
use crate::host::Host;
use crate::host::disk::{Disk, DiskEvent, Recovered};
use crate::signatures::{Signatures, Signing, SigningError};
use crate::transport::secure::curve::ExchangeKey;
use crate::transport::secure::keyring::Keyring;

impl Builder {
    /// Signs what this node says, and checks what others say; see [`signatures`](crate::signatures).
    /// This needs a [keyring](Builder::keyring). At its first start with signatures, a node with a data
    /// directory takes a new [identity](crate::Node::id) and keeps its data.
    pub fn signatures(mut self, signing: Signing) -> Builder {
        self.signing = Some(signing).filter(|signing| signing.mode != Signatures::Off);
        self
    }

    /// Refuses to start without signatures in a data directory that was used with them. This exists
    /// for the agent, in whose settings a line can be lost.
    #[doc(hidden)]
    pub fn refuse_forgotten_signatures(mut self) -> Builder {
        self.refuses_signed_dir = true;
        self
    }

    pub(super) fn check_unsigned(&self, stored: &Recovered) -> Result<(), StartError> {
        let is_checked = self.refuses_signed_dir && self.signing.is_none();
        match self.data_dir.as_ref().filter(|_| is_checked) {
            Some(dir) if is_bound(stored.id, &self.name) || stored.has_signed => {
                Err(SigningError::Forgotten { path: dir.clone() }.into())
            }
            _ => Ok(()),
        }
    }

    /// Checks all that needs no data directory, so that a refused start leaves the directory as it is.
    pub(super) fn read_trust(
        &self,
        host: &Host,
        keyring: &Keyring,
        config: &Config,
    ) -> Result<Option<(Trust, ExchangeKey)>, StartError> {
        let Some(signing) = &self.signing else { return Ok(None) };
        let exchange = ExchangeKey::new(&random(host)?).filter(|_| !keyring.plain);
        let exchange = exchange.ok_or(SigningError::NoKeyring)?;
        let trust = signing.read(exchange.public())?;

        // The core checks the older revocations, unless the data directory has them. Checking them
        // here too would add seconds to each start.
        let revocations = trust.revocations.iter().rev().take(CHECKED_EARLY).cloned().collect();
        let recent = Trust { revocations, ..trust.without_revocations() };
        tidings_proto::Node::check_trust(&recent, &self.name, config, host.wall_ms())
            .map_err(|refused| signing.refused(refused))?;
        #[cfg(feature = "consensus")]
        signing.check_roles(&trust, self.consensus.role())?;
        #[cfg(feature = "store")]
        signing.check_roles(&trust, self.store.role())?;
        Ok(Some((trust, exchange)))
    }

    pub(super) fn draw_id(&self, host: &Host) -> Result<NodeId, StartError> {
        let id = NodeId(random(host)?);
        Ok(if self.signing.is_some() { bound_id(&self.name, id) } else { id })
    }

    /// Replaces a stored identity that a node which signs cannot have. Returns the stored one.
    pub(super) async fn bind_identity(
        &self,
        disk: &mut Option<Box<dyn Disk>>,
        recovered: &mut Recovered,
        fresh_id: NodeId,
    ) -> Result<NodeId, StartError> {
        let stored = recovered.id;
        let is_unbound = self.signing.is_some() && !is_bound(stored, &self.name);
        let (Some(open), Some(path)) = (disk.as_mut().filter(|_| is_unbound), &self.data_dir)
        else {
            return Ok(stored);
        };
        open.renew(fresh_id, stored);
        let failure = match std::future::poll_fn(|cx| open.poll_event(cx)).await {
            Some(DiskEvent::Renewed { id, pairs }) => {
                (recovered.id, recovered.replaces, recovered.pairs) = (id, Some(stored), pairs);
                return Ok(stored);
            }
            Some(DiskEvent::Failed { fault, .. }) => {
                StartError::DataDir { path: path.clone(), reason: fault }
            }
            _ => StartError::Refused(CommandError::DiskFailed),
        };
        if let Some(disk) = disk.take() {
            disk.close().await; // the next start finds the directory free
        }
        Err(failure)
    }

    /// Why the core did not start. Its data directory may hold the revocation of its certificate.
    pub(super) fn refused(&self, refused: CommandError) -> StartError {
        match (&self.signing, &refused) {
            (Some(signing), CommandError::Certificate { .. }) => signing.refused(refused).into(),
            _ => StartError::Refused(refused),
        }
    }
}

/// The last revocations of the file, which are checked before the data directory is opened.
const CHECKED_EARLY: usize = 1000;
