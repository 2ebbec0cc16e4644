//! Reads what rustls does not tell of a certificate. Nothing here verifies one.

use std::error::Error;

use rcgen::{KeyPair, SigningKey};
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::asn1::BitString;
use x509_cert::der::oid::db::rfc5280::{ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH};
use x509_cert::der::{Any, Decode, Encode};
use x509_cert::ext::pkix::{
    BasicConstraints, ExtendedKeyUsage, SubjectAltName, SubjectKeyIdentifier,
};
use x509_cert::time::Time;

pub(super) struct Certificate(CertificateInner<Raw>);

impl Certificate {
    pub(super) fn parse(der: &[u8]) -> Result<Certificate, String> {
        let parsed = CertificateInner::from_der(der);
        parsed.map(Certificate).map_err(|error| format!("expected an X.509 certificate ({error})"))
    }

    /// The first and the last moment of its life.
    pub(super) fn dates_ms(&self) -> (u64, u64) {
        let validity = self.0.tbs_certificate().validity();
        let ms = |time: Time| time.to_unix_duration().as_millis() as u64;
        (ms(validity.not_before), ms(validity.not_after))
    }

    /// As in RFC 4514, such as `CN=web-1,O=Example`.
    pub(super) fn subject(&self) -> String {
        self.0.tbs_certificate().subject().to_string()
    }

    pub(super) fn is_issued_by(&self, other: &Certificate) -> bool {
        self.0.tbs_certificate().issuer() == other.0.tbs_certificate().subject()
    }

    pub(super) fn may_issue(&self) -> bool {
        let constraints = self.0.tbs_certificate().get_extension::<BasicConstraints>();
        !matches!(constraints, Ok(Some((_, BasicConstraints { ca: false, .. }))))
    }

    pub(super) fn key_identifier(&self) -> Option<Vec<u8>> {
        let (_, SubjectKeyIdentifier(id)) = self.0.tbs_certificate().get_extension().ok()??;
        Some(id.as_bytes().to_vec())
    }

    /// Gives a certificate the exact name of this one as its issuer, and signs it again. rcgen cannot
    /// write a name with a repeated attribute, such as `DC=example,DC=com`.
    pub(super) fn adopt(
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
    pub(super) fn has_names(&self) -> bool {
        let names = self.0.tbs_certificate().get_extension::<SubjectAltName>();
        !matches!(names, Ok(None))
    }

    /// A certificate that names no purpose serves all.
    pub(super) fn is_for_clients(&self) -> bool {
        let Ok(usage) = self.0.tbs_certificate().get_extension() else { return false };
        usage.is_none_or(|(_, ExtendedKeyUsage(purposes))| {
            purposes.contains(&ID_KP_CLIENT_AUTH) || purposes.contains(&ANY_EXTENDED_KEY_USAGE)
        })
    }

    pub(super) fn public_key(&self) -> &[u8] {
        self.0.tbs_certificate().subject_public_key_info().subject_public_key.raw_bytes()
    }
}
