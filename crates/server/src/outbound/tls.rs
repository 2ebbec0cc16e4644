//! TLS as a client. Nothing is set up, and no certificate is read, until a connection needs it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme, crypto};

use super::anchors::Anchors;
use super::causes::{explain, of_certificate};
use super::pem::{self, PemFile};
use super::x509::Purpose;
use super::{Shortage, Trust};

pub(super) async fn verifier(trust: Trust<'_>) -> io::Result<Arc<dyn ServerCertVerifier>> {
    Ok(match trust {
        Trust::AnyServer => Arc::new(AnyServer),
        Trust::System => trusted().await?,
        Trust::Authorities(pem) => Arc::new(authorities(pem)?),
    })
}

/// The authorities that a client trusts instead of those of the system, and its certificate.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientFiles {
    trusted: Option<Arc<dyn ServerCertVerifier>>,
    pair: Option<Arc<SingleCertAndKey>>,
}

impl ClientFiles {
    pub(super) fn read(ca: Option<&Path>, pair: Option<(&Path, &Path)>) -> Result<Self, String> {
        let mut files = ClientFiles::default();
        if let Some(path) = ca {
            let file = PemFile { name: "the CA file", path };
            let trusted = Trusted::new(file.authorities()?);
            files.trusted = Some(Arc::new(trusted.map_err(|it| file.fault(&it.to_string()))?));
        }
        if let Some((path, key)) = pair {
            let key = PemFile { name: "the client key", path: key };
            let pair = PemFile { name: "the client certificate", path }.with_key(key)?;
            files.pair = Some(Arc::new(pair.into()));
        }
        Ok(files)
    }

    pub(super) fn for_any_server(self) -> Self {
        ClientFiles { trusted: Some(Arc::new(AnyServer)), ..self }
    }

    pub(super) async fn handshake(
        &self,
        stream: TcpStream,
        addr: &str,
        server_name: Option<&str>,
    ) -> io::Result<TlsStream<TcpStream>> {
        let verifier: Arc<dyn ServerCertVerifier> = match &self.trusted {
            Some(own) => Arc::clone(own),
            None => trusted().await?,
        };
        handshake(stream, addr, server_name, verifier, self.pair.clone(), &["http/1.1"]).await
    }
}

/// Starts TLS on a connection to `addr`, and offers these application protocols (ALPN). No session
/// is resumed, so each run sees the certificate that the server has now.
pub(super) async fn handshake(
    stream: TcpStream,
    addr: &str,
    server_name: Option<&str>,
    verifier: Arc<dyn ServerCertVerifier>,
    pair: Option<Arc<SingleCertAndKey>>,
    protocols: &[&str],
) -> io::Result<TlsStream<TcpStream>> {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host).trim_matches(['[', ']']);
    let name = server_name.unwrap_or(host);
    let name = ServerName::try_from(name.to_owned()).map_err(|_| {
        io::Error::other(format!("server name {name:?}: expected a DNS name or an IP address"))
    })?;
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let config = config.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    let config = config.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = match pair {
        Some(pair) => config.with_client_cert_resolver(pair),
        None => config.with_no_client_auth(),
    };
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(explain)
}

/// Fails unless the text has certificates that can be trusted.
pub fn check_authorities(pem: &str) -> io::Result<()> {
    authorities(pem).map(drop)
}

fn authorities(pem: &str) -> io::Result<Trusted> {
    let certificates = pem::certificates(pem);
    let trusted = certificates.ok().and_then(|certificates| Trusted::new(certificates).ok());
    trusted.ok_or_else(|| io::Error::other("expected certificates in PEM format"))
}

/// The root certificates of the system. They are kept once some have been found.
async fn trusted() -> io::Result<Arc<Trusted>> {
    static ROOTS: OnceCell<Arc<Trusted>> = OnceCell::const_new();
    let read = || async {
        let found = tidings::threads::run(rustls_native_certs::load_native_certs).await;
        Trusted::new(found.certs).map(Arc::new)
    };
    ROOTS.get_or_try_init(read).await.cloned()
}

/// Accepts a server whose certificate is from a trusted authority, or is itself trusted.
#[derive(Debug)]
struct Trusted {
    anchors: Anchors,
}

impl Trusted {
    fn new(certificates: Vec<CertificateDer<'static>>) -> io::Result<Trusted> {
        let anchors = Anchors::new(certificates);
        if anchors.store.is_empty() {
            let expected = "the package ca-certificates, SSL_CERT_FILE or TLSSkipVerify";
            let text = format!("no root certificates: expected {expected}");
            return Err(io::Error::other(Shortage(text)));
        }
        Ok(Trusted { anchors })
    }
}

impl ServerCertVerifier for Trusted {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.anchors.verify(own, intermediates, Purpose::Server, now).map_err(|error| {
            if of_certificate(&error) != Some(&webpki::Error::CaUsedAsEndEntity) {
                return error;
            }
            let expected = "it in SSL_CERT_FILE or among those of the system";
            Error::General(format!("the certificate is its own authority: expected {expected}"))
        })?;

        verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
        Ok(ServerCertVerified::assertion())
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

/// Accepts every server, for `TLSSkipVerify`. A signature by an unverified key proves nothing, and
/// checking it would refuse the certificates of version 1 that old tools make.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio_rustls::rustls::pki_types::pem::PemObject;

    use super::*;

    #[test]
    fn an_authority_that_serves_must_be_trusted_itself_and_have_the_right_name_and_dates() {
        let read = |pem| CertificateDer::from_pem_slice(pem).unwrap();
        let own = read(include_bytes!("../../../agent/tests/agent/tls/authority.pem"));
        let other = read(include_bytes!("../../../agent/tests/agent/tls/certificate.pem"));
        let verify = |trusted: &CertificateDer<'static>, name: &str, year: u64| {
            let trusted = Trusted::new(vec![trusted.clone()]).unwrap();
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 31_557_600));
            let result = trusted.verify_server_cert(&own, &[], &name.try_into().unwrap(), &[], now);
            result.map_or_else(|error| error.to_string(), |_| "accepted".to_owned())
        };
        for (result, expected) in [
            (verify(&own, "web.test", 2050), "accepted"),
            (verify(&own, "db.test", 2050), "not valid for name"),
            (verify(&own, "web.test", 2000), "not valid yet"),
            (verify(&own, "web.test", 2200), "expired"),
            (verify(&other, "web.test", 2050), "SSL_CERT_FILE"),
        ] {
            assert!(result.contains(expected), "{result}: expected {expected}");
        }
    }
}
