//! Sends requests to one member, again on each new stream, until they are answered or too old.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_proto::base::shares;
use tidings_proto::flow::transfer::{SHORT_BYTES, longest_time};
use tidings_proto::io::Alarm;
use tidings_proto::wire::record::{Bytes, Wire};
use tokio::sync::{Notify, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use super::{Answer, Network, PATIENCE, PROTOCOL};
use crate::mutex::locked;
use crate::transport::lasting::Receiver;

/// Dropping it closes the stream.
pub(super) struct Link {
    peer: Arc<Peer>,
    task: AbortHandle,
}

struct Peer {
    network: Arc<Network>,
    name: String,
    queue: Mutex<Queue>,
    queued: Notify,
}

#[derive(Default)]
struct Queue {
    requests: VecDeque<Queued>,
    bytes: usize,
    /// Since when the member owes an answer.
    silent_since: Option<Instant>,
    /// How long the oldest request on the present stream may take to cross a slow link.
    transfer_time: Duration,
    /// Why the last stream has ended, unless an answer has come since.
    error: Option<io::Error>,
    alarmed_at: Option<Instant>,
}

struct Queued {
    number: u64,
    /// All links share them.
    bytes: Bytes,
    is_message: bool,
    at: Instant,
    answer: oneshot::Sender<Answer>,
}

impl Link {
    pub(super) fn new(network: &Arc<Network>, name: &str) -> Link {
        let (name, queue, queued) = (name.to_owned(), Mutex::default(), Notify::new());
        let peer = Arc::new(Peer { network: network.clone(), name, queue, queued });
        let task = network.setup.runtime.spawn(peer.clone().run()).abort_handle();
        Link { peer, task }
    }

    /// Returns the answer if it is worth waiting for.
    pub(super) fn push(
        &self,
        number: u64,
        bytes: Bytes,
        is_message: bool,
    ) -> Option<oneshot::Receiver<Answer>> {
        let ((answer, answered), at) = (oneshot::channel(), Instant::now());
        let mut queue = locked(&self.peer.queue);
        queue.bytes += bytes.len() + OVERHEAD_BYTES;
        queue.requests.push_back(Queued { number, bytes, is_message, at, answer });
        self.peer.trim(&mut queue, shares::RELAYED_MESSAGES.bytes());
        self.peer.queued.notify_one();
        (at < *queue.silent_since.get_or_insert(at) + PATIENCE).then_some(answered)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
        self.peer.trim(&mut locked(&self.peer.queue), 0);
    }
}

impl Peer {
    async fn run(self: Arc<Peer>) {
        loop {
            self.next_batch().await;
            let Err(error) = self.carry().await;
            locked(&self.queue).end_stream(error);
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn carry(&self) -> io::Result<!> {
        let addr = self.network.mirror.members().get(&self.name).map(|member| member.addr);
        let addr = addr.ok_or_else(|| io::Error::other("it is no member"))?;
        let opening = self.network.streams.connect((&self.name, addr), PROTOCOL, 0);
        let (mut sender, mut receiver) = timeout(STALL_LIMIT, opening).await??;
        let proven = receiver.peer();
        loop {
            let (numbers, batch) = tokio::select! {
                biased;
                unasked = receiver.receive() => {
                    return unasked.and(Err(io::ErrorKind::InvalidData.into()));
                }
                batch = self.next_batch() => batch,
            };
            self.network.check(&proven)?;
            let reading = async {
                for (number, request) in numbers.into_iter().zip(&batch) {
                    let answer = self.answer(&mut receiver, addr, request.len()).await?;
                    let answer = Answer::decode(&answer).map_err(|_| io::ErrorKind::InvalidData)?;
                    locked(&self.queue).confirm(number, answer);
                }
                Ok(())
            };
            tokio::try_join!(sender.send(&batch), reading)?;
        }
    }

    /// A long request shows its sender no progress, so it gets the time of the slowest link. That
    /// ends with the member, or a stream to a lost host would block its successor for minutes.
    async fn answer(
        &self,
        receiver: &mut Receiver,
        addr: SocketAddr,
        request_bytes: usize,
    ) -> io::Result<Vec<u8>> {
        let transfer_time = longest_time(request_bytes.saturating_sub(SHORT_BYTES));
        locked(&self.queue).transfer_time = transfer_time;
        let deadline = Instant::now() + STALL_LIMIT + transfer_time;

        loop {
            match timeout(STALL_LIMIT, receiver.advance()).await {
                Ok(Ok(Some(answer))) => return Ok(answer),
                Ok(Ok(None)) => {}
                Ok(Err(error)) => return Err(error),
                Err(_) if Instant::now() < deadline && self.is_live_at(addr) => {}
                Err(elapsed) => return Err(elapsed.into()),
            }
        }
    }

    fn is_live_at(&self, addr: SocketAddr) -> bool {
        self.network
            .mirror
            .members()
            .get(&self.name)
            .is_some_and(|member| member.addr == addr && member.status.is_live())
    }

    /// Waits for requests, and returns the numbers and copies of the oldest.
    async fn next_batch(&self) -> (Vec<u64>, Vec<Vec<u8>>) {
        loop {
            if let Some(batch) = self.batch() {
                return batch;
            }
            self.queued.notified().await;
        }
    }

    fn batch(&self) -> Option<(Vec<u64>, Vec<Vec<u8>>)> {
        let (mut queue, mut bytes) = (locked(&self.queue), 0);
        self.trim(&mut queue, shares::RELAYED_MESSAGES.bytes());
        let batch = queue.requests.iter().take_while(|request| {
            let has_room = bytes < BATCH_BYTES;
            bytes += request.bytes.len() + OVERHEAD_BYTES;
            has_room
        });
        (queue.bytes > 0).then(|| batch.map(|it| (it.number, it.bytes.to_vec())).unzip())
    }

    /// Gives up the requests that are too old or too many.
    fn trim(&self, queue: &mut Queue, bytes_max: usize) {
        let (now, mut lost) = (Instant::now(), 0);

        // While answers come, a request only waits for its turn on a slow link.
        let silent_since = queue.silent_since.unwrap_or(now);
        let lifetime = LIFETIME + queue.transfer_time;
        let is_old = |request: &Queued| request.at.max(silent_since) + lifetime <= now;
        while queue.bytes > bytes_max || queue.requests.front().is_some_and(is_old) {
            lost += u64::from(queue.pop().is_message);
        }
        self.network.lost.fetch_add(lost, Ordering::Relaxed);
        if lost > 0 && queue.alarmed_at.is_none_or(|at| at + ALARM_PAUSE <= now) {
            queue.alarmed_at = Some(now);
            let reason = queue.error.as_ref().map_or("no answer".to_owned(), |it| it.to_string());
            self.network.raise(Alarm::PubsubLost { name: self.name.clone(), reason });
        }
    }
}

impl Queue {
    fn confirm(&mut self, number: u64, answer: Answer) {
        if self.requests.front().is_some_and(|request| request.number == number) {
            let _ = self.pop().answer.send(answer); // the caller has stopped waiting
        }
        (self.silent_since, self.error) = (self.silent_since.map(|_| Instant::now()), None);
    }

    fn end_stream(&mut self, error: io::Error) {
        self.error = Some(error);
        self.transfer_time = Duration::ZERO;
    }

    fn pop(&mut self) -> Queued {
        let oldest = self.requests.pop_front().expect("the caller has seen a request");
        self.bytes -= oldest.bytes.len() + OVERHEAD_BYTES;
        if self.requests.is_empty() {
            self.silent_since = None;
            self.requests.shrink_to(16);
        }
        oldest
    }
}

/// Beyond this, the oldest requests are lost.
const LIFETIME: Duration = Duration::from_secs(10);
/// What a request counts beside its bytes.
const OVERHEAD_BYTES: usize = 256;
const BATCH_BYTES: usize = 64 * 1024;
/// A stream that takes longer to open or to answer a short request is replaced, well within the
/// lifetime.
const STALL_LIMIT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Short enough to keep the alarm open while losses go on.
const ALARM_PAUSE: Duration = Duration::from_secs(5);
