//! Connections to the servers of others, with or without TLS, and HTTP on them.

pub(crate) mod anchors;
pub(crate) mod causes;
mod client;
mod dialer;
pub(crate) mod pem;
pub mod resp;
mod shortage;
mod spelling;
mod tls;
pub(crate) mod x509;

use std::io;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

pub use self::client::ClientTls;
pub(crate) use self::dialer::Dialer;
pub use self::dialer::{Refused, Targets};
pub(crate) use self::shortage::Shortage;
pub(crate) use self::spelling::spelling;
pub use self::tls::check_authorities;

/// Headers of an answer that are accepted.
const HEADERS_MAX: usize = 1000;

/// How the certificate of a server is verified.
#[derive(Clone, Copy)]
pub struct Verification<'a> {
    pub trust: Trust<'a>,
    /// The name to ask for and to verify, instead of the host in the address.
    pub server_name: Option<&'a str>,
}

#[derive(Clone, Copy)]
pub enum Trust<'a> {
    AnyServer,
    /// The root certificates of the system.
    System,
    /// Only the certificates in this PEM text.
    Authorities(&'a str),
}

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Opens a plain connection to `HOST:PORT`.
pub async fn dial(addr: &str) -> io::Result<TcpStream> {
    Dialer::default().dial(addr).await
}

/// Sends a request on a new connection, which ends when `connections` is dropped.
pub async fn send(
    addr: &str,
    tls: Option<Verification<'_>>,
    request: Request<Full<Bytes>>,
    connections: &mut JoinSet<hyper::Result<()>>,
) -> io::Result<Response<Incoming>> {
    exchange(Dialer::default().connect(addr, tls, &["http/1.1"]).await?, request, connections).await
}

/// Sends one request on this connection, which ends when `connections` is dropped.
pub(crate) async fn exchange(
    stream: Box<dyn Stream>,
    request: Request<Full<Bytes>>,
    connections: &mut JoinSet<hyper::Result<()>>,
) -> io::Result<Response<Incoming>> {
    let mut sender = begin_http(stream, connections).await?;
    sender.send_request(request).await.map_err(io::Error::other)
}

/// Prepares a connection for requests. It ends when `connections` is dropped.
pub(crate) async fn begin_http(
    stream: Box<dyn Stream>,
    connections: &mut JoinSet<hyper::Result<()>>,
) -> io::Result<http1::SendRequest<Full<Bytes>>> {
    let mut client = http1::Builder::new();
    // Servers that were only ever tried with Go or curl rely on all of this.
    client
        .max_headers(HEADERS_MAX)
        .title_case_headers(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .allow_spaces_after_header_name_in_responses(true)
        .ignore_invalid_headers_in_responses(true);
    let handshake = client.handshake(TokioIo::new(stream)).await;
    let (sender, connection) = handshake.map_err(io::Error::other)?;
    connections.spawn(connection);
    Ok(sender)
}
