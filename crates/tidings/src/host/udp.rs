//! Sends and receives datagrams without blocking, with one reused buffer.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
#[cfg(unix)]
use std::sync::Arc;
use std::task::{Context, Poll, ready};

#[cfg(unix)]
use tokio::io::{Interest, unix::AsyncFd};

use super::network::Datagrams;
#[cfg(target_os = "linux")]
use super::refusals::Refusals;

/// The socket of a node. On Unix it is registered only for reading, because a registration for
/// writing would wake the process again after every datagram that it sends.
#[derive(Debug)]
pub(crate) struct Udp {
    #[cfg(unix)]
    socket: Arc<AsyncFd<UdpSocket>>,
    #[cfg(not(unix))]
    socket: tokio::net::UdpSocket,
    #[cfg(target_os = "linux")]
    refusals: Refusals,
    ipv6: bool,
}

impl Udp {
    /// `socket` must be non-blocking.
    pub(crate) fn new(socket: UdpSocket) -> io::Result<Udp> {
        let ipv6 = socket.local_addr()?.is_ipv6();
        // The newer function is `unsafe` because the socket must keep its descriptor, as std's
        // does.
        #[cfg(unix)]
        #[allow(deprecated)]
        let socket =
            Arc::new(AsyncFd::with_interest(socket, Interest::READABLE | Interest::ERROR)?);
        #[cfg(not(unix))]
        let socket = tokio::net::UdpSocket::from_std(socket)?;
        Ok(Udp {
            #[cfg(target_os = "linux")]
            refusals: Refusals::new(socket.clone(), ipv6),
            socket,
            ipv6,
        })
    }

    #[cfg(unix)]
    fn poll_once(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        let mut readable = ready!(self.socket.poll_read_ready(cx))?;
        let received = readable.try_io(|socket| socket.get_ref().recv_from(buffer));
        Poll::Ready(received.unwrap_or_else(|_| Err(io::ErrorKind::WouldBlock.into())))
    }

    #[cfg(not(unix))]
    fn poll_once(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        ready!(self.socket.poll_recv_ready(cx))?;
        Poll::Ready(self.socket.try_recv_from(buffer))
    }

    fn send_once(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        #[cfg(unix)]
        let sent = self.socket.get_ref().send_to(bytes, to);
        #[cfg(not(unix))]
        let sent = self.socket.try_send_to(bytes, to);
        sent.map(|_| ())
    }

    /// An IPv6 socket reaches IPv4 hosts with mapped addresses.
    fn in_family(&self, to: SocketAddr) -> SocketAddr {
        match to.ip() {
            IpAddr::V4(v4) if self.ipv6 => SocketAddr::new(v4.to_ipv6_mapped().into(), to.port()),
            _ => to,
        }
    }
}

impl Datagrams for Udp {
    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        let to = self.in_family(to);
        // After an ICMP error, the next call on the socket fails with it, whatever its destination.
        for _ in 1..SEND_TRIES {
            match self.send_once(bytes, to) {
                Err(e) if e.kind() != io::ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
        self.send_once(bytes, to)
    }

    /// An error here is about an earlier datagram that was sent (ICMP), not about the socket.
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        loop {
            let received = ready!(self.poll_once(cx, buffer));
            match received {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Poll::Ready(Err(e)),
                Ok((len, from)) => {
                    let from = SocketAddr::new(from.ip().to_canonical(), from.port());
                    return Poll::Ready(Ok((len, from)));
                }
            }
        }
    }

    #[cfg(target_os = "linux")]
    fn poll_refused(&mut self, cx: &mut Context<'_>) -> Poll<SocketAddr> {
        self.refusals.poll_refused(cx)
    }
}

/// Large enough for any datagram, so none is truncated.
pub(crate) const DATAGRAM_BYTES_MAX: usize = 65_536;
/// Further errors may arrive between two tries.
const SEND_TRIES: usize = 4;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_closed_port_is_reported_and_costs_no_other_datagram() {
        let patience = Duration::from_secs(60);
        let mut cases = vec![("127.0.0.1:0", "127.0.0.1:0")];
        if UdpSocket::bind("[::1]:0").is_ok() {
            cases.extend([("[::1]:0", "[::1]:0"), ("[::ffff:127.0.0.1]:0", "127.0.0.1:0")]);
        }
        for (own, other) in cases {
            let socket = crate::host::sockets::datagrams(own.parse().unwrap()).unwrap();
            let mut socket = Udp::new(socket).unwrap();
            let (open, closed) = (UdpSocket::bind(other).unwrap(), UdpSocket::bind(other).unwrap());
            open.set_read_timeout(Some(patience)).unwrap();
            // A connected socket keeps its port, but refuses all other senders.
            closed.connect(open.local_addr().unwrap()).unwrap();
            for _ in 0..3 {
                socket.send(b"lost", closed.local_addr().unwrap()).unwrap();
                socket.send(b"arrives", open.local_addr().unwrap()).unwrap();
                assert_eq!(open.recv(&mut [0; 16]).unwrap(), 7);
                let refused = timeout(patience, poll_fn(|cx| socket.poll_refused(cx))).await;
                assert_eq!(refused, Ok(closed.local_addr().unwrap()), "{own}");
                assert!(poll_fn(|cx| Poll::Ready(socket.poll_refused(cx))).await.is_pending());
            }
        }
    }
}
