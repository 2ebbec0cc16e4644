//! Takes the place of `credentials` and `handshakes` in a build without TLS, and refuses everything.

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;

use super::{Expiry, Stream};
use crate::config::access::TlsSettings;
use crate::config::parts::Part;

pub(super) struct Credentials {
    pub(super) chain: Vec<u8>,
    pub(super) authorities: Vec<u8>,
    pub(super) begins_ms: u64,
    pub(super) expires_ms: u64,
    pub(super) has_names: bool,
    pub(super) chain_expiry: Expiry,
    pub(super) objection: Option<String>,
}

impl Credentials {
    pub(super) fn read(_: &TlsSettings) -> Result<Credentials, String> {
        Err(format!("tls_cert_file: {}", Part::Tls.absence()))
    }

    pub(super) fn has_name(&self, _: &str) -> bool {
        false
    }
}

pub(super) struct Handshakes;

impl Handshakes {
    pub(super) fn start() -> io::Result<Handshakes> {
        Ok(Handshakes)
    }

    pub(super) async fn accept(
        &self,
        _: TcpStream,
        _: Arc<Credentials>,
    ) -> io::Result<Option<Stream>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
