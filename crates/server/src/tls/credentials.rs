//! Turns the files of the TLS settings into a configuration of rustls.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::{NoServerSessionStorage, ParsedCertificate};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::Expiry;
use super::chain::Chain;
use super::clients::TrustedClients;
use crate::config::access::TlsSettings;
use crate::os;
use crate::outbound::pem::PemFile;
use crate::outbound::x509::Purpose;

pub(super) struct Credentials {
    pub(super) config: Arc<ServerConfig>,
    /// Begins with the agent's own certificate, whose dates follow.
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) begins_ms: u64,
    pub(super) expires_ms: u64,
    pub(super) has_names: bool,
    pub(super) chain_expiry: Expiry,
    pub(super) objection: Option<String>,
    pub(super) authorities: Vec<CertificateDer<'static>>,
}

impl Credentials {
    pub(super) fn read(settings: &TlsSettings) -> Result<Credentials, String> {
        let certificates = file("tls_cert_file", settings.cert_file.as_deref())?;
        let pair = certificates.with_key(file("tls_key_file", settings.key_file.as_deref())?)?;
        let chain = pair.cert.clone();
        let authorities = match settings.verify_clients || settings.ca_file.is_some() {
            true => file("tls_ca_file", settings.ca_file.as_deref())?.authorities()?,
            false => Vec::new(),
        };

        let whole = Chain::of(&chain, &authorities).map_err(|why| certificates.fault(&why))?;
        let (begins_ms, expires_ms) = whole.own().dates_ms();

        let config = configure(pair, settings.verify_clients.then_some(&authorities[..]));
        let config = Arc::new(config.map_err(|error| format!("tls: {error}"))?);
        Ok(Credentials {
            config,
            chain,
            begins_ms,
            expires_ms,
            has_names: whole.own().has_names(),
            chain_expiry: whole.expiry(),
            objection: whole.objection(Purpose::Server, os::unix_ms().max(begins_ms)),
            authorities,
        })
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        let own = ParsedCertificate::try_from(&self.chain[0]).ok();
        let both = own.zip(ServerName::try_from(name).ok());
        both.is_some_and(|(own, name)| verify_server_name(&own, &name).is_ok())
    }
}

/// Offers TLS 1.2 and 1.3 with the ciphers that rustls chooses.
fn configure(
    pair: CertifiedKey,
    authorities_of_clients: Option<&[CertificateDer<'static>]>,
) -> Result<ServerConfig, Box<dyn Error>> {
    let pair = Arc::new(SingleCertAndKey::from(pair));
    let builder = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?;
    let Some(authorities) = authorities_of_clients else {
        return Ok(builder.with_no_client_auth().with_cert_resolver(pair));
    };
    let verifier = Arc::new(TrustedClients::new(authorities.to_vec()));
    let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(pair);
    // A client that resumes a session shows no certificate, so it could outlast the expiry.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn file<'a>(name: &'a str, path: Option<&'a Path>) -> Result<PemFile<'a>, String> {
    let path = path.ok_or_else(|| format!("{name}: expected a file, because a port uses TLS"))?;
    Ok(PemFile { name, path })
}
