//! Makes an authority for TLS, and its certificates for servers and clients.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyIdMethod,
    KeyPair, PKCS_ECDSA_P256_SHA256,
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::x509::Certificate;
use crate::os;

/// A certificate and its private key, in PEM format.
#[derive(Clone)]
pub struct Pair {
    pub certificate: String,
    pub key: String,
}

pub struct Authority {
    pair: Pair,
    issuer: Issuer<'static, KeyPair>,
    own: Certificate,
    /// In PEM format. Clients that trust only the root need them.
    intermediates: String,
}

impl Authority {
    pub fn new(name: &str, lifetime: Duration) -> Result<Authority, String> {
        let (mut params, key) = (params(name, &[], lifetime)?, new_key()?);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![DigitalSignature, KeyCertSign, CrlSign];
        Authority::from_pem(&params.self_signed(&key).map_err(failed)?.pem(), &key.serialize_pem())
    }

    /// Reads any authority. Beside the certificate of the key, there may be those of others.
    pub fn from_pem(certificates: &str, key: &str) -> Result<Authority, String> {
        let pair = Pair { certificate: certificates.to_owned(), key: key.to_owned() };
        let key = KeyPair::from_pem(key)
            .map_err(|_| "expected a private key in PEM format, without a passphrase")?;

        let mut all = parse_all(certificates)?;
        let place = all.iter().position(|(parsed, _)| parsed.public_key() == key.public_key_raw());
        let place = place.ok_or("expected the key of the authority's certificate")?;

        let parent = |(child, _): &&(Certificate, _)| {
            all.iter().find(|(other, _)| child.is_issued_by(other))
        };
        let chain = std::iter::successors(all.get(place), parent).take(all.len());
        let intermediates = chain.take_while(|(parsed, _)| !parsed.is_issued_by(parsed));
        let intermediates = intermediates.map(|(_, text)| text.as_str()).collect();

        let (own, _) = all.swap_remove(place);
        if !own.may_issue() {
            return Err("expected the certificate of an authority, with CA:TRUE".to_owned());
        }

        let mut params = CertificateParams::default();
        params.key_identifier_method =
            KeyIdMethod::PreSpecified(own.key_identifier().unwrap_or_default());
        Ok(Authority { pair, issuer: Issuer::new(params, key), own, intermediates })
    }

    pub fn pair(&self) -> &Pair {
        &self.pair
    }

    /// Makes a certificate for a client, which is also good for a server at `hosts`: DNS names or
    /// IP addresses. It ends no later than the authority, so that its expiry is the one that counts.
    pub fn issue(&self, name: &str, hosts: &[&str], lifetime: Duration) -> Result<Pair, String> {
        let left_ms = self.own.dates_ms().1.checked_sub(os::unix_ms());
        let left = Duration::from_millis(left_ms.ok_or("the authority for TLS has expired")?);
        let (mut params, key) = (params(name, hosts, lifetime.min(left))?, new_key()?);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = self.own.key_identifier().is_some();
        params.key_usages = vec![DigitalSignature];
        params.extended_key_usages = vec![ClientAuth];
        params.extended_key_usages.extend((!hosts.is_empty()).then_some(ServerAuth));
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        let certificate = self.own.adopt(certificate.der(), self.issuer.key()).map_err(failed)?;
        Ok(Pair { certificate: pem(&certificate) + &self.intermediates, key: key.serialize_pem() })
    }
}

fn params(name: &str, hosts: &[&str], lifetime: Duration) -> Result<CertificateParams, String> {
    if lifetime > LIFETIME_MAX {
        return Err("expected a lifetime of at most 100 years".to_owned());
    }
    let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(os::unix_ms() / 1000);
    (params.not_before, params.not_after) = (now - BACKDATING, now + lifetime);
    Ok(params)
}

fn new_key() -> Result<KeyPair, String> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)
}

/// Those of the `trusted` certificates that a server's `chain` leads to. All are in PEM format.
pub fn needed_by(chain: &str, trusted: &str) -> Result<Vec<String>, String> {
    let mut others = parse_all(trusted)?;
    let mut children = parse_all(chain)?;
    let mut needed = Vec::new();

    while let Some((child, _)) = children.pop() {
        for parent in others.extract_if(.., |(other, _)| child.is_issued_by(other)) {
            needed.push(parent.1.clone());
            children.push(parent);
        }
    }
    Ok(needed)
}

/// Each with its own text.
fn parse_all(certificates: &str) -> Result<Vec<(Certificate, String)>, String> {
    let mut all = Vec::new();
    for der in CertificateDer::pem_slice_iter(certificates.as_bytes()) {
        let der = der.map_err(|_| "expected a certificate in PEM format")?;
        all.push((Certificate::parse(&der)?, pem(&der)));
    }
    Ok(all)
}

fn pem(der: &[u8]) -> String {
    let lines = der.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n");
    format!("-----BEGIN CERTIFICATE-----\n{}-----END CERTIFICATE-----\n", String::from_iter(lines))
}

fn failed(error: impl std::fmt::Display) -> String {
    format!("cannot make a certificate: {error}")
}

/// A new certificate is valid on hosts whose clock is behind by this much.
const BACKDATING: Duration = Duration::from_secs(3600);
const LIFETIME_MAX: Duration = Duration::from_secs(100 * 366 * 24 * 3600);
