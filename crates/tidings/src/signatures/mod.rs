//! Certificates and signatures, with which a member can speak only for itself.
//!
//! An [`Authority`] issues a certificate for each node. A node gets it through
//! [`Builder::signatures`](crate::Builder::signatures), together with the file that lists the trusted
//! authorities and their revocations. Such a node also needs a keyring.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let [keyring, key, authorities, certificate] = ["k", "a", "b", "c"].map(|it| dir.path().join(it));
//! # tidings::keyring::add_key(&keyring, "")?;
//! use tidings::Node;
//! use tidings::signatures::{Authority, Role, Signatures, Signing, Terms};
//!
//! let authority = Authority::create(&key, &authorities)?;
//! authority.issue(&Terms::new("web-1").service("web").role(Role::Publisher), &certificate)?;
//!
//! let signing = Signing::new(Signatures::Require, &certificate, &authorities).protect("config");
//! let node = Node::builder("web-1").keyring(&keyring).signatures(signing).start().await?;
//! node.joined().await?;
//! node.keyspace("config").publish([("limit", "100")]).await?;
//! assert_eq!(node.keyspace("config").get("limit").await?, Some(b"100".to_vec()));
//! # Ok(()) }
//! ```

mod authority;
mod documents;
mod editing;
#[doc(hidden)]
pub mod enrolment;
mod files;
mod for_agent;
#[doc(hidden)]
pub mod growth;
mod issued;
mod issuers;
mod joined;
mod links;
mod losses;
mod offers;
mod reload;
#[cfg(all(feature = "encryption", feature = "_trials"))]
#[doc(hidden)]
pub mod repeatable;
mod status;
#[doc(hidden)]
pub mod succession;
#[cfg(all(test, feature = "encryption", feature = "_trials"))]
mod tests;
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) mod trials;

use std::path::PathBuf;
use std::sync::Arc;

use tidings_proto::io::CommandError;
pub use tidings_proto::trust::certificate::Role;
pub use tidings_proto::trust::{Flaw, Signatures};
use tidings_proto::trust::{PublicKey, Trust};
use tokio::sync::oneshot;

pub use self::authority::{Authority, Issued, Terms};
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) use self::files::read_authority_key;
pub use self::files::read_certificate;
pub(crate) use self::for_agent::missed_by_revocations;
pub use self::issuers::{IssuerStatus, IssuerTerms};
pub(crate) use self::status::revoked_names;
pub use self::status::{CertificateStatus, Published, SignatureStatus};
use crate::driver::DriverRequest;
use crate::driver::signing::SigningRequest;
pub use crate::errors::signing::{Document, FileError, FileFault, Refused, SigningError};
use crate::errors::{Error, Stopped};
use crate::kv::Keyspace;
use crate::transport::secure::curve;

/// How a node signs: its mode, its two files, and its protected keyspaces.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Signing {
    pub(crate) mode: Signatures,
    pub(crate) certificate: PathBuf,
    authorities: PathBuf,
    protected: Vec<String>,
}

impl Signing {
    /// With [`Signatures::Off`], the files are not read.
    pub fn new(
        mode: Signatures,
        certificate: impl Into<PathBuf>,
        authorities: impl Into<PathBuf>,
    ) -> Signing {
        let (certificate, authorities) = (certificate.into(), authorities.into());
        Signing { mode, certificate, authorities, protected: Vec::new() }
    }

    /// Shows in this keyspace only what a publisher has signed; see [`Keyspace::publish`].
    pub fn protect(mut self, keyspace: impl Into<String>) -> Signing {
        self.protected.push(keyspace.into());
        self
    }

    /// Reads both files, and checks their form.
    pub fn check(&self) -> Result<(), SigningError> {
        self.read([0; 32]).map(drop)
    }

    pub(crate) fn read(&self, exchange: PublicKey) -> Result<Trust, SigningError> {
        let files::Holder { seed, certificate, delegation } =
            files::read_holder(&self.certificate)?;
        let key = files::signing_key(&self.certificate, &seed)?;
        let mut listed = files::read_authorities(&self.authorities)?;
        listed.delegations.extend(delegation);
        Ok(Trust {
            requires: self.mode == Signatures::Require,
            verify: curve::verify,
            signer: Arc::new(key),
            certificate: Arc::new(certificate),
            exchange,
            revocations: listed.take_trusted_revocations(),
            delegations: listed.trusted_delegations(),
            authorities: listed.keys,
            protected: self.protected.clone(),
        })
    }

    pub(crate) fn refused(&self, refused: CommandError) -> SigningError {
        SigningError::Refused { path: self.certificate.clone(), refused }
    }
}

impl Keyspace {
    /// Replaces all keys of this protected keyspace, as one version that this node signs. Other nodes
    /// show it once they have all of it. Of two versions, the one that was signed later wins whole.
    /// Returns the number of the version, when it is safe on this node.
    ///
    /// # Errors
    ///
    /// Fails unless [`Signing::protect`] names the keyspace and the certificate of this node has
    /// [`Role::Publisher`], for more than 100,000 keys or 16 MiB, and if the version of the cluster is
    /// more than an hour ahead of this node's clock.
    pub async fn publish<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = (K, V)>,
    ) -> Result<u64, Error> {
        let keys =
            keys.into_iter().map(|(key, value)| (key.as_ref().into(), value.as_ref().into()));
        let (keyspace, keys, (reply, replied)) =
            (self.name.clone(), keys.collect(), oneshot::channel());
        let request = SigningRequest::Publish { keyspace, keys, reply };
        self.node.send_request(DriverRequest::Signing(request)).await?;
        match replied.await.map_err(|_| Stopped)?? {
            tidings_proto::io::Reply::Written { timestamp, .. } => Ok(timestamp.wall_ms()),
            other => unreachable!("a version is answered by its number, not {other:?}"),
        }
    }
}
