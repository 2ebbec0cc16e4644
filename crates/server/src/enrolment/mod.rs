//! Gets this agent its certificates from issuers, and reports what keeps it from renewing or issuing.

mod asking;
mod renewing;

use std::path::PathBuf;
use std::sync::Arc;

use tidings::Node;
use tidings::signatures::enrolment::{Denial, Issuer};
use tokio::sync::watch;

pub use self::asking::{Call, Https, Transport};
pub use self::renewing::Enrolled;
use crate::config::Settings;
use crate::failure::Failure;

/// What the routes know about enrolment.
pub struct Enrolment {
    issuer_key: Option<PathBuf>,
    trouble: watch::Sender<Option<String>>,
}

impl Enrolment {
    pub fn read(settings: &Settings) -> Result<Arc<Enrolment>, Failure> {
        let issuer_key = settings.signatures.enrolment.issuer_key.clone();
        if let Some(file) = &issuer_key {
            Issuer::check_file(file).map_err(|e| Failure::Misuse(format!("issuer_key {e}")))?;
        }
        Ok(Arc::new(Enrolment { issuer_key, trouble: watch::Sender::new(None) }))
    }

    /// `None` if this agent is no issuer.
    pub async fn issuer<'a>(&self, node: &'a Node) -> Option<Result<Issuer<'a>, Denial>> {
        Some(Issuer::open(self.issuer_key.as_ref()?, node.for_enrolment()).await)
    }

    /// Why this agent enrols nobody although it has the key of an issuer.
    pub async fn obstacle(&self, node: &Node) -> Option<String> {
        let checked = match self.issuer(node).await? {
            Ok(issuer) => issuer.check_cluster().await,
            Err(denial) => Err(denial),
        };
        checked.err().map(|denial| denial.to_string())
    }

    /// Why this agent could not renew or store its certificate at the last attempt.
    pub fn trouble(&self) -> Option<String> {
        self.trouble.borrow().clone()
    }
}

/// Checks the files as a start would. Returns whether the agent gets its certificate from issuers,
/// so that it may be missing or expired now.
pub fn check(settings: &Settings) -> Result<bool, Failure> {
    Enrolment::read(settings)?;
    Ok(renewing::applicant(settings)?.is_some())
}
