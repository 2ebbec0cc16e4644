//! Verifies the certificate of a server or a client against those that are trusted.
//!
//! rustls knows only the name, the key and the name constraints of a trusted certificate, so with
//! its verifiers any of them can sign others. Here each counts only for what it says of itself.

use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::crypto::WebPkiSupportedAlgorithms;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::{CertificateError, Error, OtherError, RootCertStore};
use webpki::{EndEntityCert, KeyUsage, RequiredEkuNotFoundContext, VerifiedPath};

use super::x509::{Certificate, Purpose};

#[derive(Debug)]
pub(crate) struct Anchors {
    pub(crate) store: RootCertStore,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
    /// In the order of `store`.
    certificates: Vec<CertificateDer<'static>>,
}

impl Anchors {
    /// It leaves out damaged certificates, which the bundle of a system may have.
    pub(crate) fn new(mut certificates: Vec<CertificateDer<'static>>) -> Anchors {
        let mut store = RootCertStore::empty();
        certificates.retain(|certificate| store.add(certificate.clone()).is_ok());

        let algorithms = default_provider().signature_verification_algorithms;
        Anchors { store, algorithms, certificates }
    }

    /// Accepts a certificate from a trusted authority, or a self-signed one that is itself trusted.
    /// The caller checks the name of a server.
    pub(crate) fn verify(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = EndEntityCert::try_from(own).map_err(for_rustls)?;
        let check = |path: &VerifiedPath<'_>| self.check_signers(path, purpose, now);
        let path = parsed.verify_for_usage(
            self.algorithms.all,
            &self.store.roots,
            intermediates,
            now,
            usage(purpose),
            None,
            Some(&check),
        );

        let verified = match path {
            // OpenSSL marks a self-signed certificate as an authority, which webpki refuses for a
            // peer. It has checked the dates by then, so the purpose is what is left to check.
            Err(webpki::Error::CaUsedAsEndEntity)
                if self.certificates.iter().any(|trusted| **trusted == **own) =>
            {
                parse(own).and_then(|own| check_purpose(&own, purpose))
            }
            path => path.map(drop),
        };
        verified.map_err(for_rustls)
    }

    /// After an error, webpki goes on to look for another path.
    fn check_signers(
        &self,
        path: &VerifiedPath<'_>,
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        // A renewed authority equals its predecessor in the store, so only the address tells.
        let place = self.store.roots.iter().position(|root| std::ptr::eq(root, path.anchor()));
        let trusted = &self.certificates[place.expect("a path ends in the store")];
        if **trusted == *path.end_entity().der() {
            return Ok(());
        }

        let root = parse(trusted)?;
        let between = path.intermediate_certificates().map(|signer| parse(&signer.der()));
        let between = between.collect::<Result<Vec<_>, _>>()?;
        if !root.may_issue() || !between.iter().all(Certificate::may_issue) {
            return Err(webpki::Error::EndEntityUsedAsCa);
        }
        if root.intermediates_max().is_some_and(|most| between.len() > most) {
            return Err(webpki::Error::PathLenConstraintViolated);
        }

        check_dates(&root, now)?;
        check_purpose(&root, purpose)
    }
}

pub(crate) fn unix_time(ms: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(ms))
}

fn check_dates(certificate: &Certificate, time: UnixTime) -> Result<(), webpki::Error> {
    let (begins_ms, expires_ms) = certificate.dates_ms();
    if time < unix_time(begins_ms) {
        return Err(webpki::Error::CertNotValidYet { time, not_before: unix_time(begins_ms) });
    }
    if time > unix_time(expires_ms) {
        return Err(webpki::Error::CertExpired { time, not_after: unix_time(expires_ms) });
    }
    Ok(())
}

fn check_purpose(certificate: &Certificate, purpose: Purpose) -> Result<(), webpki::Error> {
    if certificate.is_for(purpose) {
        return Ok(());
    }
    let context = RequiredEkuNotFoundContext { required: usage(purpose), present: Vec::new() };
    Err(webpki::Error::RequiredEkuNotFoundContext(context))
}

fn usage(purpose: Purpose) -> KeyUsage {
    match purpose {
        Purpose::Server => KeyUsage::server_auth(),
        Purpose::Client => KeyUsage::client_auth(),
    }
}

fn parse(der: &[u8]) -> Result<Certificate, webpki::Error> {
    Certificate::parse(der).map_err(|_| webpki::Error::BadDer)
}

/// The kind of the error chooses the alert that the peer gets.
fn for_rustls(error: webpki::Error) -> Error {
    Error::InvalidCertificate(match error {
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        webpki::Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}
