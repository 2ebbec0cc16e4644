//! Runs the rounds of consistent reads, one at a time, in a task that the first reader starts.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tidings_proto::base::clocks::Dot;
use tidings_proto::base::session::{SESSION_WRITERS_MAX, Session};
use tidings_proto::io::{Command, CommandError};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use super::message::{PROTOCOL, QUESTION, decode_answer};
use super::round::{Coverage, Round, RoundError};
use super::survey::{Peer, Survey, check_connected};
use crate::driver::{Handle, WeakHandle};
use crate::errors::{Error, Stopped};
use crate::transport::lasting::{Receiver, Sender, Streams};

/// How long the members have for their answers. Consul waits as long for a leader.
const ANSWER_LIMIT: Duration = Duration::from_secs(7);
/// How long the writes that they name may take to arrive.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(3);
/// How often a round looks for verdicts, and asks again where an attempt has failed.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
/// The silent members that one review reports to the failure detector.
const REPORTED_MAX: usize = 4;
/// Members that are asked at once, and streams that stay open. Each takes a file descriptor.
const STREAMS_MAX: usize = 128;
/// How long streams stay open for a further round.
const IDLE_TIME: Duration = Duration::from_secs(5);

type Reader = oneshot::Sender<Result<Coverage, RoundError>>;
type Stream = (Sender, Receiver);

/// The queue of the readers that wait for the next round.
#[derive(Default)]
pub(super) struct Rounds(OnceLock<mpsc::UnboundedSender<Reader>>);

impl Rounds {
    /// Waits for a round that begins after this call.
    pub(super) async fn next(&self, node: &Handle) -> Result<Coverage, RoundError> {
        let queue = self.0.get_or_init(|| {
            let (shared, (queue, readers)) = (node.shared(), mpsc::unbounded_channel());
            let asker = Asker {
                node: shared.downgrade(),
                streams: Arc::clone(&shared.streams),
                places: Arc::new(Semaphore::new(STREAMS_MAX)),
                kept: BTreeMap::new(),
            };
            node.runtime().spawn(shared.host.clone().gated(asker.serve(readers)));
            queue
        });

        let (reader, result) = oneshot::channel();
        queue.send(reader).map_err(|_| Stopped)?;
        result.await.map_err(|_| Stopped)?
    }
}

struct Asker {
    node: WeakHandle,
    streams: Arc<Streams>,
    places: Arc<Semaphore>,
    /// None of these has an open question, so an answer always belongs to the present round.
    kept: BTreeMap<Peer, Stream>,
}

/// The questions of a round that are under way. They end with it.
#[derive(Default)]
struct Attempts {
    tasks: JoinSet<(Peer, io::Result<(Vec<Dot>, Stream)>)>,
    running: BTreeMap<Peer, AbortHandle>,
}

impl Asker {
    /// Ends with the last handle of the node.
    async fn serve(mut self, mut queue: mpsc::UnboundedReceiver<Reader>) {
        loop {
            // A reader that arrives from here on stays in the queue. The members may have answered
            // this round before they acknowledged the write that it expects.
            let mut readers = Vec::new();
            tokio::select! {
                biased;
                count = queue.recv_many(&mut readers, usize::MAX) => if count == 0 { return },
                () = sleep(IDLE_TIME), if !self.kept.is_empty() => self.kept.clear(),
            }

            if readers.iter().any(|reader| !reader.is_closed()) {
                let result = self.run_round().await;
                for reader in readers {
                    let _ = reader.send(result.clone()); // it no longer waits
                }
            }
        }
    }

    async fn run_round(&mut self) -> Result<Coverage, RoundError> {
        let began = Instant::now();
        let mut survey = self.node.query(Survey::take).await??;
        let mut round = Round::begin(&survey.conditions)?;
        self.kept.retain(|peer, _| survey.live.contains(peer));

        let (mut attempts, mut writes) = (Attempts::default(), Vec::new());
        while round.awaited() > 0 && began.elapsed() < ANSWER_LIMIT {
            survey.live.retain(|peer| round.awaits(peer.id));
            if began.elapsed() >= survey.probe_timeout {
                self.report(&survey.live).await?;
            }
            self.ask(&survey.live, &mut attempts);
            self.collect(&mut attempts, &mut round, &mut writes).await;

            if round.awaited() > 0 {
                survey = self.node.query(Survey::take).await??;
                round.review(&survey.conditions);
            }
        }
        drop(attempts);

        let coverage = round.end()?;
        self.catch_up(writes).await?;
        self.node.query(check_connected).await??;
        Ok(coverage)
    }

    /// Without this, readers would wait until a regular probe happens to choose a dead host.
    async fn report(&self, silent: &[Peer]) -> Result<(), Stopped> {
        for peer in silent.iter().take(REPORTED_MAX) {
            drop(self.node.submit(Command::Probe { member: peer.id }).await?); // only a hint
        }
        Ok(())
    }

    /// Makes sure that exactly these members are being asked.
    fn ask(&mut self, awaited: &[Peer], attempts: &mut Attempts) {
        let outdated = attempts.running.extract_if(.., |peer, _| !awaited.contains(peer));
        outdated.for_each(|(_, task)| task.abort());

        for peer in awaited {
            attempts.running.entry(peer.clone()).or_insert_with(|| {
                let (peer, kept) = (peer.clone(), self.kept.remove(peer));
                let (streams, places) = (Arc::clone(&self.streams), Arc::clone(&self.places));
                attempts.tasks.spawn(async move {
                    let _place = places.acquire().await.expect("it is never closed");
                    let answer = exchange(&streams, &peer, kept).await;
                    (peer, answer)
                })
            });
        }
    }

    /// Takes answers until all have arrived, or the next review is due.
    async fn collect(&mut self, attempts: &mut Attempts, round: &mut Round, writes: &mut Vec<Dot>) {
        let mut review = pin!(sleep(REVIEW_INTERVAL));
        while round.awaited() > 0 {
            let (peer, answer) = tokio::select! {
                biased;
                Some(ended) = attempts.tasks.join_next() => match ended {
                    Ok(attempt) => attempt,
                    Err(error) if error.is_cancelled() => continue,
                    Err(error) => std::panic::resume_unwind(error.into_panic()),
                },
                () = &mut review => return,
            };

            attempts.running.remove(&peer);
            match answer {
                Ok((last_writes, stream)) => {
                    round.on_answer(peer.id);
                    writes.extend(last_writes);
                    if self.kept.len() < STREAMS_MAX {
                        self.kept.insert(peer, stream);
                    }
                }
                Err(error) if error.kind() == ErrorKind::Unsupported => {
                    round.on_unsupported(peer.id);
                }
                // A closed port is no answer either: a firewall may reject us, or the member may be
                // back in a moment with its writes.
                Err(error) => tracing::trace!("no last writes from {}: {error}", peer.name),
            }
        }
    }

    /// Waits for the writes as the read of a session does.
    async fn catch_up(&self, mut writes: Vec<Dot>) -> Result<(), RoundError> {
        let missing = self.node.query(move |view| {
            writes.retain(|dot| view.upto(dot.origin) < dot.seq);
            writes
        });

        let mut parts = Vec::new();
        for part in missing.await?.chunks(SESSION_WRITERS_MAX) {
            let mut session = Session::new();
            assert!(part.iter().all(|&dot| session.add(dot)), "a part fits into a session");
            let catch_up =
                Command::CatchUp { keyspace: String::new(), session, wait: CATCH_UP_LIMIT };
            parts.push(self.node.submit(catch_up).await?);
        }

        for part in parts {
            match part.await {
                // The core looks for the keyspace only if the writes have arrived.
                Ok(()) | Err(Error::Refused(CommandError::UnknownKeyspace { .. })) => {}
                Err(Error::Refused(CommandError::Stale { .. })) => return Err(RoundError::Behind),
                Err(Error::Refused(refusal)) => return Err(refusal.into()),
                Err(_) => return Err(Stopped.into()),
            }
        }
        Ok(())
    }
}

async fn exchange(
    streams: &Streams,
    peer: &Peer,
    kept: Option<Stream>,
) -> io::Result<(Vec<Dot>, Stream)> {
    let (mut sender, mut receiver) = match kept {
        Some(stream) => stream,
        None => streams.connect((&peer.name, peer.addr), PROTOCOL, 0).await?,
    };

    sender.send(&[QUESTION.to_vec()]).await?;
    let answer = receiver.receive().await?;
    let writes = decode_answer(&answer).map_err(|error| io::Error::other(error.to_string()))?;
    Ok((writes, (sender, receiver)))
}
