//! The machine on which a node runs: its network, clock, random numbers, host names and disk.
//!
//! A node gets everything from outside through the types of this module. Each stands for the real
//! thing or, in tests, for a part of [`testing::Network`](crate::testing::Network). The network
//! is behind the traits of `network`, which programs can implement too.

pub(crate) mod any_transport;
pub(crate) mod clock;
pub(crate) mod disk;
#[cfg(feature = "sites")]
mod files;
#[cfg(feature = "testing")]
pub(crate) mod memory;
pub(crate) mod meter;
pub(crate) mod network;
pub(crate) mod rate_limited;
#[cfg(target_os = "linux")]
mod refusals;
pub(crate) mod route;
pub(crate) mod runtime;
pub(crate) mod sockets;
pub(crate) mod stream;
pub(crate) mod timer;
pub(crate) mod udp;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use tidings_proto::NodeId;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use self::any_transport::AnyTransport;
use self::disk::{Disk, Recovered};
#[cfg(feature = "testing")]
use self::memory::machine::Machine;
use self::network::Listening;
use self::timer::Timer;
use crate::errors::StartError;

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
    pub(crate) transport: AnyTransport,
    pub(crate) listening: Listening,
    pub(crate) timer: Timer,
}

impl Host {
    /// The machine on which the program runs. Tokio's clock must run, because sockets do not
    /// follow a paused one.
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

    /// Takes the address that the transport has chosen.
    pub(crate) fn bound_to(self, bind: IpAddr) -> Host {
        if self.is_real() { Host::Real { bind } } else { self }
    }

    pub(crate) fn timer(&self) -> io::Result<Timer> {
        match self {
            Host::Real { .. } => Timer::new(),
            #[cfg(feature = "testing")]
            Host::Virtual(_) => Ok(Timer::on_tokio_clock()),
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
                let mut addrs = crate::threads::resolve(seed).await?;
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
        in_use: impl Send + 'static,
    ) -> Result<(Box<dyn Disk>, Recovered), StartError> {
        match self {
            #[cfg(feature = "disk")]
            Host::Real { .. } => {
                let (disk, recovered) =
                    disk::files::DataDir::open(dir, cluster, fresh_id, in_use).await?;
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

    /// Lets a task stand still while a test has paused the machine.
    pub(crate) fn gated<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        // The box keeps the compiler from holding the future twice.
        let mut work = Box::pin(work);
        std::future::poll_fn(move |cx| {
            std::task::ready!(self.poll_resumed(cx));
            work.as_mut().poll(cx)
        })
    }

    fn poll_resumed(&self, _cx: &mut Context<'_>) -> Poll<()> {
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
