//! Mutual TLS: both ends of a connection need a certificate from the cluster's authority.

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use quinn::rustls::server::WebPkiClientVerifier;
use quinn::rustls::{self, RootCertStore};
use quinn::{ClientConfig, Endpoint, ServerConfig, TransportConfig};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

/// What a node gets from your secret manager.
pub(crate) struct Credentials {
    pub(crate) authority: CertificateDer<'static>,
    pub(crate) certificate: CertificateDer<'static>,
    pub(crate) key: PrivateKeyDer<'static>,
}

impl Credentials {
    /// Makes the endpoint a server and a client.
    pub(crate) fn configure(self, endpoint: &mut Endpoint) -> Result<(), Box<dyn Error>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.authority)?;
        let roots = Arc::new(roots);

        // QUIC notices a dead peer only by its silence.
        let mut timers = TransportConfig::default();
        timers.keep_alive_interval(Some(Duration::from_secs(2)));
        timers.max_idle_timeout(Some(Duration::from_secs(6).try_into()?));
        let timers = Arc::new(timers);

        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let server = rustls::ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier.build()?)
            .with_single_cert(vec![self.certificate.clone()], self.key.clone_key())?;
        let mut server = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(server)?));
        server.transport_config(timers.clone());
        server.migration(false); // an address stands for a member
        endpoint.set_server_config(Some(server));

        let client = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![self.certificate], self.key)?;
        let mut client = ClientConfig::new(Arc::new(QuicClientConfig::try_from(client)?));
        client.transport_config(timers);
        endpoint.set_default_client_config(client);
        Ok(())
    }
}

/// Stands in for your certificate authority.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new() -> Result<Authority, rcgen::Error> {
        let mut terms = CertificateParams::default();
        terms.distinguished_name.push(DnType::CommonName, "the cluster's authority");
        terms.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        CertifiedIssuer::self_signed(terms, KeyPair::generate()?).map(Authority)
    }

    pub(crate) fn issue(&self, ip: IpAddr) -> Result<Credentials, rcgen::Error> {
        let key = KeyPair::generate()?;
        let certificate = CertificateParams::new([ip.to_string()])?.signed_by(&key, &self.0)?;
        Ok(Credentials {
            authority: self.0.der().clone(),
            certificate: certificate.into(),
            key: PrivateKeyDer::Pkcs8(key.serialize_der().into()),
        })
    }
}
