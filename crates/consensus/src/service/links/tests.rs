//! Both ends of a stream, joined by channels that a test can cut.

mod lists;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use tokio::sync::mpsc;

use super::*;
use crate::limits::MESSAGE_BYTES_MAX;
use crate::model::{LogId, VoterId};
use crate::service::buffer::Buffer;
use crate::service::messages::{Answer, Read};
use crate::service::serving::serve;
use crate::service::turns::Turns;

const BEAT: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Peer {
    is_cut_off: AtomicBool,
    opening_beats: AtomicUsize,
    streams: AtomicUsize,
    calls: AtomicUsize,
    /// Each call that is being answered holds a clone.
    answering: Arc<()>,
    /// In both directions.
    bytes: AtomicUsize,
    /// Answers reads.
    find: OnceLock<Box<dyn Fn(Read) -> Reply + Send + Sync>>,
}

struct Out(mpsc::UnboundedSender<Vec<u8>>, Arc<Peer>);
struct In(mpsc::UnboundedReceiver<Vec<u8>>);

struct Anybody;

impl Party for Anybody {
    fn may(&self, _: crate::cluster::Right) -> bool {
        true
    }

    fn is(&self, _: &str) -> bool {
        true
    }

    fn reject(&self, what: &'static str, reason: &str) {
        panic!("{what}: {reason}");
    }
}

impl Sender for Out {
    fn send<'a>(&'a mut self, messages: &'a [Vec<u8>]) -> Later<'a, io::Result<()>> {
        Box::pin(async move {
            sleep(Duration::from_millis(1)).await;
            for message in messages.iter().filter(|_| !self.1.is_cut_off.load(SeqCst)) {
                assert!(message.len() <= MESSAGE_BYTES_MAX);
                self.1.bytes.fetch_add(message.len(), SeqCst);
                self.0.send(message.clone()).map_err(io::Error::other)?;
            }
            Ok(())
        })
    }
}

impl Receiver for In {
    fn receive(&mut self) -> Later<'_, io::Result<Option<Vec<u8>>>> {
        Box::pin(async { self.0.recv().await.map(Some).ok_or(io::ErrorKind::UnexpectedEof.into()) })
    }
}

/// Asks for so many bytes after so many heartbeats.
fn request(bytes: u64, beats: u64) -> Request {
    Request::Initialize { log: LogId(bytes), voter: VoterId(beats) }
}

fn answer(bytes: usize) -> Result<Reply, Lost> {
    Ok(Ok(Answer::Bytes(Buffer((0..bytes).map(|at| (at / 7) as u8).collect()))))
}

async fn connect(peer: Arc<Peer>) -> io::Result<Stream> {
    if peer.is_cut_off.load(SeqCst) {
        return std::future::pending().await;
    }
    sleep(BEAT * peer.opening_beats.load(SeqCst) as u32).await;
    peer.streams.fetch_add(1, SeqCst);
    let ((there, arrives), (back, returns)) =
        (mpsc::unbounded_channel(), mpsc::unbounded_channel());
    let end = |sender, receiver| Stream {
        sender: Box::new(Out(sender, peer.clone())),
        receiver: Box::new(In(receiver)),
        party: Arc::new(Anybody),
    };
    let (near, far) = (end(there, returns), end(back, arrives));
    tokio::spawn(async move {
        serve(far, BEAT, &Turns::new(), |request| reply_to(request, &peer)).await;
    });
    Ok(near)
}

async fn reply_to(request: Request, peer: &Peer) -> Reply {
    peer.calls.fetch_add(1, SeqCst);
    let _answering = peer.answering.clone();
    match request {
        Request::Initialize { log, voter } | Request::Salvage { log, voter } => {
            sleep(BEAT * voter.0 as u32).await;
            answer(log.0 as usize).unwrap()
        }
        Request::Stale { read: Some(read), .. } => peer.find.get().unwrap()(read),
        // How many calls have begun so far.
        Request::Hello => answer(peer.calls.load(SeqCst)).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn linked() -> (Links, Arc<Peer>) {
    let peer = Arc::new(Peer::default());
    let theirs = peer.clone();
    let connect: Connect = Arc::new(move |_, _| Box::pin(connect(theirs.clone())));
    (Links::new(connect, Tasks::new([0; 32], None), BEAT), peer)
}

async fn ask(links: &Links, bytes: u64, beats: u64) -> Result<Reply, Lost> {
    links.call("peer", Lane::Forwarding, &request(bytes, beats)).within(BEAT * 100_000).await
}

#[tokio::test(start_paused = true)]
async fn a_long_reply_arrives_whole_and_lets_a_short_one_pass() {
    let ((links, peer), long) = (linked(), 3 * MESSAGE_BYTES_MAX + 1);
    let timed = async |bytes| (ask(&links, bytes as u64, 0).await, Instant::now());
    let (first, second) = tokio::join!(biased; timed(long), timed(1));
    assert!(first.0 == answer(long) && second.0 == answer(1));
    assert!(second.1 < first.1);
    assert_eq!(peer.streams.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn backups_wait_for_each_other_and_hold_up_no_other_call() {
    let (links, _) = linked();
    let start = Instant::now();
    let beats_of = async |request: &Request| {
        let reply = links.call("peer", Lane::Forwarding, request).within(BEAT * 100).await;
        assert_eq!(reply, answer(1));
        start.elapsed().as_millis() / BEAT.as_millis()
    };

    let backup = Request::Salvage { log: LogId(1), voter: VoterId(5) };
    let other = request(1, 0);
    let beats = tokio::join!(biased; beats_of(&backup), beats_of(&backup), beats_of(&other));
    assert_eq!(beats, (5, 10, 0));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_counts_as_not_sent_never_arrives() {
    let (links, peer) = linked();
    assert_eq!(links.call("peer", Lane::Forwarding, &request(1, 0)).cancel(), Lost::NotSent);
    assert_eq!(ask(&links, 2, 0).await, answer(2));
    assert_eq!(peer.calls.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_ends_at_the_peer_too() {
    let (links, peer) = linked();
    let call = links.call("peer", Lane::Forwarding, &request(1, 1000));
    sleep(BEAT).await;
    assert_eq!(Arc::strong_count(&peer.answering), 2);
    assert_eq!(call.within(BEAT).await, Err(Lost::Sent));
    sleep(BEAT).await;
    assert_eq!(Arc::strong_count(&peer.answering), 1);
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_is_given_up_but_a_slow_one_is_not() {
    let (links, peer) = linked();
    assert_eq!(ask(&links, 1, 5 * u64::from(IDLE_BEATS)).await, answer(1));
    peer.is_cut_off.store(true, SeqCst);
    let began = Instant::now();
    assert_eq!(ask(&links, 1, 0).await, Err(Lost::Sent));
    assert!(began.elapsed() <= BEAT * (SILENCE_BEATS + WATCH_BEATS));
    assert_eq!(ask(&links, 1, 0).await, Err(Lost::NotSent));
    peer.is_cut_off.store(false, SeqCst);
    assert_eq!(ask(&links, 1, 0).await, answer(1));
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_leaves_no_task() {
    let (links, _) = linked();
    assert_eq!(ask(&links, 1, 0).await, answer(1));
    sleep(BEAT * (IDLE_BEATS + 3 * WATCH_BEATS)).await;
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_opens_slowly_holds_up_no_call_and_serves_later_ones() {
    let (links, peer) = linked();
    peer.opening_beats.store(25, SeqCst);

    for _ in 0..2 {
        let began = Instant::now();
        assert_eq!(ask(&links, 1, 0).await, Err(Lost::NotSent));
        assert_eq!(began.elapsed(), BEAT * CONNECT_BEATS);
    }

    assert_eq!(ask(&links, 2, 0).await, answer(2));
    assert_eq!((peer.streams.load(SeqCst), peer.calls.load(SeqCst)), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_hangs_ends_with_its_link_or_after_a_while() {
    let (links, peer) = linked();
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    peer.is_cut_off.store(true, SeqCst);

    assert_eq!(ask(&links, 1, 0).await, Err(Lost::NotSent));
    links.close_if_idle("peer", Lane::Forwarding);
    sleep(BEAT).await;
    assert_eq!(tasks(), 0);

    assert_eq!(ask(&links, 1, 0).await, Err(Lost::NotSent));
    sleep(BEAT * SLOW_CONNECT_BEATS).await;
    assert_eq!(tasks(), 0);
}
