//! A UDP socket that replies from the address that was asked (RFC 2181, 4.1).
//!
//! A socket that is bound to all addresses of a host otherwise sends from the one that the routes
//! choose, and the client ignores that reply.

use std::io;
use std::net::SocketAddr;

use tokio::net::UdpSocket;

pub(super) struct Socket {
    socket: UdpSocket,
    /// Whether the socket is bound to all addresses.
    is_wildcard: bool,
}

/// Where a query came from, and where it went.
#[derive(Clone, Copy)]
pub(super) struct Sender {
    pub(super) addr: SocketAddr,
    asked: Option<system::Destination>,
}

impl Socket {
    pub(super) fn new(socket: std::net::UdpSocket) -> io::Result<Socket> {
        let (addr, socket) = (socket.local_addr()?, UdpSocket::from_std(socket)?);
        let is_wildcard = addr.ip().is_unspecified();
        if is_wildcard {
            system::report_destinations(&socket, addr)?;
        }
        Ok(Socket { socket, is_wildcard })
    }

    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, Sender)> {
        if self.is_wildcard {
            return system::receive(&self.socket, buffer).await;
        }
        receive_plainly(&self.socket, buffer).await
    }

    pub(super) async fn reply(&self, bytes: &[u8], to: Sender) {
        let sent = match to.asked {
            Some(asked) => system::send(&self.socket, bytes, asked, to.addr).await,
            None => self.socket.send_to(bytes, to.addr).await,
        };
        if let Err(error) = sent {
            tracing::debug!("DNS reply to {}: {error}", to.addr); // the client asks again
        }
    }
}

async fn receive_plainly(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Sender)> {
    let (size, addr) = socket.recv_from(buffer).await?;
    Ok((size, Sender { addr, asked: None }))
}

#[cfg(target_os = "linux")]
mod system {
    use std::io::{self, IoSlice, IoSliceMut};
    use std::net::SocketAddr;
    use std::os::fd::AsRawFd;

    use nix::libc::{in_pktinfo, in6_pktinfo};
    use nix::sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg,
        setsockopt, sockopt,
    };
    use tokio::io::Interest;
    use tokio::net::UdpSocket;

    use crate::socket::Sender;

    /// It names no interface, so that the routes choose the way back.
    #[derive(Clone, Copy)]
    pub(super) enum Destination {
        V4(in_pktinfo),
        /// Also for IPv4 on an IPv6 socket, as a mapped address.
        V6(in6_pktinfo),
    }

    pub(super) fn report_destinations(socket: &UdpSocket, addr: SocketAddr) -> io::Result<()> {
        Ok(match addr {
            SocketAddr::V4(_) => setsockopt(socket, sockopt::Ipv4PacketInfo, &true),
            SocketAddr::V6(_) => setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true),
        }?)
    }

    pub(super) async fn receive(
        socket: &UdpSocket,
        buffer: &mut [u8],
    ) -> io::Result<(usize, Sender)> {
        let mut control = nix::cmsg_space!(in6_pktinfo);
        let read = || {
            let (mut parts, flags) = ([IoSliceMut::new(buffer)], MsgFlags::empty());
            let fd = socket.as_raw_fd();
            let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control), flags)?;
            let from = message.address.ok_or(io::ErrorKind::InvalidData)?;
            let v4 = from.as_sockaddr_in().map(|&addr| SocketAddr::from(addr));
            let v6 = from.as_sockaddr_in6().map(|&addr| SocketAddr::from(addr));
            let addr = v4.or(v6).ok_or(io::ErrorKind::InvalidData)?;
            Ok((message.bytes, Sender { addr, asked: message.cmsgs()?.find_map(destination) }))
        };
        socket.async_io(Interest::READABLE, read).await
    }

    pub(super) async fn send(
        socket: &UdpSocket,
        bytes: &[u8],
        from: Destination,
        to: SocketAddr,
    ) -> io::Result<usize> {
        let write = || {
            let control = match &from {
                Destination::V4(info) => ControlMessage::Ipv4PacketInfo(info),
                Destination::V6(info) => ControlMessage::Ipv6PacketInfo(info),
            };
            let (parts, to) = ([IoSlice::new(bytes)], SockaddrStorage::from(to));
            Ok(sendmsg(socket.as_raw_fd(), &parts, &[control], MsgFlags::empty(), Some(&to))?)
        };
        socket.async_io(Interest::WRITABLE, write).await
    }

    fn destination(message: ControlMessageOwned) -> Option<Destination> {
        match message {
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(Destination::V4(in_pktinfo { ipi_ifindex: 0, ..info }))
            }
            ControlMessageOwned::Ipv6PacketInfo(mut info) => {
                // A link-local address means nothing without its interface.
                if !std::net::Ipv6Addr::from(info.ipi6_addr.s6_addr).is_unicast_link_local() {
                    info.ipi6_ifindex = 0;
                }
                Some(Destination::V6(info))
            }
            _ => None,
        }
    }
}

/// Elsewhere, the system chooses the address of a reply.
#[cfg(not(target_os = "linux"))]
mod system {
    use std::io;
    use std::net::SocketAddr;

    use tokio::net::UdpSocket;

    pub(super) use crate::socket::receive_plainly as receive;

    #[derive(Clone, Copy)]
    pub(super) enum Destination {}

    pub(super) fn report_destinations(_: &UdpSocket, addr: SocketAddr) -> io::Result<()> {
        tracing::warn!("dns {addr}: if this host has several addresses, set `dns` to one of them");
        Ok(())
    }

    pub(super) async fn send(
        _: &UdpSocket,
        _: &[u8],
        from: Destination,
        _: SocketAddr,
    ) -> io::Result<usize> {
        match from {}
    }
}
