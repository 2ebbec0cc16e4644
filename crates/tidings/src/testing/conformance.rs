//! Checks that a transport keeps the rules on which a node relies.

use std::future::{poll_fn, ready};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio::try_join;

use crate::host::any_transport::AnyTransport;
use crate::host::udp::DATAGRAM_BYTES_MAX;
use crate::transport::{Datagrams, Listening, Stream, Transport};

/// Checks that two instances of a [`Transport`] keep its rules, and returns the first broken one.
///
/// They need different addresses that are no wildcards, and a network that loses nothing. The check
/// lets both listen, and tries small, large, parallel and stalled streams, their ends, datagrams if
/// there are any, and a restart. It takes a few seconds at most, unless a step hangs: that fails
/// after 30 seconds of tokio's clock. It cannot cut your network, so test partitions yourself.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use tidings::transport::Sockets;
///
/// let any_port = "127.0.0.1:0".parse()?;
/// let found = tidings::testing::check_transport(Sockets::new(any_port), Sockets::new(any_port));
/// assert!(found.await?.has_datagrams);
/// # Ok(()) }
/// ```
pub async fn check_transport(
    a: impl Transport,
    b: impl Transport,
) -> Result<Abilities, BrokenRule> {
    let mut a = rule("listen succeeds", End::listen(AnyTransport::new(a))).await?;
    let mut b = rule("listen succeeds", End::listen(AnyTransport::new(b))).await?;
    rule("each node has an address of its own", ready(addresses(&a, &b))).await?;

    rule("flushed bytes arrive unchanged", conversation(&a.transport, &mut b)).await?;
    rule("both nodes can open streams", conversation(&b.transport, &mut a)).await?;
    rule("a stream carries both directions at once", both_directions(&a.transport, &mut b)).await?;
    rule("all bytes arrive after a shutdown and a drop", last_bytes(&a.transport, &mut b)).await?;
    rule("the peer notices a dropped stream", dropped(&a.transport, &mut b)).await?;
    rule("many streams are open at once", parallel(&a.transport, &mut b)).await?;
    rule("a stalled stream holds up no other", stalled(&a.transport, &mut b)).await?;
    rule("datagrams arrive whole, with their sender", datagrams(&mut a, &mut b)).await?;

    let has_datagrams = a.listening.datagrams.is_some();
    let End { transport, listening } = b;
    let stopped = listening.addr;
    drop(listening);
    let reports_refusals = timeout(REFUSAL_LIMIT, refusal(&a.transport, stopped)).await.is_ok();

    rule("a node can listen again after it has stopped", restart(&mut a, transport)).await?;
    Ok(Abilities { has_datagrams, reports_refusals })
}

/// The optional parts that [`check_transport`] has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Abilities {
    /// The transport has datagrams of its own.
    pub has_datagrams: bool,
    /// [`Transport::connect`] tells that a node has stopped, which speeds up its detection.
    pub reports_refusals: bool,
}

/// Why a transport has failed [`check_transport`].
#[derive(Debug, thiserror::Error)]
#[error("the transport breaks the rule \"{rule}\": {source}")]
#[non_exhaustive]
pub struct BrokenRule {
    /// The rule, as a sentence.
    pub rule: &'static str,
    /// What happened instead.
    pub r#source: io::Error,
}

/// A transport that listens.
struct End {
    transport: AnyTransport,
    listening: Listening,
}

impl End {
    async fn listen(transport: AnyTransport) -> io::Result<End> {
        Ok(End { listening: transport.listen().await?, transport })
    }

    async fn accept(&mut self) -> io::Result<Stream> {
        let accepted = poll_fn(|cx| self.listening.listener.poll_accept(cx)).await;
        accepted.map(|(stream, _)| stream).map_err(|error| failure_of("accept", &error))
    }
}

async fn rule<T>(
    rule: &'static str,
    step: impl Future<Output = io::Result<T>>,
) -> Result<T, BrokenRule> {
    // The limit comes first, or its timer would rescue a transport that forgets to wake the task.
    let outcome = tokio::select! {
        biased;
        () = sleep(STEP_LIMIT) => {
            Err(io::Error::new(io::ErrorKind::TimedOut, format!("no result in {STEP_LIMIT:?}")))
        }
        outcome = step => outcome,
    };
    outcome.map_err(|source| BrokenRule { rule, source })
}

/// Every rule needs streams, so an error says whether it was the opening that has failed.
async fn connect(client: &AnyTransport, to: SocketAddr) -> io::Result<Stream> {
    let connected = timeout(STEP_LIMIT / 2, client.connect(to)).await;
    connected.map_err(io::Error::from).flatten().map_err(|error| failure_of("connect", &error))
}

fn failure_of(method: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("`{method}` has failed: {error}"))
}

fn addresses(a: &End, b: &End) -> io::Result<()> {
    let addrs = [a.listening.addr, b.listening.addr];
    let are_specific = addrs.iter().all(|addr| addr.port() != 0 && !addr.ip().is_unspecified());
    let fault = format!("{addrs:?}: expected two different ones, without a wildcard or port 0");
    ensure(are_specific && addrs[0] != addrs[1], &fault)
}

/// Returns the client's end and the server's.
async fn open(client: &AnyTransport, server: &mut End) -> io::Result<(Stream, Stream)> {
    let to = server.listening.addr;
    let connecting = async {
        let mut stream = connect(client, to).await?;
        stream.send(b"open").await.map(|()| stream)
    };
    let accepting = async {
        let mut stream = server.accept().await?;
        expect(&mut stream, b"open").await.map(|()| stream)
    };
    try_join!(connecting, accepting)
}

async fn conversation(client: &AnyTransport, server: &mut End) -> io::Result<()> {
    let (mut near, mut far) = open(client, server).await?;
    for message in [1, 300, 70_000].map(pattern) {
        try_join!(far.send(&message), expect(&mut near, &message))?;
        try_join!(near.send(&message), expect(&mut far, &message))?;
    }
    Ok(())
}

async fn both_directions(client: &AnyTransport, server: &mut End) -> io::Result<()> {
    let (near, far) = open(client, server).await?;
    let message = pattern(LARGE_BYTES);
    try_join!(write_while_reading(near, &message), write_while_reading(far, &message)).map(drop)
}

/// Returns the stream, which must stay open until the peer has read everything.
async fn write_while_reading(stream: Stream, message: &[u8]) -> io::Result<Stream> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let writing = async {
        writer.write_all(message).await?;
        writer.flush().await
    };
    try_join!(writing, expect(&mut reader, message))?;
    Ok(reader.unsplit(writer))
}

async fn last_bytes(client: &AnyTransport, server: &mut End) -> io::Result<()> {
    let (mut near, mut far) = open(client, server).await?;
    let message = &pattern(LARGE_BYTES);
    let writing = async move {
        far.send(message).await?;
        far.shutdown().await
    };
    try_join!(writing, expect(&mut near, message))?;
    ensure(near.read(&mut [0]).await? == 0, "more bytes arrived than were sent")
}

async fn dropped(client: &AnyTransport, server: &mut End) -> io::Result<()> {
    let (near, _) = open(client, server).await?;
    let (_, far) = open(client, server).await?;
    for mut stream in [near, far] {
        let has_ended = matches!(stream.read(&mut [0]).await, Ok(0) | Err(_));
        ensure(has_ended, "more bytes arrived than were sent")?;
    }
    Ok(())
}

/// The server answers only when all are open, and each must get its own number back.
async fn parallel(client: &AnyTransport, server: &mut End) -> io::Result<()> {
    let to = server.listening.addr;
    let mut clients = JoinSet::new();
    for number in 0..PARALLEL_STREAMS {
        let transport = client.clone();
        clients.spawn(async move {
            let mut stream = connect(&transport, to).await?;
            stream.send(&[number]).await?;
            expect(&mut stream, &[number]).await
        });
    }

    let asking = async {
        while let Some(outcome) = clients.join_next().await {
            outcome??;
        }
        io::Result::Ok(())
    };
    let answering = async {
        let mut streams = Vec::new();
        for _ in 0..PARALLEL_STREAMS {
            streams.push(server.accept().await?);
        }
        for stream in &mut streams {
            let number = stream.read_u8().await?;
            stream.send(&[number]).await?;
        }
        Ok(streams)
    };
    try_join!(asking, answering).map(drop)
}

async fn stalled(client: &AnyTransport, server: &mut End) -> io::Result<()> {
    let (mut near, _unread) = open(client, server).await?;
    // The write may fit into the buffers, or wait for the reader.
    timeout(PAUSE, near.send(&vec![0; 4 * LARGE_BYTES])).await.unwrap_or(Ok(()))?;
    conversation(client, server).await
}

async fn datagrams(a: &mut End, b: &mut End) -> io::Result<()> {
    let (at_a, at_b) = match (&mut a.listening.datagrams, &mut b.listening.datagrams) {
        (Some(at_a), Some(at_b)) => (at_a, at_b),
        (None, None) => return Ok(()),
        _ => return Err(io::Error::other("only one of the two has datagrams")),
    };

    let burst = [1, 100, 1200, 1450].map(pattern);
    burst.iter().try_for_each(|datagram| at_a.send(datagram, b.listening.addr))?;
    expect_datagrams(&mut **at_b, &burst, a.listening.addr).await?;

    burst.iter().try_for_each(|datagram| at_b.send(datagram, a.listening.addr))?;
    expect_datagrams(&mut **at_a, &burst, b.listening.addr).await
}

async fn expect_datagrams(
    receiver: &mut dyn Datagrams,
    sent: &[Vec<u8>],
    sender: SocketAddr,
) -> io::Result<()> {
    let mut missing = sent.to_vec();
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    while !missing.is_empty() {
        let (len, from) = poll_fn(|cx| receiver.poll_receive(cx, &mut buffer)).await?;
        let arrived = buffer.get(..len).unwrap_or_default().to_vec();
        ensure(from == sender, &format!("sender {from}: expected {sender}"))?;
        ensure(sent.contains(&arrived), &format!("{len} bytes arrived that nobody has sent"))?;
        missing.retain(|datagram| *datagram != arrived);
    }
    Ok(())
}

/// Returns when the address refuses. The tasks of its transport may need a moment to end.
async fn refusal(client: &AnyTransport, stopped: SocketAddr) {
    loop {
        sleep(PAUSE).await;
        let outcome = client.connect(stopped).await;
        if outcome.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            return;
        }
    }
}

async fn restart(other: &mut End, stopped: AnyTransport) -> io::Result<()> {
    let mut restarted = End::listen(stopped).await?;
    conversation(&other.transport, &mut restarted).await?;
    conversation(&restarted.transport, other).await?;
    datagrams(other, &mut restarted).await
}

async fn expect(stream: &mut (impl AsyncRead + Unpin), sent: &[u8]) -> io::Result<()> {
    let mut arrived = vec![0; sent.len()];
    stream.read_exact(&mut arrived).await?;
    ensure(arrived == sent, "other bytes arrived than were sent")
}

fn ensure(holds: bool, fault: &str) -> io::Result<()> {
    if holds { Ok(()) } else { Err(io::Error::other(fault)) }
}

/// Bytes without a period, so that swapped or repeated parts show.
fn pattern(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    blake3::Hasher::new().update(&len.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

const STEP_LIMIT: Duration = Duration::from_secs(30);
/// Windows takes two seconds to report a closed port.
const REFUSAL_LIMIT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);
const LARGE_BYTES: usize = 2 << 20;
const PARALLEL_STREAMS: u8 = 32;
