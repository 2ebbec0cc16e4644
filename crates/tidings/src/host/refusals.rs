//! Reads the ICMP errors that say that a datagram went to a closed port. Linux reports them to an
//! unconnected socket only on request, through its error queue.

use std::fmt;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use nix::libc::{ECONNREFUSED, sock_extended_err, sockaddr_in6};
use nix::sys::socket::ControlMessageOwned::{Ipv4RecvErr, Ipv6RecvErr};
use nix::sys::socket::{MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt};
use tokio::io::{Interest, unix::AsyncFd};

/// After so many other errors, the loop does its remaining work first.
const SKIPPED_MAX: usize = 64;

type Socket = Arc<AsyncFd<UdpSocket>>;

/// The error queue of a socket. It must be read, because it shares the receive buffer.
pub(super) struct Refusals {
    socket: Socket,
    /// Tokio has no function that polls for errors, only a future.
    next: Pin<Box<dyn Future<Output = io::Result<Option<SocketAddr>>> + Send>>,
}

impl Refusals {
    pub(super) fn new(socket: Socket, ipv6: bool) -> Refusals {
        // An IPv6 socket needs both options, because it also reaches IPv4 hosts.
        let mut enabled = setsockopt(&socket, sockopt::Ipv4RecvErr, &true);
        if ipv6 {
            enabled = enabled.and(setsockopt(&socket, sockopt::Ipv6RecvErr, &true));
        }
        if let Err(e) = enabled {
            tracing::info!("ICMP errors cannot be read, so closed ports are noticed later: {e}");
        }
        Refusals { next: Box::pin(next_error(socket.clone())), socket }
    }

    /// The next destination whose port was closed. Other errors are skipped.
    pub(super) fn poll_refused(&mut self, cx: &mut Context<'_>) -> Poll<SocketAddr> {
        for _ in 0..SKIPPED_MAX {
            if let Some(to) = ready!(self.poll_next(cx)) {
                return Poll::Ready(to);
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Takes one error. Returns the destination of its datagram if the port was closed.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<SocketAddr>> {
        let read = ready!(self.next.as_mut().poll(cx));
        self.next = Box::pin(next_error(self.socket.clone()));
        match read {
            Ok(refused) => Poll::Ready(refused),
            Err(e) => {
                tracing::debug!("cannot read an ICMP error: {e}");
                Poll::Pending // the next turn of the loop tries again
            }
        }
    }
}

impl fmt::Debug for Refusals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Refusals").finish_non_exhaustive()
    }
}

async fn next_error(socket: Socket) -> io::Result<Option<SocketAddr>> {
    socket.async_io(Interest::ERROR, read_error).await
}

fn read_error(socket: &UdpSocket) -> io::Result<Option<SocketAddr>> {
    let mut control = nix::cmsg_space!((sock_extended_err, sockaddr_in6));
    // Nothing reads this byte. Without it, qemu-user returns a control message of zeros, on which
    // nix aborts.
    let mut first_byte = [0];
    let mut payload = [io::IoSliceMut::new(&mut first_byte)];

    let (fd, flags) = (socket.as_raw_fd(), MsgFlags::MSG_ERRQUEUE);
    let error = recvmsg::<SockaddrStorage>(fd, &mut payload, Some(&mut control), flags)?;
    let refused = error.cmsgs()?.any(|message| match message {
        Ipv4RecvErr(error, _) | Ipv6RecvErr(error, _) => error.ee_errno == ECONNREFUSED as u32,
        _ => false,
    });
    Ok(error.address.filter(|_| refused).and_then(|to| match to.as_sockaddr_in() {
        Some(to) => Some(SocketAddr::from((to.ip(), to.port()))),
        None => to.as_sockaddr_in6().map(|to| SocketAddr::new(to.ip().to_canonical(), to.port())),
    }))
}
