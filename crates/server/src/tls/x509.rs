//! Reads what rustls does not tell of a certificate. Nothing here verifies one.

use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode;
use x509_cert::der::oid::db::rfc5280::{ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH};
use x509_cert::ext::pkix::ExtendedKeyUsage;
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

    /// The common name, if the subject has nothing else.
    pub(super) fn only_name(&self) -> Option<String> {
        let subject = self.0.tbs_certificate().subject();
        subject.common_name().ok()?.filter(|_| subject.iter().count() == 1).map(String::from)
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
