//! HTTPS to another agent: with the authorities and the client certificate of files.

use std::io;
use std::path::Path;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::tls::ClientFiles;
use super::{Stream, exchange};
use crate::config::access::TlsSettings;

/// By default, it trusts the authorities of the system and has no certificate.
#[derive(Clone, Debug, Default)]
pub struct ClientTls {
    files: ClientFiles,
    /// The name to ask for and to verify, instead of the host in the address.
    pub server_name: Option<String>,
}

impl ClientTls {
    /// `pair` is a certificate and its key.
    pub fn read(ca: Option<&Path>, pair: Option<(&Path, &Path)>) -> Result<ClientTls, String> {
        Ok(ClientTls { files: ClientFiles::read(ca, pair)?, server_name: None })
    }

    /// With the files that an agent serves with.
    pub fn of_agent(settings: &TlsSettings) -> Result<ClientTls, String> {
        let pair = settings.cert_file.as_deref().zip(settings.key_file.as_deref());
        ClientTls::read(settings.ca_file.as_deref(), pair)
    }

    /// Verifies no server. This is only for a request without secrets, whose answer is signed.
    pub(crate) fn for_any_server(settings: &TlsSettings) -> Result<ClientTls, String> {
        let client = ClientTls::of_agent(&TlsSettings { ca_file: None, ..settings.clone() })?;
        Ok(ClientTls { files: client.files.for_any_server(), ..client })
    }

    /// Starts TLS on a connection to `HOST:PORT`.
    pub async fn start(&self, stream: TcpStream, addr: &str) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(self.files.handshake(stream, addr, self.server_name.as_deref()).await?))
    }

    /// Sends a request on a new connection, which ends when `connections` is dropped.
    pub async fn send(
        &self,
        addr: &str,
        request: Request<Full<Bytes>>,
        connections: &mut JoinSet<hyper::Result<()>>,
    ) -> io::Result<Response<Incoming>> {
        let stream = self.start(super::dial(addr).await?, addr).await?;
        exchange(stream, request, connections).await
    }
}
