//! Reads what rustls does not tell of a certificate. Nothing here verifies one.

use std::error::Error;
use std::net::IpAddr;

use rcgen::{KeyPair, SigningKey};
use x509_cert::certificate::{CertificateInner, Raw, Version};
use x509_cert::der::asn1::BitString;
use x509_cert::der::oid::db::rfc5280::{
    ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH,
};
use x509_cert::der::{Any, Decode, Encode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAltName,
    SubjectKeyIdentifier,
};
use x509_cert::time::Time;

pub(crate) struct Certificate(CertificateInner<Raw>);

/// The end of a connection that shows a certificate.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Server,
    Client,
}

impl Certificate {
    pub(crate) fn parse(der: &[u8]) -> Result<Certificate, String> {
        let parsed = CertificateInner::from_der(der);
        parsed.map(Certificate).map_err(|error| format!("expected an X.509 certificate ({error})"))
    }

    /// The first and the last moment of its life.
    pub(crate) fn dates_ms(&self) -> (u64, u64) {
        let validity = self.0.tbs_certificate().validity();
        let ms = |time: Time| time.to_unix_duration().as_millis() as u64;
        (ms(validity.not_before), ms(validity.not_after))
    }

    /// As in RFC 4514, such as `CN=web-1,O=Example`.
    pub(crate) fn subject(&self) -> String {
        self.0.tbs_certificate().subject().to_string()
    }

    /// An authority may have the name of its predecessor, so the identifiers of keys count too.
    pub(crate) fn is_issued_by(&self, other: &Certificate) -> bool {
        let own = self.0.tbs_certificate();
        let signer = own.get_extension::<AuthorityKeyIdentifier>().ok().flatten();
        let keys = signer.and_then(|(_, signer)| signer.key_identifier).zip(other.key_identifier());

        own.issuer() == other.0.tbs_certificate().subject()
            && keys.is_none_or(|(wanted, found)| wanted.as_bytes() == found)
    }

    /// Old roots lack `basicConstraints`. As for OpenSSL, they need version 1 or `keyCertSign`.
    pub(crate) fn may_issue(&self) -> bool {
        let own = self.0.tbs_certificate();
        let Ok(usage) = own.get_extension::<KeyUsage>() else { return false };
        let signs = usage.map(|(_, usage)| usage.key_cert_sign());

        match own.get_extension::<BasicConstraints>() {
            Ok(Some((_, constraints))) => constraints.ca && signs != Some(false),
            Ok(None) => signs.unwrap_or(own.version() == Version::V1 && self.is_issued_by(self)),
            Err(_) => false,
        }
    }

    /// How many authorities may follow this one in a chain.
    pub(crate) fn intermediates_max(&self) -> Option<usize> {
        let (_, constraints) =
            self.0.tbs_certificate().get_extension::<BasicConstraints>().ok()??;
        constraints.path_len_constraint.map(usize::from)
    }

    pub(crate) fn key_identifier(&self) -> Option<Vec<u8>> {
        let (_, SubjectKeyIdentifier(id)) = self.0.tbs_certificate().get_extension().ok()??;
        Some(id.as_bytes().to_vec())
    }

    /// Gives a certificate the exact name of this one as its issuer, and signs it again. rcgen cannot
    /// write a name with a repeated attribute, such as `DC=example,DC=com`.
    pub(crate) fn adopt(
        &self,
        certificate: &[u8],
        key: &KeyPair,
    ) -> Result<Vec<u8>, Box<dyn Error>> {
        // These are the places in the sequences of RFC 5280, 4.1.
        const CONTENT: usize = 0;
        const SIGNATURE: usize = 2;
        const ISSUER: usize = 3;

        let mut parts = Vec::<Any>::from_der(certificate)?;
        let mut fields = Vec::<Any>::from_der(&parts[CONTENT].to_der()?)?;
        fields[ISSUER] = Any::encode_from(self.0.tbs_certificate().subject())?;

        let content = fields.to_der()?;
        parts[CONTENT] = Any::from_der(&content)?;
        parts[SIGNATURE] = Any::encode_from(&BitString::from_bytes(&key.sign(&content)?)?)?;
        Ok(parts.to_der()?)
    }

    /// Clients compare the name of a server only with `subjectAltName`.
    pub(crate) fn has_names(&self) -> bool {
        let names = self.0.tbs_certificate().get_extension::<SubjectAltName>();
        !matches!(names, Ok(None))
    }

    /// The DNS names and IP addresses in `subjectAltName`.
    pub(crate) fn names(&self) -> Vec<String> {
        let Ok(Some((_, SubjectAltName(names)))) = self.0.tbs_certificate().get_extension() else {
            return Vec::new();
        };

        let shown = |name: &GeneralName| match name {
            GeneralName::DnsName(name) => Some(name.to_string()),
            GeneralName::IpAddress(address) => {
                let short = <[u8; 4]>::try_from(address.as_bytes()).map(IpAddr::from);
                let long = <[u8; 16]>::try_from(address.as_bytes()).map(IpAddr::from);
                Some(short.or(long).ok()?.to_string())
            }
            _ => None,
        };
        names.iter().filter_map(shown).collect()
    }

    /// A certificate that names no purpose serves all.
    pub(crate) fn is_for(&self, purpose: Purpose) -> bool {
        let wanted = match purpose {
            Purpose::Server => ID_KP_SERVER_AUTH,
            Purpose::Client => ID_KP_CLIENT_AUTH,
        };

        let Ok(usage) = self.0.tbs_certificate().get_extension() else { return false };
        usage.is_none_or(|(_, ExtendedKeyUsage(purposes))| {
            purposes.contains(&wanted) || purposes.contains(&ANY_EXTENDED_KEY_USAGE)
        })
    }

    pub(crate) fn public_key(&self) -> &[u8] {
        self.0.tbs_certificate().subject_public_key_info().subject_public_key.raw_bytes()
    }
}
