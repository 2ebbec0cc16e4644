//! The replies of one stream. Short ones go first, and a long list travels once for all its readers.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tidings_proto::wire::record::Wire;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::time::{Instant, sleep};

use super::buffer::encode_in_place;
use super::messages::{Envelope, Kind, Reply, Urgency};
use super::times::LIST_BEATS;
use super::turns::Turns;
use crate::cluster::Sender;
use crate::machine::locked;
use crate::model::{PIECE_BYTES, Pieces};

pub(super) struct Outbox<'a> {
    urgent: mpsc::Sender<Vec<u8>>,
    bulk: mpsc::Sender<Vec<u8>>,
    turns: &'a Turns,
    /// How long the peer keeps a list that no reply has named.
    idle_max: Duration,
    transfers: Semaphore,
    ledger: Mutex<Ledger>,
    admitted: Notify,
    drained: Notify,
}

/// The other end of an [`Outbox`], which must not be used after this is dropped.
pub(super) struct Outgoing {
    urgent: mpsc::Receiver<Vec<u8>>,
    bulk: mpsc::Receiver<Vec<u8>>,
}

/// Too many lists wait for this stream, so the reply was dropped.
pub(super) struct NoRoom;

/// The lists that wait to be sent, and those that the peer keeps.
#[derive(Default)]
struct Ledger {
    by_id: BTreeMap<u64, Delivery>,
    last_number: u64,
    /// The weight of the lists for which calls wait.
    backlog: usize,
    /// No list is admitted until the backlog is gone, or a refused read might never get its turn.
    is_full: bool,
}

struct Delivery {
    /// Names the list on this stream.
    number: u64,
    list: Weak<dyn Pieces>,
    weight: usize,
    calls: usize,
    /// How many calls have ended since it last had none.
    ended_calls: usize,
    used: Instant,
    /// One call at a time sends the list. If it is cancelled, the next goes on from here.
    sent_bytes: Arc<tokio::sync::Mutex<usize>>,
}

/// The place of one call in the backlog.
struct Ticket<'a> {
    outbox: &'a Outbox<'a>,
    id: u64,
    number: u64,
    sent_bytes: Arc<tokio::sync::Mutex<usize>>,
}

impl<'a> Outbox<'a> {
    pub(super) fn new(turns: &'a Turns, heartbeat: Duration) -> (Outbox<'a>, Outgoing) {
        let (urgent, urgent_frames) = mpsc::channel(URGENT_FRAMES_MAX);
        let (bulk, bulk_frames) = mpsc::channel(BULK_FRAMES_MAX);
        let outbox = Outbox {
            urgent,
            bulk,
            turns,
            idle_max: heartbeat * LIST_BEATS,
            transfers: Semaphore::new(TRANSFERS_MAX),
            ledger: Mutex::default(),
            admitted: Notify::new(),
            drained: Notify::new(),
        };
        (outbox, Outgoing { urgent: urgent_frames, bulk: bulk_frames })
    }

    /// If frames are waiting, they are the sign of life.
    pub(super) fn ping(&self, number: u64) {
        drop(self.urgent.try_send(Kind::Ping.head(number)));
    }

    pub(super) async fn send(
        &self,
        call: u64,
        reply: Reply,
        urgency: Urgency,
    ) -> Result<(), NoRoom> {
        if let Some((envelope, list)) = Envelope::open(&reply) {
            // The box keeps the futures of all other calls small.
            return Box::pin(self.send_listing(call, envelope, list)).await;
        }

        let bytes = encode_in_place(reply);
        let is_urgent = urgency == Urgency::First && bytes.len() <= PART_BYTES;
        let queue = if is_urgent { &self.urgent } else { &self.bulk };

        let mut parts = bytes.chunks(PART_BYTES).peekable();
        while let Some(part) = parts.next() {
            let kind = if parts.peek().is_some() { Kind::Part } else { Kind::LastPart };
            place_in(queue).await.send(kind.frame(call, part));
        }
        Ok(())
    }

    /// Wakes all refused reads together, so that they find the same list.
    pub(super) async fn until_room(&self) {
        let drained = self.drained.notified();
        if locked(&self.ledger).is_full {
            drained.await;
        }
    }

    /// Never returns. It needs no timer while the peer keeps nothing.
    pub(super) async fn expire_lists(&self) -> io::Result<()> {
        loop {
            self.admitted.notified().await;
            while !locked(&self.ledger).by_id.is_empty() {
                sleep(self.idle_max).await;
                self.forget_unused().await;
            }
        }
    }

    async fn send_listing(
        &self,
        call: u64,
        envelope: Envelope,
        list: Arc<dyn Pieces>,
    ) -> Result<(), NoRoom> {
        let ticket = self.admit(&list)?;

        let mut sent_bytes = ticket.sent_bytes.lock().await;
        if *sent_bytes < list.encoded_bytes() {
            let _transfer = self.transfers.acquire().await;
            self.forget_unused().await;
            self.send_pieces(ticket.number, &*list, &mut sent_bytes).await;
        }

        let content = (ticket.number, envelope).encode();
        place_in(&self.bulk).await.send(Kind::Envelope.frame(call, &content));
        Ok(())
    }

    async fn send_pieces(&self, number: u64, list: &dyn Pieces, sent: &mut usize) {
        while let Some((piece, from)) = list.piece_at(*sent) {
            for part in piece[from..].chunks(PIECE_BYTES) {
                self.turns.take().await;
                place_in(&self.bulk).await.send(Kind::ListPart.frame(number, part));
                *sent += part.len();
            }
        }
    }

    fn admit(&self, list: &Arc<dyn Pieces>) -> Result<Ticket<'_>, NoRoom> {
        let mut ledger = locked(&self.ledger);
        let Ledger { by_id, last_number, backlog, is_full } = &mut *ledger;
        let id = list.id();
        let weight = list.weight().min(COUNTED_BYTES_MAX);

        let counted = by_id.get(&id).filter(|delivery| delivery.calls > 0);
        let added = if counted.is_some() { 0 } else { weight };
        *is_full |= *backlog + added > BACKLOG_BYTES_MAX;

        // Without this, each transfer in a full backlog would serve only its first few readers.
        let is_on_its_way = counted.is_some_and(|delivery| delivery.ended_calls == 0);
        if *is_full && !is_on_its_way {
            return Err(NoRoom);
        }

        let delivery = by_id.entry(id).or_insert_with(|| {
            *last_number += 1;
            Delivery {
                number: *last_number,
                list: Arc::downgrade(list),
                weight,
                calls: 0,
                ended_calls: 0,
                used: Instant::now(),
                sent_bytes: Arc::default(),
            }
        });
        delivery.calls += 1;
        *backlog += added;
        self.admitted.notify_one();

        let sent_bytes = delivery.sent_bytes.clone();
        Ok(Ticket { outbox: self, id, number: delivery.number, sent_bytes })
    }

    /// In the queue of the envelopes, a `Forget` cannot overtake one that names its list.
    async fn forget_unused(&self) {
        loop {
            let place = place_in(&self.bulk).await;
            let Some(number) = locked(&self.ledger).remove_unused(self.idle_max) else { return };
            place.send(Kind::Forget.head(number));
        }
    }
}

impl Ledger {
    fn remove_unused(&mut self, idle_max: Duration) -> Option<u64> {
        let kept: usize = self.by_id.values().map(|delivery| delivery.weight).sum();
        let now = Instant::now();

        let mut idle = self.by_id.iter().filter(|(_, delivery)| delivery.calls == 0);
        let (&id, _) = idle.find(|(_, delivery)| {
            let is_outdated = delivery.list.strong_count() == 0;
            is_outdated || kept > KEPT_BYTES_MAX || now >= delivery.used + idle_max
        })?;
        self.by_id.remove(&id).map(|delivery| delivery.number)
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let ledger = &mut *locked(&self.outbox.ledger);
        let delivery = ledger.by_id.get_mut(&self.id).expect("a list stays while a call needs it");
        delivery.used = Instant::now();
        delivery.calls -= 1;
        delivery.ended_calls += 1;
        if delivery.calls == 0 {
            delivery.ended_calls = 0;
            ledger.backlog -= delivery.weight;
        }

        if ledger.backlog == 0 && std::mem::take(&mut ledger.is_full) {
            self.outbox.drained.notify_waiters();
        }
    }
}

impl Outgoing {
    /// Each write takes frames of both queues, so neither can starve the other.
    pub(super) async fn send_to(&mut self, mut sender: Box<dyn Sender>) -> io::Result<()> {
        loop {
            let first = tokio::select! {
                biased;
                Some(frame) = self.urgent.recv() => frame,
                Some(frame) = self.bulk.recv() => frame,
                else => return Ok(()),
            };

            let mut batch = vec![first];
            for queue in [&mut self.urgent, &mut self.bulk] {
                batch.extend(std::iter::from_fn(|| queue.try_recv().ok()));
            }
            sender.send(&batch).await?;
        }
    }
}

async fn place_in(queue: &mpsc::Sender<Vec<u8>>) -> mpsc::Permit<'_, Vec<u8>> {
    queue.reserve().await.expect("the queues outlast the calls of their stream")
}

/// Of a reply that is no long list.
const PART_BYTES: usize = 64 * 1024;
const URGENT_FRAMES_MAX: usize = 64;
/// An urgent reply waits for so many frames, and each of thousands of streams can hold as many.
const BULK_FRAMES_MAX: usize = 2;
/// Lists that travel at the same time. With only one, a huge list would hold up all others.
const TRANSFERS_MAX: usize = 4;
/// The weight of the lists that wait for a stream. Further reads are repeated when these are sent.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// A longer list counts as this much, so that it can be sent, and others beside it.
const COUNTED_BYTES_MAX: usize = BACKLOG_BYTES_MAX / 2;
/// The weight of the lists that a peer keeps. Beyond it, the peer is told to forget the oldest.
const KEPT_BYTES_MAX: usize = 2 * BACKLOG_BYTES_MAX;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::List;
    use crate::state::State;
    use crate::state::tests::{set, tree};

    #[test]
    fn a_full_backlog_takes_further_readers_of_a_list_until_the_first_is_served() {
        let mut state = State::with(&[""]);
        state.done(&[set("long", &"v".repeat(500_000))]);
        let items = vec![state.entries(&tree("")).remove(0); 12];
        let [first, second, third] = [(); 3].map(|()| List::from(items.clone()).pieces());

        let turns = Turns::new();
        let (outbox, _outgoing) = Outbox::new(&turns, Duration::from_secs(1));
        let earliest = outbox.admit(&first);
        let other = outbox.admit(&second);
        assert!(earliest.is_ok() && other.is_ok() && outbox.admit(&third).is_err());

        let later = outbox.admit(&first);
        assert!(later.is_ok());

        drop(earliest);
        assert!(outbox.admit(&first).is_err(), "the backlog would never end");

        drop((later, other));
        assert!(outbox.admit(&third).is_ok());
    }
}
