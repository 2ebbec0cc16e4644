//! Decides which certificates of clients are accepted.

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    DigitallySignedStruct, DistinguishedName, Error, SignatureScheme, crypto,
};

use crate::outbound::anchors::Anchors;
use crate::outbound::x509::Purpose;

/// Accepts a client whose certificate is from a trusted authority, or is itself trusted.
#[derive(Debug)]
pub(super) struct TrustedClients {
    anchors: Anchors,
    subjects: Vec<DistinguishedName>,
}

impl TrustedClients {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> TrustedClients {
        let anchors = Anchors::new(certificates);
        TrustedClients { subjects: anchors.store.subjects(), anchors }
    }
}

impl ClientCertVerifier for TrustedClients {
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.anchors.verify(own, intermediates, Purpose::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.anchors.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.anchors.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.anchors.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use rcgen::{BasicConstraints, CertificateParams, CustomExtension, IsCa, KeyPair};

    use super::*;
    use crate::outbound::causes::explain;

    fn self_signed(change: fn(&mut CertificateParams)) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    fn verdict(own: &CertificateDer<'static>, trusted: &CertificateDer<'static>) -> String {
        let clients = TrustedClients::new(vec![trusted.clone()]);
        match clients.verify_client_cert(own, &[], UnixTime::now()) {
            Ok(_) => "accepted".to_owned(),
            Err(error) => explain(std::io::Error::other(error)).to_string(),
        }
    }

    #[test]
    fn a_self_signed_client_must_be_trusted_itself_and_have_the_right_purpose_and_dates() {
        let plain = self_signed(|_| ());
        assert!(verdict(&plain, &self_signed(|_| ())).contains("tls_ca_file"));

        for (own, expected) in [
            (plain, "accepted"),
            (self_signed(|params| params.extended_key_usages = vec![ClientAuth]), "accepted"),
            (self_signed(|params| params.extended_key_usages = vec![ServerAuth]), "clientAuth"),
            (self_signed(|params| params.not_after = rcgen::date_time_ymd(2001, 1, 1)), "expired"),
        ] {
            let verdict = verdict(&own, &own);
            assert!(verdict.contains(expected), "{verdict}: expected {expected}");
        }
    }

    #[test]
    fn a_critical_policy_is_refused_in_words() {
        let own = self_signed(|params| {
            let mut policies = CustomExtension::from_oid_content(&[2, 5, 29, 32], vec![0x30, 0]);
            policies.set_criticality(true);
            params.custom_extensions.push(policies);
        });
        assert!(verdict(&own, &self_signed(|_| ())).contains("certificatePolicies"));
    }
}
