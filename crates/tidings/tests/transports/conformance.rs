//! The check accepts the library's own transports, and names the rule that a faulty one breaks.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use tidings::Node;
use tidings::testing::{Network, check_transport};
use tidings::transport::{Datagrams, Listening, Sockets, Stream, Transport};
use tokio::io::{AsyncReadExt, copy, copy_bidirectional, duplex, join, repeat, sink, split};
use tokio::sync::Semaphore;

#[tokio::test]
async fn the_sockets_pass() {
    let sockets = Sockets::new("127.0.0.1:0".parse().unwrap());
    let found = tokio::spawn(check_transport(sockets.clone(), sockets)).await.unwrap().unwrap();
    assert!(found.has_datagrams && found.reports_refusals);
}

#[tokio::test(start_paused = true)]
async fn the_test_network_passes() {
    let network = Network::seeded(1);
    let found = check_transport(network.transport("a"), network.transport("b")).await.unwrap();
    assert!(found.has_datagrams && found.reports_refusals);
}

#[tokio::test(start_paused = true)]
async fn each_fault_is_named() {
    for (fault, rule) in [
        (Fault::PortZero, "each node has an address of its own"),
        (Fault::AddsAByte, "flushed bytes arrive unchanged"),
        (Fault::LosesWrites, "flushed bytes arrive unchanged"),
        (Fault::EndsEarly, "a stream carries both directions at once"),
        (Fault::HidesTheEnd, "all bytes arrive after a shutdown and a drop"),
        (Fault::FewStreams, "many streams are open at once"),
        (Fault::CutsDatagrams, "datagrams arrive whole, with their sender"),
        (Fault::WrongSender, "datagrams arrive whole, with their sender"),
        (Fault::ListensOnce, "a node can listen again after it has stopped"),
    ] {
        let network = Network::seeded(1);
        let [a, b] = ["a", "b"].map(|name| faulty(network.transport(name), fault));
        let broken = check_transport(a, b).await.expect_err(rule);
        assert_eq!(broken.rule, rule, "{fault:?}: {broken}");

        let blames_connect = broken.to_string().contains("`connect` has failed: timed out");
        assert_eq!(blames_connect, fault == Fault::FewStreams, "{broken}");
    }
}

#[tokio::test]
async fn a_start_needs_a_choice_about_keys_and_a_port() {
    let sockets = Sockets::new("127.0.0.1:0".parse().unwrap());
    let node = Node::builder("a").transport(faulty(sockets, Fault::PortZero));
    let refused = node.clone().start().await.unwrap_err().to_string();
    assert!(refused.starts_with("the node has its own transport and no keys"), "{refused}");

    let refused = node.plaintext().start().await.unwrap_err().to_string();
    assert_eq!(
        refused,
        "the transport cannot listen: address 127.0.0.1:0: expected a port above 0"
    );
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    PortZero,
    AddsAByte,
    LosesWrites,
    EndsEarly,
    HidesTheEnd,
    FewStreams,
    CutsDatagrams,
    WrongSender,
    ListensOnce,
}

struct Faulty<T> {
    inner: T,
    fault: Fault,
    has_listened: AtomicBool,
    streams: Arc<Semaphore>,
}

fn faulty<T>(inner: T, fault: Fault) -> Faulty<T> {
    Faulty { inner, fault, has_listened: false.into(), streams: Arc::new(Semaphore::new(8)) }
}

impl<T: Transport> Transport for Faulty<T> {
    async fn listen(&self) -> io::Result<Listening> {
        if self.has_listened.swap(true, Ordering::Relaxed) && self.fault == Fault::ListensOnce {
            return Err(io::ErrorKind::AddrInUse.into());
        }

        let mut listening = self.inner.listen().await?;
        if self.fault == Fault::PortZero {
            listening.addr.set_port(0);
        }
        let datagrams = listening.datagrams.take().unwrap();
        Ok(listening.with_datagrams(faulty(datagrams, self.fault)))
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        let (mut reader, writer) = split(self.inner.connect(to).await?);
        let (near, mut far) = duplex(1 << 20);
        Ok(match self.fault {
            Fault::AddsAByte => Stream::new(join(repeat(0).take(1).chain(reader), writer)),
            Fault::LosesWrites => Stream::new(join(reader, sink())),
            Fault::EndsEarly => Stream::new(join(reader.take(1 << 20), writer)),
            Fault::HidesTheEnd => {
                tokio::spawn(async move {
                    tokio::join!(copy(&mut reader, &mut far), std::future::pending::<()>())
                });
                Stream::new(join(near, writer))
            }
            Fault::FewStreams => {
                let place = self.streams.clone().acquire_owned().await;
                tokio::spawn(async move {
                    let _place = place;
                    copy_bidirectional(&mut join(reader, writer), &mut far).await
                });
                Stream::new(near)
            }
            _ => reader.unsplit(writer),
        })
    }
}

impl Datagrams for Faulty<Box<dyn Datagrams>> {
    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        self.inner.send(bytes, to)
    }

    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        self.inner.poll_receive(cx, buffer).map_ok(|(len, from)| match self.fault {
            Fault::CutsDatagrams => (len.min(1200), from),
            Fault::WrongSender => (len, SocketAddr::new(from.ip(), 1)),
            _ => (len, from),
        })
    }
}
