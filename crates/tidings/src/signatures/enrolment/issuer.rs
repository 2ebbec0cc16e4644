//! Decides about applications, and signs certificates. It stores nothing, so any agent with the same
//! key can take its place.

use std::path::Path;
use std::sync::Arc;

use tidings_proto::View;
use tidings_proto::trust::certificate::{AuthorityId, Grant, NodeCertificate};
use tidings_proto::trust::delegation::Scope;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Flaw, PublicKey, Signer};

use super::Running;
use super::messages::{Answer, Application, most_urgent};
use crate::errors::Stopped;
use crate::signatures::FileError;
use crate::signatures::files::{self, Authorities};
use crate::signatures::growth::{aside_if_large, listed_bytes};
use crate::transport::secure::curve::SigningKey;

/// The key of an issuer, and what its node knows at this moment.
#[derive(Debug)]
pub struct Issuer<'a> {
    node: Running<'a>,
    key: Arc<SigningKey>,
    scope: Scope,
    cluster: String,
    authorities: Vec<PublicKey>,
    verifier: Arc<Verifier>,
}

/// The private key of an issuer.
#[derive(Clone, Debug)]
pub struct IssuerKey(Arc<SigningKey>);

/// Why a host gets no certificate.
#[derive(Debug, thiserror::Error)]
pub enum Denial {
    /// Asking again will not help.
    #[error("{0}")]
    Forbidden(String),
    /// A live member has the name, or the clocks differ.
    #[error("{0}")]
    Conflict(String),
    /// This agent cannot issue now.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Stopped> for Denial {
    fn from(stopped: Stopped) -> Denial {
        Denial::Unavailable(stopped.to_string())
    }
}

impl IssuerKey {
    /// Reads the file that [`Authority::delegate`](crate::signatures::Authority::delegate) writes.
    pub fn read(file: &Path) -> Result<IssuerKey, FileError> {
        files::read_issuer_key(file).map(|key| IssuerKey(Arc::new(key)))
    }

    /// Reads the text of such a file.
    pub fn parse(text: &str) -> Option<IssuerKey> {
        let mut key = None;
        let mut take = |word: &str, seed: &[u8]| {
            let read = SigningKey::new(seed.try_into().ok()?)?;
            (word == files::ISSUER_KEY && key.replace(read).is_none()).then_some(())
        };
        files::parse_lines(text, &mut take).ok()?;
        key.map(|key| IssuerKey(Arc::new(key)))
    }

    /// Sixteen hexadecimal digits that name it.
    pub fn id(&self) -> String {
        AuthorityId::of(&self.0.public_key()).to_string()
    }

    /// Whether the host claims to have a certificate from this issuer.
    pub fn is_named_in(&self, asked: &Application) -> bool {
        claimed(&self.0, asked).is_some()
    }
}

impl<'a> Issuer<'a> {
    /// Fails unless the node knows a delegation to this key that counts.
    pub async fn open(key: &IssuerKey, node: Running<'a>) -> Result<Issuer<'a>, Denial> {
        let unavailable = |why: &str| Denial::Unavailable(why.to_owned());
        let key = Arc::clone(&key.0);
        let known = node.0.query(|view, _| {
            let (trust, verifier) = view.trust().zip(view.verifier())?;
            Some((view.settings().cluster.clone(), trust.authorities.clone(), Arc::clone(verifier)))
        });
        let (cluster, authorities, verifier) =
            known.await?.ok_or_else(|| unavailable("signatures are off"))?;
        let scope = match verifier.issuer(AuthorityId::of(&key.public_key())) {
            Ok(delegation) => delegation.scope.clone(),
            Err(Flaw::Revoked) => return Err(unavailable(REVOKED)),
            Err(_) => return Err(unavailable(UNKNOWN)),
        };
        Ok(Issuer { node, key, scope, cluster, authorities, verifier })
    }

    /// Whether it signs with this key.
    pub fn has_key(&self, key: &IssuerKey) -> bool {
        self.key.public_key() == key.0.public_key()
    }

    /// What it may sign.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Fails if the state of the cluster forbids any enrolment.
    pub async fn check_cluster(&self) -> Result<(), Denial> {
        let scope = self.scope.clone();
        self.node.0.query(move |view, _| check_members(view, &scope)).await?
    }

    /// The answer to a host whose token allows its name and these services.
    pub async fn enrol(
        &self,
        asked: &Application,
        services: Vec<String>,
    ) -> Result<String, Denial> {
        self.check_cluster().await?;
        self.issue(asked, services).await
    }

    /// The answer to a host that has only its key. This goes on although the cluster forbids
    /// enrolments, or else all enrolled hosts would end.
    pub async fn renew(&self, asked: &Application) -> Result<String, Denial> {
        // By a renewal at another issuer, a certificate would escape the revocation of its own.
        let held = claimed(&self.key, asked);
        let refused = |why: &str| Denial::Forbidden(format!("no renewal: the certificate {why}"));
        let held = held.ok_or_else(|| refused("is for another issuer, key or name"))?;
        match self.verifier.check(&held, self.node.wall_ms().saturating_sub(GRACE_MS)) {
            Ok(()) => self.issue(asked, held.grant.services).await,
            Err(Flaw::Expired) => Err(refused("expired more than 30 days ago")),
            Err(flaw) => Err(refused(&format!("is {}", flaw.as_str()))),
        }
    }

    /// Fails unless the host has just proved that it holds a valid certificate from this issuer.
    pub fn check_holder(&self, asked: &Application) -> Result<(), Denial> {
        let now_ms = self.node.wall_ms();
        self.check_application(asked, now_ms)?;

        let held = claimed(&self.key, asked).ok_or(Flaw::Foreign);
        held.and_then(|held| self.verifier.check(&held, now_ms))
            .map_err(|flaw| Denial::Forbidden(format!("the certificate is {}", flaw.as_str())))
    }

    async fn issue(&self, asked: &Application, services: Vec<String>) -> Result<String, Denial> {
        let issued_ms = self.node.wall_ms();
        self.check_application(asked, issued_ms)?;
        let (name, key) = (asked.name.clone(), asked.key);
        self.node.0.query(move |view, _| check_name(view, &name, &key)).await??;
        let (name, expires_ms) = (asked.name.clone(), issued_ms + self.scope.lifetime_ms);
        let grant = Grant { name, issued_ms, expires_ms, roles: Vec::new(), services };
        let certificate = NodeCertificate::issue(&*self.key, key, grant).map_err(|error| {
            Denial::Forbidden(format!("{error}: expected a token with fewer rules for services"))
        })?;
        let mut listed = Authorities {
            keys: self.authorities.clone(),
            delegations: self.verifier.delegations().cloned().collect(),
            ..Authorities::default()
        };
        if asked.has_authorities {
            return Ok(Answer { certificate, listed }.text());
        }

        let verifier = Arc::clone(&self.verifier);
        let answer = move || {
            listed.revocations = most_urgent(verifier.revocations());
            Answer { certificate, listed }.text()
        };
        Ok(aside_if_large(listed_bytes(&self.verifier), answer).await)
    }

    fn check_application(&self, asked: &Application, now_ms: u64) -> Result<(), Denial> {
        let (Application { name, cluster, .. }, issuer) = (asked, &self.scope.issuer);
        let forbidden = |text: String| Err(Denial::Forbidden(text));
        if *cluster != self.cluster {
            return forbidden(format!("cluster {cluster:?}: expected {:?}", self.cluster));
        }
        if !self.scope.covers(name) {
            return forbidden(format!("{name:?} is not among the names of the issuer {issuer:?}"));
        }
        if self.verifier.is_revoked_for_issuers(name) {
            return forbidden(format!("{name:?} is revoked: give the host another name"));
        }
        // Within this, a new certificate is not due at once, and is renewed before it ends.
        let apart_ms = now_ms.abs_diff(asked.wall_ms);
        if apart_ms > self.scope.lifetime_ms / 4 {
            let apart = apart_ms.div_ceil(1000);
            return Err(Denial::Conflict(format!(
                "the clocks of {name:?} and of the issuer differ by {apart} s: correct them"
            )));
        }
        Ok(())
    }
}

/// The certificate in an application, if it names this issuer and the applicant. It may be forged.
fn claimed(issuer: &SigningKey, asked: &Application) -> Option<NodeCertificate> {
    let held = NodeCertificate::decode(&asked.certificate).ok()?;
    let is_own = held.key == asked.key && held.name() == asked.name;
    (is_own && held.authority == AuthorityId::of(&issuer.public_key())).then_some(held)
}

/// Failed members count, because they may return. Those that do not sign check no certificate.
fn check_members(view: &View<'_>, scope: &Scope) -> Result<(), Denial> {
    for member in view.members() {
        let Some(proof) = view.facts(member.id).and_then(|it| it.proof.clone()) else { continue };
        if !proof.certificate.grant.roles.is_empty() && scope.covers(&member.name) {
            return Err(Denial::Unavailable(format!(
                "the member {:?} has roles, and the issuer covers its name: revoke the issuer, and \
                 make one with --except",
                member.name
            )));
        }
    }
    Ok(())
}

fn check_name(view: &View<'_>, name: &str, key: &PublicKey) -> Result<(), Denial> {
    for member in view.members().filter(|it| it.name.eq_ignore_ascii_case(name)) {
        let held =
            view.facts(member.id).and_then(|it| Some(it.proof.as_ref()?.certificate.clone()));
        if held.as_ref().is_some_and(|it| !it.grant.roles.is_empty()) {
            return Err(Denial::Forbidden(format!("{name:?} is the name of a host with roles")));
        }
        if view.is_live(member.id) && held.is_none_or(|it| it.key != *key) {
            return Err(Denial::Conflict(format!("{name:?} is the name of a live member")));
        }
    }
    Ok(())
}

/// A host that was off can renew for this long after the expiry.
const GRACE_MS: u64 = 30 * 86_400_000;
const REVOKED: &str = "the issuer is revoked: make another with `tidings authority delegate`";
const UNKNOWN: &str = "the file of authorities lacks this issuer: copy that file again, and reload";
