//! The machine on which a node runs: its network, clock, random numbers, host names and disk.
//!
//! A node gets everything from outside through the types of this module. Each stands for the real
//! thing or, in tests, for a part of [`testing::Network`](crate::testing::Network).

pub(crate) mod clock;
pub(crate) mod disk;
#[cfg(feature = "sites")]
mod files;
#[cfg(feature = "testing")]
pub(crate) mod memory;
#[cfg(target_os = "linux")]
mod refusals;
pub(crate) mod route;
pub(crate) mod sockets;
pub(crate) mod timer;
pub(crate) mod udp;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use tidings_proto::NodeId;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use self::disk::{Disk, Recovered};
#[cfg(feature = "testing")]
use self::memory::machine::{self, Machine};
use self::timer::Timer;
use crate::errors::StartError;

/// A connection to another node. There are few, so they may cost an allocation.
pub(crate) type Connection = Box<dyn ByteStream>;

pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {
    /// Prepares the connection to stay open.
    fn make_lasting(&self) -> io::Result<()> {
        Ok(())
    }

    /// Lets the runtime of the caller wait for this connection from now on.
    #[cfg(feature = "store")]
    fn move_here(self: Box<Self>) -> io::Result<Connection>;
}

impl ByteStream for TcpStream {
    fn make_lasting(&self) -> io::Result<()> {
        sockets::make_lasting(self)
    }

    #[cfg(feature = "store")]
    fn move_here(self: Box<Self>) -> io::Result<Connection> {
        Ok(Box::new(TcpStream::from_std(self.into_std()?)?))
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Host {
    Real {
        /// The address that the node binds, which may be a wildcard.
        bind: IpAddr,
    },
    #[cfg(feature = "testing")]
    Virtual(Machine),
}

/// What a node has bound.
pub(crate) struct Bound {
    pub(crate) addr: SocketAddr,
    pub(crate) datagrams: Datagrams,
    pub(crate) listener: Listener,
    pub(crate) timer: Timer,
}

impl Host {
    /// The machine on which the program runs. Connections leave from the address that the node
    /// binds. Tokio's clock must run, because sockets do not follow a paused one.
    pub(crate) fn real(bind: IpAddr) -> Result<Host, StartError> {
        let (before, began) = (Instant::now(), std::time::Instant::now());
        while began.elapsed() < Duration::from_micros(1) {}
        if Instant::now() == before {
            return Err(StartError::ClockPaused);
        }
        Ok(Host::Real { bind })
    }

    pub(crate) fn is_real(&self) -> bool {
        matches!(self, Host::Real { .. })
    }

    pub(crate) fn bind(&self, addr: SocketAddr) -> Result<Bound, StartError> {
        match self {
            Host::Real { .. } => bind_sockets(addr),
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => {
                let (addr, datagrams, listener) = machine.bind(addr)?;
                let (datagrams, listener) =
                    (Datagrams::Virtual(datagrams), Listener::Virtual(listener));
                Ok(Bound { addr, datagrams, listener, timer: Timer::on_tokio_clock() })
            }
        }
    }

    pub(crate) async fn connect(&self, to: SocketAddr) -> io::Result<Connection> {
        match self {
            Host::Real { bind } => {
                let leave_from = Some(*bind).filter(|ip| !ip.is_unspecified());
                Ok(Box::new(sockets::connect(to, leave_from).await?))
            }
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => Ok(Box::new(machine.connect(to).await?)),
        }
    }

    /// The local address towards `to`, if there is a route.
    pub(crate) fn source_towards(&self, to: IpAddr) -> Option<IpAddr> {
        match self {
            Host::Real { bind } if !reaches(*bind, to) => None,
            Host::Real { .. } => route::source_towards(to),
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => Some(machine.ip().into()),
        }
    }

    /// How long the machine has been suspended since it booted. Only Linux tells.
    pub(crate) fn time_suspended(&self) -> Duration {
        #[cfg(target_os = "linux")]
        if self.is_real() {
            use rustix::time::{ClockId, clock_gettime};
            let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
            // In this order, a delay between the two readings never looks like a suspend.
            return read(ClockId::Boottime).saturating_sub(read(ClockId::Monotonic));
        }
        Duration::ZERO
    }

    /// Unix time in milliseconds.
    pub(crate) fn wall_ms(&self) -> u64 {
        match self {
            Host::Real { .. } => {
                let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
                wall.unwrap_or_default().as_millis() as u64
            }
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => machine.wall_ms(),
        }
    }

    pub(crate) fn random<const N: usize>(&self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        match self {
            Host::Real { .. } => {
                getrandom::fill(&mut bytes).map_err(|e| io::Error::other(e.to_string()))?;
            }
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => machine.fill_random(&mut bytes),
        }
        Ok(bytes)
    }

    /// The addresses of a seed in the form `HOST:PORT`.
    pub(crate) async fn resolve(&self, seed: &str) -> io::Result<Vec<SocketAddr>> {
        match self {
            Host::Real { bind } => {
                let mut addrs: Vec<SocketAddr> = tokio::net::lookup_host(seed).await?.collect();
                // Addresses of the other family would count as seeds that never answer.
                if addrs.iter().any(|addr| reaches(*bind, addr.ip())) {
                    addrs.retain(|addr| reaches(*bind, addr.ip()));
                }
                Ok(addrs)
            }
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => machine.resolve(seed),
        }
    }

    #[cfg_attr(not(feature = "disk"), allow(unused_variables))]
    pub(crate) async fn open_disk(
        &self,
        dir: PathBuf,
        cluster: &str,
        fresh_id: NodeId,
    ) -> Result<(Box<dyn Disk>, Recovered), StartError> {
        match self {
            #[cfg(feature = "disk")]
            Host::Real { .. } => {
                let (disk, recovered) = disk::files::DataDir::open(dir, cluster, fresh_id).await?;
                Ok((disk, recovered))
            }
            #[cfg(not(feature = "disk"))]
            Host::Real { .. } => {
                let reason = crate::errors::DataDirFault::Unsupported;
                Err(StartError::DataDir { path: dir, reason })
            }
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => {
                let (disk, recovered) = machine.open_disk(dir, fresh_id)?;
                Ok((Box::new(disk), recovered))
            }
        }
    }

    /// Ready unless a test has paused the machine.
    pub(crate) fn poll_running(&self, _cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Host::Real { .. } => Poll::Ready(()),
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => machine.poll_running(_cx),
        }
    }

    /// The same for the tasks of sites.
    #[cfg(feature = "sites")]
    pub(crate) fn poll_resumed(&self, _cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Host::Real { .. } => Poll::Ready(()),
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => machine.poll_resumed(_cx),
        }
    }

    /// What the tasks of consensus and the store wait at while a test has paused the machine.
    #[cfg(feature = "consensus")]
    pub(crate) fn gate(&self) -> Option<tidings_consensus::raft::Gate> {
        match self {
            Host::Real { .. } => None,
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => Some(machine.gate()),
        }
    }

    /// A test ends this task when it crashes the machine, or once all handles are dropped.
    pub(crate) fn runs(&self, _node: AbortHandle, _is_dropped: impl Fn() -> bool + Send + 'static) {
        match self {
            Host::Real { .. } => {}
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => machine.runs(_node, Box::new(_is_dropped)),
        }
    }
}

/// Whether a socket at `bind` can send to the family of `to`.
fn reaches(bind: IpAddr, to: IpAddr) -> bool {
    bind.is_ipv4() == to.is_ipv4() || bind.is_ipv6() && bind.is_unspecified()
}

fn bind_sockets(addr: SocketAddr) -> Result<Bound, StartError> {
    let (listener, socket) =
        sockets::bind(addr).map_err(|source| StartError::Bind { addr, source })?;
    let register = |source| StartError::System { what: "a socket", source };
    let addr = listener.local_addr().map_err(register)?;
    let listener = Listener::Tcp(TcpListener::from_std(listener).map_err(register)?);
    let datagrams = Datagrams::Socket(udp::Datagrams::new(socket).map_err(register)?);
    let timer = Timer::new().map_err(|source| StartError::System { what: "a timer", source })?;
    Ok(Bound { addr, datagrams, listener, timer })
}

#[derive(Debug)]
pub(crate) enum Datagrams {
    Socket(udp::Datagrams),
    #[cfg(feature = "testing")]
    Virtual(machine::Datagrams),
}

impl Datagrams {
    /// Reads one datagram into `buffer`. An error here is about an earlier datagram that was sent
    /// (ICMP), not about the socket.
    pub(crate) fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        match self {
            Datagrams::Socket(socket) => socket.poll_receive(cx, buffer),
            #[cfg(feature = "testing")]
            Datagrams::Virtual(datagrams) => datagrams.poll_receive(cx, buffer).map(Ok),
        }
    }

    /// Takes one ICMP error. Returns the destination of its datagram if the port was closed.
    pub(crate) fn poll_refused(&mut self, cx: &mut Context<'_>) -> Poll<Option<SocketAddr>> {
        match self {
            Datagrams::Socket(socket) => socket.poll_refused(cx),
            #[cfg(feature = "testing")]
            Datagrams::Virtual(_) => Poll::Pending,
        }
    }

    /// Sends a datagram or returns the error, without waiting.
    pub(crate) fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        match self {
            Datagrams::Socket(socket) => socket.send(bytes, to),
            #[cfg(feature = "testing")]
            Datagrams::Virtual(datagrams) => {
                datagrams.send(bytes, to);
                Ok(())
            }
        }
    }
}

#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(TcpListener),
    #[cfg(feature = "testing")]
    Virtual(machine::Listener),
}

impl Listener {
    pub(crate) fn poll_accept(
        &self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<(Connection, SocketAddr)>> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, from) = ready!(listener.poll_accept(cx))?;
                Poll::Ready(Ok((Box::new(stream), from)))
            }
            #[cfg(feature = "testing")]
            Listener::Virtual(listener) => {
                let (stream, from) = ready!(listener.poll_accept(cx));
                Poll::Ready(Ok((Box::new(stream), from)))
            }
        }
    }
}
