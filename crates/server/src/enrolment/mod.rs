//! Gets this agent its certificates and secrets from issuers, and lets it issue them.

mod asking;
mod following;
pub mod groups;
mod issuing;
mod kept;
mod listening;
mod renewing;
mod revoked;

use std::path::PathBuf;
use std::sync::Arc;

use tidings::Node;
use tidings::signatures::enrolment::{Application, Denial, Issuer, IssuerKey};
use tokio::sync::watch;

pub use self::asking::{Call, Https, Transport};
use self::groups::{Edition, Group};
pub use self::issuing::Issuing;
use self::kept::Kept;
pub use self::listening::is_enrolled;
pub use self::renewing::Enrolled;
use crate::config::Settings;
use crate::failure::Failure;

/// What the routes know about enrolment.
pub struct Enrolment {
    issuer_key: Option<PathBuf>,
    issuing: watch::Sender<Option<Arc<Issuing>>>,
    trouble: watch::Sender<Option<String>>,
}

/// With what a host asks for a certificate.
#[derive(Clone, Copy)]
pub enum Claim<'a> {
    Token(&'a [u8]),
    Certificate,
}

/// How well an issuer suits an application, the best first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Claimed,
    CoversName,
    /// It might be the right one, so the host should wait.
    Unusable,
    Other,
}

impl Enrolment {
    pub fn read(settings: &Settings) -> Result<Arc<Enrolment>, Failure> {
        let issuer_key = settings.signatures.enrolment.issuer_key.clone();
        if let Some(file) = &issuer_key {
            IssuerKey::read(file).map_err(|e| Failure::Misuse(format!("issuer_key {e}")))?;
        }
        let issuing = watch::Sender::new(Issuing::read(settings)?.map(Arc::new));
        Ok(Arc::new(Enrolment { issuer_key, issuing, trouble: watch::Sender::new(None) }))
    }

    pub fn issuing(&self) -> Option<Arc<Issuing>> {
        self.issuing.borrow().clone()
    }

    pub fn edition(&self) -> Option<Edition> {
        self.issuing().map(|issuing| issuing.notice.edition)
    }

    /// Returns whether the edition has changed.
    pub fn replace(&self, issuing: Option<Issuing>) -> bool {
        let before = self.edition();
        self.issuing.send_replace(issuing.map(Arc::new));
        before != self.edition()
    }

    pub fn is_issuer(&self) -> bool {
        self.issuer_key.is_some() || self.issuing().is_some()
    }

    /// The one of this agent's issuers that should answer.
    pub async fn issuer<'a>(
        &self,
        node: &'a Node,
        asked: &Application,
        claim: Claim<'_>,
    ) -> Result<Issuer<'a>, Denial> {
        let mut found = Vec::new();
        for (group, key) in self.keys() {
            let is_claimed = match claim {
                Claim::Token(token) => group.is_some_and(|group| group.has_token(token)),
                Claim::Certificate => key.as_ref().is_ok_and(|key| key.is_named_in(asked)),
            };
            let issuer = open(key, node).await;
            let fit = match &issuer {
                _ if is_claimed => Fit::Claimed,
                Ok(issuer) if issuer.scope().covers(asked.name()) => Fit::CoversName,
                Ok(_) => Fit::Other,
                Err(_) => Fit::Unusable,
            };
            found.push((fit, issuer));
        }

        let best = found.into_iter().min_by(|(one, _), (other, _)| one.cmp(other));
        best.ok_or_else(|| Denial::Forbidden("this agent has no groups".to_owned()))?.1
    }

    /// Why this agent enrols nobody with one of its keys.
    pub async fn obstacle(&self, node: &Node) -> Option<String> {
        for (group, key) in self.keys() {
            let checked = async { open(key, node).await?.check_cluster().await };
            if let Err(denial) = checked.await {
                let place = group.map(|group| format!("in the group {:?}, ", group.name));
                return Some(format!("{}{denial}", place.unwrap_or_default()));
            }
        }
        None
    }

    /// Why this agent could not renew or store its certificate at the last attempt.
    pub fn trouble(&self) -> Option<String> {
        self.trouble.borrow().clone()
    }

    /// That of `issuer_key` comes first, because a host without a group's token means that one.
    fn keys(&self) -> Vec<(Option<Group>, Result<IssuerKey, Denial>)> {
        let own = self.issuer_key.iter().map(|file| {
            let key = IssuerKey::read(file);
            (None, key.map_err(|error| Denial::Unavailable(format!("issuer_key: {}", error.fault))))
        });
        let groups = self.issuing().map(|issuing| issuing.groups.clone()).unwrap_or_default();
        own.chain(groups.into_iter().map(|(group, key)| (Some(group), Ok(key)))).collect()
    }
}

/// Checks the files as a start would. Returns whether the agent gets its certificate from issuers,
/// so that it may be missing or expired now.
pub fn check(settings: &Settings) -> Result<bool, Failure> {
    Enrolment::read(settings)?;
    if let Some(place) = &settings.signatures.enrolment.following {
        let listed =
            kept::link_of_image(place).map_err(Failure::Misuse)?.authorities(&place.authorities);
        listed.map_err(|error| Failure::Misuse(error.to_string()))?;
    }
    Ok(renewing::applicant(settings)?.is_some())
}

/// Brings edits of the image's files into those that a host of a group reads instead.
pub fn derive_files(settings: &Settings) -> Result<(), Failure> {
    let Some(place) = &settings.signatures.enrolment.following else { return Ok(()) };
    Kept::restore(place).map(drop).map_err(Failure::Misuse)
}

async fn open(key: Result<IssuerKey, Denial>, node: &Node) -> Result<Issuer<'_>, Denial> {
    Issuer::open(&key?, node.for_enrolment()).await
}
