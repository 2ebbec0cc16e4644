//! Accepts the clients of one protocol on a plain port, a TLS port or both.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;

use super::{Stream, Tls};
use crate::connections::Connections;

pub struct Listeners {
    pub plain: Option<TcpListener>,
    pub secure: Option<TcpListener>,
    pub tls: Tls,
}

/// A new connection, before its handshake.
pub struct Accepted {
    pub from: SocketAddr,
    pub local: SocketAddr,
    socket: TcpStream,
    /// `None` on the plain port.
    tls: Option<Tls>,
}

/// Where programs on this host reach the HTTP interface.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint {
    pub addr: SocketAddr,
    pub is_tls: bool,
}

impl Listeners {
    pub fn plain_addr(&self) -> Option<SocketAddr> {
        self.plain.as_ref()?.local_addr().ok()
    }

    pub fn secure_addr(&self) -> Option<SocketAddr> {
        self.secure.as_ref()?.local_addr().ok()
    }

    /// Prefers the plain port, for which a program needs no files.
    pub fn endpoint(&self) -> Option<Endpoint> {
        let plain = self.plain_addr().map(|addr| Endpoint { addr, is_tls: false });
        plain.or(self.secure_addr().map(|addr| Endpoint { addr, is_tls: true }))
    }

    /// The same ports, for the thread of another runtime.
    pub fn moved_to(self, runtime: &Handle) -> io::Result<Listeners> {
        let _inside = runtime.enter();
        let moved = |listener: TcpListener| TcpListener::from_std(listener.into_std()?);
        let (plain, secure) = (self.plain.map(moved), self.secure.map(moved));
        Ok(Listeners { plain: plain.transpose()?, secure: secure.transpose()?, tls: self.tls })
    }

    /// Waits for the next client of either port.
    pub async fn accept(&self, connections: &mut Connections) -> Accepted {
        let either = || async {
            tokio::select! {
                accepted = next(self.plain.as_ref(), None) => accepted,
                accepted = next(self.secure.as_ref(), Some(&self.tls)) => accepted,
            }
        };
        connections.accept_by(either).await
    }
}

impl Accepted {
    /// Call this in the task of the connection, so that a handshake counts as an idle connection.
    /// Returns `None` if the handshake fails, which is counted and logged.
    pub async fn open(self) -> Option<Stream> {
        match self.tls {
            // The box keeps the task of a plain connection small.
            Some(tls) => Box::pin(tls.accept(self.socket, self.from)).await,
            None => Some(Stream::plain(self.socket)),
        }
    }
}

impl Endpoint {
    pub fn url(self) -> String {
        format!("{}://{}", if self.is_tls { "https" } else { "http" }, self.reachable())
    }

    /// For `CONSUL_HTTP_ADDR`, in which some programs accept no `http://`.
    pub fn for_consul(self) -> String {
        if self.is_tls { self.url() } else { self.reachable().to_string() }
    }

    fn reachable(mut self) -> SocketAddr {
        if self.addr.ip().is_unspecified() {
            let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
            self.addr.set_ip(loopback[usize::from(self.addr.is_ipv6())]);
        }
        self.addr
    }
}

async fn next(listener: Option<&TcpListener>, tls: Option<&Tls>) -> io::Result<Accepted> {
    let Some(listener) = listener else { return std::future::pending().await };
    let (socket, from) = listener.accept().await?;
    // These fail only for a connection that has ended already.
    let local = socket.set_nodelay(true).and_then(|()| socket.local_addr());
    let local = local.map_err(|_| io::ErrorKind::ConnectionAborted)?;
    Ok(Accepted { from, local, socket, tls: tls.cloned() })
}
