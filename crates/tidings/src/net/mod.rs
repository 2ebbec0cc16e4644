//! The address of a node: one port for TCP and UDP.

pub(crate) mod allowed;
pub(crate) mod certified;
pub(crate) mod lasting;
#[cfg(target_os = "linux")]
mod refusals;
pub(crate) mod route;
pub(crate) mod stream;
pub(crate) mod udp;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};

use socket2::{Domain, Socket, Type};
use tidings_proto::io::Stats;

use crate::secure::packet::Dropped;

/// Counters of packets that the sockets lost.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(crate) sends_full: AtomicU64,
    pub(crate) sends_failed: AtomicU64,
    pub(crate) streams_oversized: AtomicU64,
    /// Packets and requests that were dropped before the core.
    pub(crate) plain: AtomicU64,
    pub(crate) unknown_key: AtomicU64,
    pub(crate) broken: AtomicU64,
    pub(crate) replayed: AtomicU64,
    pub(crate) unproven: AtomicU64,
    pub(crate) unsigned: AtomicU64,
    pub(crate) network: AtomicU64,
    /// Messages on lasting streams whose senders lack a role.
    pub(crate) rejected: AtomicU64,
}

impl Losses {
    pub(crate) fn count(&self, why: Dropped) {
        let counter = match why {
            Dropped::Plain => &self.plain,
            Dropped::UnknownKey(_) => &self.unknown_key,
            Dropped::Broken => &self.broken,
            Dropped::Replayed => &self.replayed,
            Dropped::Unproven => &self.unproven,
            Dropped::Unsigned => &self.unsigned,
            Dropped::Network => &self.network,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn add_to(&self, stats: &mut Stats) {
        for (stat, counter) in [
            (&mut stats.drop_oversized, &self.streams_oversized),
            (&mut stats.drop_plain, &self.plain),
            (&mut stats.drop_unknown_key, &self.unknown_key),
            (&mut stats.drop_broken, &self.broken),
            (&mut stats.drop_replayed, &self.replayed),
            (&mut stats.connections_unproven, &self.unproven),
            (&mut stats.drop_unsigned, &self.unsigned),
            (&mut stats.drop_network, &self.network),
            (&mut stats.signatures_rejected, &self.rejected),
        ] {
            *stat += counter.load(Ordering::Relaxed);
        }
    }
}

/// What limits for each source count under. A host with IPv6 usually has a whole /64 of addresses.
pub(crate) fn source_network(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) => IpAddr::from((ip.to_bits() >> 64 << 64).to_be_bytes()),
        ip => ip,
    }
}

/// Binds TCP first, then UDP to the same port. With port 0, the system chooses a port; if it is
/// taken for UDP, another one is tried.
pub(crate) fn bind(addr: SocketAddr) -> io::Result<(TcpListener, UdpSocket)> {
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

fn datagrams(addr: SocketAddr) -> io::Result<UdpSocket> {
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

const PORT_TRIES: usize = 32;
const BACKLOG: i32 = 1024;
const RECEIVE_BUFFER_BYTES: usize = 4 * 1024 * 1024;
const SEND_BUFFER_BYTES: usize = 1024 * 1024;
