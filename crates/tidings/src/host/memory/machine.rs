//! A machine of the network in memory: what a node on it sends, receives and draws.

use std::cmp::{Ordering, Reverse};
use std::collections::{BinaryHeap, VecDeque};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tidings_proto::NodeId;
use tokio::task::AbortHandle;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use super::disk::open;
use super::pipe::{Pipe, connect};
use super::{MachineState, Network};
use crate::errors::StartError;
use crate::host::disk::Recovered;
use crate::host::network::{self, Listening, Transport};
use crate::host::stream::Stream;

use super::disk::MemoryDisk;

/// The machine of a node.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(super) network: Network,
    /// Its place in the network.
    pub(super) at: usize,
    /// When the first node of the network started.
    pub(super) began: Instant,
}

/// The node that runs on a machine.
pub(super) struct Running {
    /// Differs for each start.
    pub(super) start: u64,
    port: u16,
    /// The packets that are on their way to it, the next one first.
    inbox: BinaryHeap<Reverse<Packet>>,
    /// Wakes the node when the next packet arrives, or at `never`.
    arrival: Pin<Box<Sleep>>,
    never: Instant,
    /// Connections that it has not accepted yet.
    backlog: VecDeque<(Pipe, SocketAddr)>,
    waker: Option<Waker>,
    /// Other tasks of the node that wait for the end of a pause.
    pub(super) gated: Vec<Waker>,
    /// The task of the node, and whether all its handles are dropped.
    task: Option<(AbortHandle, Box<dyn Fn() -> bool + Send>)>,
}

struct Packet {
    arrives: Instant,
    /// Packets that arrive at the same time are received in the order in which they were sent.
    number: u64,
    from: SocketAddr,
    bytes: Vec<u8>,
}

impl Machine {
    pub(crate) fn ip(&self) -> Ipv4Addr {
        self.network.lock().machines[self.at].ip
    }

    /// The transport of a node on this machine. 0 stands for the usual port.
    pub(crate) fn port(&self, number: u16) -> Port {
        Port { machine: self.clone(), number: if number == 0 { DEFAULT_PORT } else { number } }
    }

    fn bind(&self, port: u16) -> io::Result<Listening> {
        let addr = SocketAddr::from((self.ip(), port));
        let mut state = self.network.lock();
        let start = state.next_number();
        let (machine, never) = (&mut state.machines[self.at], Instant::now() + NEVER);
        if machine.running.is_some() {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        machine.running = Some(Running {
            start,
            port,
            inbox: BinaryHeap::new(),
            arrival: Box::pin(sleep_until(never)),
            never,
            backlog: VecDeque::new(),
            waker: None,
            gated: Vec::new(),
            task: None,
        });
        let datagrams = Datagrams { machine: self.clone(), start, port };
        let listener = Listener { machine: self.clone(), start };
        Ok(Listening::new(addr, listener).with_datagrams(datagrams))
    }

    /// Opens a connection. Across a partition, it waits until the partition ends.
    async fn connect(&self, to: SocketAddr) -> io::Result<Pipe> {
        loop {
            let round_trip = {
                let mut state = self.network.lock();
                state.draw_stream_delay() + state.draw_stream_delay()
            };
            sleep(round_trip).await;
            if let Some(outcome) = self.reach(to) {
                return outcome.ok_or_else(|| io::ErrorKind::ConnectionRefused.into());
            }
            sleep(CONNECT_RETRY).await;
        }
    }

    /// `None`: there is no way to this address. `Some(None)`: no node listens there.
    fn reach(&self, to: SocketAddr) -> Option<Option<Pipe>> {
        let mut state = self.network.lock();
        let Some(at) = state.at(to) else { return Some(None) };
        if !state.connects(self.at, at) || !state.connects(at, self.at) {
            return None;
        }
        let from = SocketAddr::from((state.machines[self.at].ip, CLIENT_PORT));
        let listening = state.machines[at].running.as_mut().filter(|r| r.port == to.port());
        Some(listening.map(|running| {
            let (near, far) = connect(&self.network, self.at, at);
            running.backlog.push_back((far, from));
            running.wake();
            near
        }))
    }

    /// Unix time in milliseconds.
    pub(crate) fn wall_ms(&self) -> u64 {
        let error_ms = self.network.lock().machines[self.at].clock_error_ms;
        (FIRST_WALL_MS + self.began.elapsed().as_millis() as u64).saturating_add_signed(error_ms)
    }

    pub(crate) fn fill_random(&self, bytes: &mut [u8]) {
        let mut state = self.network.lock();
        for part in bytes.chunks_mut(32) {
            part.copy_from_slice(&state.machines[self.at].rng.bytes32()[..part.len()]);
        }
    }

    /// Resolves the names of machines.
    pub(crate) fn resolve(&self, seed: &str) -> io::Result<Vec<SocketAddr>> {
        let state = self.network.lock();
        let (name, port) = seed.rsplit_once(':').unwrap_or((seed, ""));
        let port = port.parse().unwrap_or(DEFAULT_PORT);
        let named = state.machines.iter().filter(|machine| machine.name == name);
        let found: Vec<SocketAddr> =
            named.map(|machine| SocketAddr::from((machine.ip, port))).collect();
        if found.is_empty() {
            return Err(io::Error::other("no node of this name on the test network"));
        }
        Ok(found)
    }

    /// The addresses of all other nodes that run now. The pool of gateways is joined only by seeds.
    pub(crate) fn neighbours(&self) -> Vec<SocketAddr> {
        let state = self.network.lock();
        let others = state.machines.iter().enumerate().filter(|(at, _)| *at != self.at);
        let is_guest = state.machines[self.at].host.is_some();
        let others = others.filter(|(_, machine)| !is_guest && machine.host.is_none());
        let addr = |(_, machine): (usize, &MachineState)| {
            machine.running.as_ref().map(|running| SocketAddr::from((machine.ip, running.port)))
        };
        others.filter_map(addr).collect()
    }

    pub(crate) fn open_disk(
        &self,
        dir: PathBuf,
        fresh_id: NodeId,
    ) -> Result<(MemoryDisk, Recovered), StartError> {
        let mut state = self.network.lock();
        let condition = state.machines[self.at].disk_condition.clone();
        let files = state.machines[self.at].disks.entry(dir.clone()).or_default();
        open(files, condition, fresh_id).map_err(|reason| StartError::DataDir { path: dir, reason })
    }

    pub(crate) fn poll_running(&self, cx: &mut Context<'_>) -> Poll<()> {
        let machine = &mut self.network.lock().machines[self.at];
        if !machine.paused {
            return Poll::Ready(());
        }
        machine.running.iter_mut().for_each(|running| running.wait(cx));
        Poll::Pending
    }

    /// As `poll_running`, for any number of tasks.
    pub(crate) fn poll_resumed(&self, cx: &mut Context<'_>) -> Poll<()> {
        let machine = &mut self.network.lock().machines[self.at];
        let Some(running) = machine.running.as_mut().filter(|_| machine.paused) else {
            return Poll::Ready(());
        };
        if !running.gated.iter().any(|waker| waker.will_wake(cx.waker())) {
            running.gated.push(cx.waker().clone());
        }
        Poll::Pending
    }

    pub(crate) fn runs(&self, node: AbortHandle, is_dropped: Box<dyn Fn() -> bool + Send>) {
        if let Some(running) = &mut self.network.lock().machines[self.at].running {
            running.task = Some((node, is_dropped));
        }
    }

    /// Calls `act` unless the node of this start has ended.
    fn running<R>(&self, start: u64, act: impl FnOnce(&mut Running) -> R) -> Option<R> {
        let running = &mut self.network.lock().machines[self.at].running;
        running.as_mut().filter(|running| running.start == start).map(act)
    }
}

impl Running {
    fn poll_packet(&mut self, cx: &mut Context<'_>) -> Poll<Packet> {
        loop {
            let due = self.inbox.peek().map_or(self.never, |next| next.0.arrives);
            if due <= Instant::now()
                && let Some(Reverse(packet)) = self.inbox.pop()
            {
                return Poll::Ready(packet);
            }
            if self.arrival.deadline() != due {
                self.arrival.as_mut().reset(due);
            }
            ready!(self.arrival.as_mut().poll(cx));
        }
    }

    pub(super) fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    pub(super) fn resume(&mut self) {
        self.wake();
        self.gated.drain(..).for_each(Waker::wake);
    }

    /// The task of the node wants to be woken.
    fn wait(&mut self, cx: &Context<'_>) {
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            self.waker = Some(cx.waker().clone());
        }
    }

    pub(super) fn end(&self) {
        self.task.iter().for_each(|(task, _)| task.abort());
    }

    /// Whether all handles of the node were dropped. Its task may not have noticed that yet.
    pub(super) fn is_dropped(&self) -> bool {
        self.task.as_ref().is_some_and(|(_, is_dropped)| is_dropped())
    }
}

/// A port of a machine.
pub(crate) struct Port {
    machine: Machine,
    number: u16,
}

impl Transport for Port {
    async fn listen(&self) -> io::Result<Listening> {
        self.machine.bind(self.number)
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        self.machine.connect(to).await.map(Stream::new)
    }
}

/// The datagrams of one node.
#[derive(Debug)]
struct Datagrams {
    machine: Machine,
    start: u64,
    port: u16,
}

impl network::Datagrams for Datagrams {
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        let next = self.machine.running(self.start, |running| running.poll_packet(cx));
        let Packet { from, bytes, .. } = ready!(next.unwrap_or(Poll::Pending));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Poll::Ready(Ok((bytes.len(), from)))
    }

    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        let mut state = self.machine.network.lock();
        let from = SocketAddr::from((state.machines[self.machine.at].ip, self.port));
        let Some(at) = state.at(to).filter(|&at| state.connects(self.machine.at, at)) else {
            return Ok(());
        };
        let (loss, delay) = (state.loss, state.draw_delay());
        if loss > 0.0 && state.rng.chance(loss) {
            return Ok(());
        }
        let number = state.next_number();
        let running = state.machines[at].running.as_mut().filter(|r| r.port == to.port());
        let Some(running) = running else { return Ok(()) };
        let arrives = Instant::now() + delay;
        if running.inbox.peek().is_none_or(|next| arrives < next.0.arrives) {
            running.arrival.as_mut().reset(arrives);
        }
        running.inbox.push(Reverse(Packet { arrives, number, from, bytes: bytes.to_vec() }));
        Ok(())
    }
}

/// Ready at this time.
pub(super) fn poll_at(
    timer: &mut Option<Pin<Box<Sleep>>>,
    at: Instant,
    cx: &mut Context<'_>,
) -> Poll<()> {
    let sleep = timer.get_or_insert_with(|| Box::pin(sleep_until(at)));
    if sleep.deadline() != at {
        sleep.as_mut().reset(at);
    }
    sleep.as_mut().poll(cx)
}

#[derive(Debug)]
struct Listener {
    machine: Machine,
    start: u64,
}

impl network::Listener for Listener {
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        let next = self.machine.running(self.start, |running| {
            running.wait(cx);
            running.backlog.pop_front()
        });
        let Some((pipe, from)) = next.flatten() else { return Poll::Pending };
        Poll::Ready(Ok((Stream::new(pipe), from)))
    }
}

impl Drop for Listener {
    /// The node has ended, so the machine is free.
    fn drop(&mut self) {
        let mut state = self.machine.network.lock();
        let running = &mut state.machines[self.machine.at].running;
        let ended = running.take_if(|running| running.start == self.start);
        drop(state); // open connections take the lock when they are dropped
        drop(ended);
    }
}

impl PartialEq for Packet {
    fn eq(&self, other: &Packet) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Packet {}

impl PartialOrd for Packet {
    fn partial_cmp(&self, other: &Packet) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Packet {
    fn cmp(&self, other: &Packet) -> Ordering {
        (self.arrives, self.number).cmp(&(other.arrives, other.number))
    }
}

/// Longer than any test runs.
const NEVER: Duration = Duration::from_secs(30 * 365 * 86_400);
/// The port of a node that does not bind another.
const DEFAULT_PORT: u16 = 7946;
/// The port of all outgoing connections.
const CLIENT_PORT: u16 = 40_000;
/// Pause before a connection is tried again across a partition.
const CONNECT_RETRY: Duration = Duration::from_secs(1);
/// The wall clock of all machines when the first node starts: 2030-01-01.
const FIRST_WALL_MS: u64 = 1_893_456_000_000;
