//! A transport inside an HTTP server. Each stream begins as a request with an upgrade, as a
//! WebSocket does.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, HOST, UPGRADE};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::ListenerExt;
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tidings::transport::{Listening, Stream, Transport};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

const PATH: &str = "/tidings";
const PROTOCOL: &str = "tidings";

#[derive(Clone)]
pub(crate) struct HttpTransport {
    addr: SocketAddr,
    /// The way to the node, once it has started. The channel closes when it stops.
    node: Arc<Mutex<Option<mpsc::Sender<(Stream, SocketAddr)>>>>,
}

impl HttpTransport {
    /// `addr` is the address of this server itself, not that of a load balancer.
    pub(crate) fn new(addr: SocketAddr) -> HttpTransport {
        HttpTransport { addr, node: Arc::default() }
    }

    /// Serves your routes, and one more for the other members.
    pub(crate) async fn serve(self, listener: TcpListener, routes: Router) -> io::Result<()> {
        let routes = routes.route(PATH, get(accept).with_state(self));
        let service = routes.into_make_service_with_connect_info::<SocketAddr>();
        axum::serve(listener.tap_io(|socket| tune(socket)), service).await
    }
}

impl Transport for HttpTransport {
    async fn listen(&self) -> io::Result<Listening> {
        let (sender, receiver) = mpsc::channel(128);
        *self.node.lock().unwrap() = Some(sender);
        Ok(Listening::new(self.addr, receiver))
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        let socket = TcpStream::connect(to).await?;
        tune(&socket);

        let response = ask_for_upgrade(socket, to).await.map_err(io::Error::other)?;
        match response.status() {
            StatusCode::SWITCHING_PROTOCOLS => {}
            StatusCode::GONE => return Err(io::ErrorKind::ConnectionRefused.into()),
            status => return Err(io::Error::other(format!("status {status}: expected 101"))),
        }

        let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
        Ok(Stream::new(TokioIo::new(upgraded)))
    }
}

async fn ask_for_upgrade(
    socket: TcpStream,
    to: SocketAddr,
) -> Result<Response<hyper::body::Incoming>, Box<dyn Error + Send + Sync>> {
    let (mut client, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
    tokio::spawn(connection.with_upgrades()); // its errors reach the request

    let request = Request::get(PATH)
        .header(HOST, to.to_string())
        .header(CONNECTION, "upgrade")
        .header(UPGRADE, PROTOCOL);
    Ok(client.send_request(request.body(Body::empty())?).await?)
}

async fn accept(
    State(transport): State<HttpTransport>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let headers = [(CONNECTION, "upgrade"), (UPGRADE, PROTOCOL)];
    if request.headers().get(UPGRADE).is_none_or(|protocol| protocol != PROTOCOL) {
        return (StatusCode::UPGRADE_REQUIRED, headers).into_response();
    }

    let node = transport.node.lock().unwrap().clone();
    let Some(node) = node else { return StatusCode::GONE.into_response() };
    let Ok(place) = node.reserve_owned().await else { return StatusCode::GONE.into_response() };

    // The upgrade happens only after this response has been sent.
    tokio::spawn(async move {
        match hyper::upgrade::on(request).await {
            Ok(upgraded) => drop(place.send((Stream::new(TokioIo::new(upgraded)), from))),
            Err(error) => tracing::debug!(%from, "the upgrade has failed: {error}"),
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

/// Sends small messages at once, and notices a host that has vanished.
fn tune(socket: &TcpStream) {
    let probes = TcpKeepalive::new().with_time(Duration::from_secs(15));
    let probes = probes.with_interval(Duration::from_secs(2));
    let tuned = SockRef::from(socket).set_tcp_keepalive(&probes).and(socket.set_nodelay(true));
    if let Err(error) = tuned {
        tracing::debug!("cannot set the options of a socket: {error}");
    }
}
