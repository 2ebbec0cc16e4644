//! Decides which certificates of clients are accepted.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};

use super::x509::Certificate;
use crate::outbound::causes::of_certificate;

/// Accepts a client whose certificate is signed by a trusted one, or is itself trusted.
#[derive(Debug)]
pub(super) struct TrustedClients {
    pub(super) chains: Arc<dyn ClientCertVerifier>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
}

impl ClientCertVerifier for TrustedClients {
    /// OpenSSL marks a self-signed certificate as an authority, which rustls refuses for a client.
    /// It has checked the dates by then, so the purpose is what is left to check.
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.chains.verify_client_cert(own, intermediates, now).or_else(|error| {
            let is_authority = of_certificate(&error) == Some(&webpki::Error::CaUsedAsEndEntity);
            if !is_authority || !self.certificates.iter().any(|trusted| **trusted == **own) {
                return Err(error);
            }

            match Certificate::parse(own).map_err(Error::General)?.is_for_clients() {
                true => Ok(ClientCertVerified::assertion()),
                false => Err(CertificateError::InvalidPurpose.into()),
            }
        })
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use rcgen::{BasicConstraints, CertificateParams, CustomExtension, IsCa, KeyPair};
    use tokio_rustls::rustls::RootCertStore;
    use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
    use tokio_rustls::rustls::server::WebPkiClientVerifier;

    use super::*;
    use crate::outbound::causes::explain;

    fn self_signed(change: fn(&mut CertificateParams)) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    fn verdict(own: &CertificateDer<'static>, trusted: &CertificateDer<'static>) -> String {
        let mut roots = RootCertStore::empty();
        roots.add(trusted.clone()).unwrap();
        let chains =
            WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into());
        let clients =
            TrustedClients { chains: chains.build().unwrap(), certificates: vec![trusted.clone()] };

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
