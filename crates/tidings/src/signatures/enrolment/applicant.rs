//! The side of a host that enrols: it has the key, checks what issuers answer, and keeps its file and
//! its node in step with the latest certificate.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tidings_files::{Replacement, private};
use tidings_proto::View;
use tidings_proto::base::hash::content_address;
use tidings_proto::io::CommandError;
use tidings_proto::trust::certificate::{AuthorityId, NodeCertificate};
use tidings_proto::trust::delegation::Delegation;
use tidings_proto::trust::verifier::Verifier;
use tidings_proto::trust::{Flaw, PublicKey, Signer, Trust};
use tokio::sync::oneshot;
use zeroize::Zeroizing;

use super::Running;
use super::messages::{Answer, Application};
use crate::driver::DriverRequest;
use crate::driver::signing::SigningRequest;
use crate::errors::Stopped;
use crate::signatures::authority::random_seed;
use crate::signatures::files::{self, Holder, line, unwritable};
use crate::signatures::links::Link;
use crate::signatures::{FileError, Signing, SigningError};
use crate::transport::secure::curve::{self, SigningKey};

/// A host that gets its certificates from issuers.
#[derive(Clone)]
pub struct Applicant {
    signing: Signing,
    cluster: String,
    name: String,
    seed: Zeroizing<[u8; 32]>,
    key: Arc<SigningKey>,
    /// Only a host that knows none takes them from an answer, so no issuer can add one later.
    authorities: Vec<PublicKey>,
    held: Option<Held>,
}

#[derive(Clone)]
struct Held {
    certificate: Arc<NodeCertificate>,
    delegation: Delegation,
}

impl Applicant {
    /// Reads the files that exist, and writes none. `None` if the certificate is from an authority.
    pub fn open(
        signing: &Signing,
        cluster: &str,
        name: &str,
    ) -> Result<Option<Applicant>, FileError> {
        let file = &signing.certificate;
        let (mut seed, mut held) = (random_seed().map_err(unwritable(file))?, None);
        if exists(file)? {
            let Holder { seed: stored, certificate, delegation } = files::read_holder(file)?;
            let Some(delegation) = delegation else { return Ok(None) };
            // An image of a machine may bring along the file of the host that it was made from.
            if certificate.name() == name {
                (seed, held) =
                    (stored, Some(Held { certificate: Arc::new(certificate), delegation }));
            }
        }
        let authorities = match exists(&signing.authorities)? {
            true => files::read_authorities(&signing.authorities)?.keys,
            false => Vec::new(),
        };
        let key = Arc::new(files::signing_key(file, &seed)?);
        let (signing, cluster, name) = (signing.clone(), cluster.to_owned(), name.to_owned());
        Ok(Some(Applicant { signing, cluster, name, seed, key, authorities, held }))
    }

    /// That of its certificate, if it has one.
    pub fn lifetime(&self) -> Option<Duration> {
        self.held.as_ref().map(|held| Duration::from_millis(held.delegation.scope.lifetime_ms))
    }

    /// The id of the issuer of its certificate, if it has one.
    pub fn issuer(&self) -> Option<String> {
        self.held.as_ref().map(|held| held.delegation.id.to_string())
    }

    /// Checks answers against these authorities, which its node may not have yet.
    pub fn trust(&mut self, link: &Link) {
        self.authorities.clone_from(&link.keys);
    }

    /// The text to send to an issuer.
    pub fn application(&self, wall_ms: u64) -> String {
        let certificate =
            self.held.as_ref().map_or_else(Vec::new, |it| it.certificate.bytes().to_vec());
        let (cluster, name, key) = (self.cluster.clone(), self.name.clone(), self.key.public_key());
        let has_authorities = !self.authorities.is_empty();
        Application { cluster, name, key, wall_ms, certificate, has_authorities }.text(&*self.key)
    }

    /// Takes the certificate of an answer if it is valid, and keeps the earlier one otherwise.
    pub fn accept(&mut self, answer: &str, wall_ms: u64) -> Result<(), String> {
        let answer = Answer::read(answer).ok_or("the answer is no certificate")?;
        let Answer { certificate, listed } = &answer;
        if certificate.key != self.key.public_key() || certificate.name() != self.name {
            return Err("the answer is for another host".to_owned());
        }
        let delegation = listed.delegations.iter().find(|it| it.id == certificate.authority);
        let delegation = delegation.ok_or("the answer names no issuer")?.clone();
        let (mut verifier, is_first) =
            (Verifier::new(&self.cluster, curve::verify), self.authorities.is_empty());
        verifier.set_authorities(if is_first { &listed.keys } else { &self.authorities });
        let refused = |flaw: Flaw| format!("the answer is refused: {flaw}");
        verifier.check_delegation(&delegation).map_err(refused)?;
        verifier.delegate(delegation.clone());
        verifier.check(certificate, wall_ms).map_err(refused)?;
        if is_first {
            let (file, text) = (&self.signing.authorities, answer.authorities());
            let write = |()| Replacement::begin_public(file)?.finish_with(text.as_bytes());
            make_folder(file).and_then(write).map_err(|e| unwritable(file)(e).to_string())?;
            self.authorities.clone_from(&listed.keys);
        }
        self.held = Some(Held { certificate: Arc::new(answer.certificate), delegation });
        Ok(())
    }

    /// Writes its file if that is older, damaged or gone. This waits for the disk.
    pub fn save(&self) -> Result<(), FileError> {
        let Some(Held { certificate, delegation }) = &self.held else { return Ok(()) };
        let file = &self.signing.certificate;
        let stays = |found: Holder| {
            let is_same = found.seed == self.seed && found.certificate == **certificate;
            // An operator may have put a certificate from an authority there.
            let is_foreign = found.delegation.is_none() && found.seed != self.seed;
            is_foreign || is_same && found.delegation.as_ref() == Some(delegation)
        };
        if files::read_holder(file).is_ok_and(stays) {
            return Ok(());
        }
        let head = format!("# The key and the certificate of the enrolled node {:?}.\n", self.name);
        // With the issuer first, a file that was cut cannot pass for one from an authority.
        let lines = [
            line(files::ISSUER, delegation.bytes(), ""),
            line(files::NODE_KEY, &*self.seed, ""),
            line(files::CERTIFICATE, certificate.bytes(), ""),
        ];
        let text = Zeroizing::new([head.as_str(), &lines[0], &lines[1], &lines[2]].concat());
        let write = |()| tidings_files::replace(file, text.as_bytes());
        make_folder(file).and_then(write).map_err(unwritable(file))
    }

    /// Whether it is time to ask an issuer. This also takes over the authorities of the node.
    pub async fn is_due(&mut self, node: Running<'_>) -> Result<bool, Stopped> {
        let wall_ms = node.wall_ms();
        let known = node.0.query(move |view, _| {
            let trust = view.trust().filter(|trust| is_enrolled(trust))?;
            let is_flawed = view.verifier()?.screen(&trust.certificate, wall_ms).is_err();
            let is_due =
                is_flawed || view.refusal().is_some() || is_due_at(&trust.certificate, wall_ms);
            Some((trust.authorities.clone(), is_due))
        });
        let Some((authorities, is_due)) = known.await? else { return Ok(false) };
        self.authorities = authorities;
        Ok(is_due)
    }

    /// Gives the node the latest certificate, and changes nothing else. Returns whether it is new.
    pub async fn install(&self, node: Running<'_>) -> Result<bool, SigningError> {
        let Some(Held { certificate, delegation }) = self.held.clone() else { return Ok(false) };
        let wanted = Arc::clone(&certificate);
        let outdated = node.0.query(move |view, _| {
            view.trust().filter(|it| is_enrolled(it) && it.certificate != wanted).cloned()
        });
        let Some(mut trust) = outdated.await? else { return Ok(false) };
        let before = std::mem::replace(&mut trust.certificate, certificate);
        trust.signer = self.key.clone();
        if !trust.delegations.contains(&delegation) {
            trust.delegations.push(delegation);
        }
        // A reload since the query has read another certificate, and must not be undone.
        let busy = self.signing.refused(CommandError::Busy);
        let check = Box::new(move |view: &View<'_>, _: &Trust, _: u64| {
            let is_same = view.trust().is_some_and(|it| Arc::ptr_eq(&it.certificate, &before));
            if is_same { Ok(()) } else { Err(busy) }
        });
        let (reply, replied) = oneshot::channel();
        let request = SigningRequest::Replace { trust: Box::new(trust), check, reply };
        node.0.send_request(DriverRequest::Signing(request)).await?;
        replied.await.map_err(|_| Stopped)??.map_err(|refused| self.signing.refused(refused))?;
        Ok(true)
    }
}

impl fmt::Debug for Applicant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applicant").field("name", &self.name).finish_non_exhaustive()
    }
}

fn is_enrolled(trust: &Trust) -> bool {
    trust.authorities.iter().all(|key| AuthorityId::of(key) != trust.certificate.authority)
}

/// From a random time in the middle third of its life on, or if wrong clocks have made it.
fn is_due_at(certificate: &NodeCertificate, wall_ms: u64) -> bool {
    let begins_ms = certificate.grant.begins_ms();
    let third = (certificate.grant.expires_ms.saturating_sub(begins_ms) / 3).max(1);
    let due_ms = begins_ms + third + content_address(certificate.bytes()) as u64 % third;
    wall_ms >= due_ms || wall_ms + third < begins_ms
}

fn exists(file: &Path) -> Result<bool, FileError> {
    file.try_exists().map_err(unwritable(file))
}

fn make_folder(file: &Path) -> std::io::Result<()> {
    let missing = file.parent().filter(|it| !it.as_os_str().is_empty() && !it.exists());
    missing.map_or(Ok(()), private::create_folder)
}
