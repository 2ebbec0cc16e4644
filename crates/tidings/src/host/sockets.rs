//! Opens the real sockets of a node, which has one port for TCP and UDP.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};
use tokio::net::{TcpSocket, TcpStream};

use super::network::{Listener, Listening, Transport};
use super::stream::Stream;
use super::udp::Udp;

/// The default transport: TCP for streams and UDP for datagrams, on one port.
///
/// You need this type only to wrap it in a transport of your own.
#[derive(Clone, Debug)]
pub struct Sockets {
    addr: SocketAddr,
}

impl Sockets {
    /// Listens at this address, and connects from its IP address. Port 0 picks a free one.
    pub fn new(addr: SocketAddr) -> Sockets {
        Sockets { addr }
    }
}

impl Transport for Sockets {
    async fn listen(&self) -> io::Result<Listening> {
        let (listener, socket) = bind(self.addr)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        Ok(Listening::new(listener.local_addr()?, listener).with_datagrams(Udp::new(socket)?))
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        let from = Some(self.addr.ip()).filter(|ip| !ip.is_unspecified());
        connect(to, from).await.map(Stream::new)
    }
}

impl Listener for tokio::net::TcpListener {
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        let accepted = tokio::net::TcpListener::poll_accept(self, cx);
        accepted.map_ok(|(stream, from)| (Stream::new(stream), from))
    }
}

/// Binds TCP first, then UDP to the same port. With port 0, the system chooses a port; if it is
/// taken for UDP, another one is tried.
fn bind(addr: SocketAddr) -> io::Result<(TcpListener, UdpSocket)> {
    let tries = if addr.port() == 0 { PORT_TRIES } else { 1 };
    let mut last = io::Error::from(io::ErrorKind::AddrInUse);
    for _ in 0..tries {
        let listener = listen(addr)?;
        match datagrams(listener.local_addr()?) {
            Ok(socket) => return Ok((listener, socket)),
            Err(e) => last = e,
        }
    }
    Err(last)
}

fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, None)?;
    #[cfg(unix)]
    socket.set_reuse_address(true)?; // connections of an earlier life may linger on the port
    both_families(&socket, addr)?;
    socket.set_nonblocking(true)?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

pub(super) fn datagrams(addr: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, None)?;
    both_families(&socket, addr)?;
    socket.set_nonblocking(true)?;
    let _ = socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES); // as much as the system allows
    let _ = socket.set_send_buffer_size(SEND_BUFFER_BYTES);
    socket.bind(&addr.into())?;
    Ok(socket.into())
}

fn both_families(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    if addr.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    Ok(())
}

/// Opens a TCP connection from this local address, or from one that the system chooses.
pub(crate) async fn connect(to: SocketAddr, from: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.set_tcp_nodelay(true)?;
    // Uses the address on which this node listens, so filters see one address per node.
    if let Some(from) = from.filter(|ip| ip.is_ipv4() == to.is_ipv4()) {
        socket.bind(&SocketAddr::new(from, 0).into())?;
    }
    TcpSocket::from_std_stream(socket.into()).connect(to).await
}

/// Sends small messages at once, and lets the system close the connection when the peer's host has
/// been silent for 30 s.
pub(super) fn make_lasting(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (socket, probes) = (SockRef::from(stream), TcpKeepalive::new().with_time(DEAD_AFTER / 2));
    #[cfg(any(target_os = "linux", target_os = "macos", windows))]
    let probes = probes.with_interval(DEAD_AFTER / 6).with_retries(3);
    // Probes pause while data waits for its acknowledgement.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(DEAD_AFTER))?;
    socket.set_tcp_keepalive(&probes)
}

/// Makes writes wait for the link, so that they show its progress.
#[cfg(target_os = "linux")]
pub(super) fn limit_unsent(stream: &TcpStream) {
    if let Err(error) = SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX as u32) {
        tracing::debug!("cannot limit the unsent bytes of a connection: {error}");
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) fn limit_unsent(_: &TcpStream) {}

pub(super) const UNSENT_BYTES_MAX: usize = 32 * 1024;
const PORT_TRIES: usize = 32;
const BACKLOG: i32 = 1024;
const RECEIVE_BUFFER_BYTES: usize = 4 * 1024 * 1024;
const SEND_BUFFER_BYTES: usize = 1024 * 1024;
const DEAD_AFTER: Duration = Duration::from_secs(30);
