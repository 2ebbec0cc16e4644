//! The loop that runs the core. It checks the sockets, the disk, the users and the clock in turn,
//! and limits the work for each, so that none delays the timers. It never blocks.
//!
//! It names no subsystem. One takes part in the loop as an [`Attachment`], and reaches the node
//! through a [`Handle`], or through a [`WeakHandle`] if it must not keep the node running.

mod attachment;
pub(crate) mod changes;
mod departed_keys;
pub(crate) mod departure;
pub(crate) mod flag;
mod handle;
pub(crate) mod member_keys;
mod member_log;
pub(crate) mod mirror;
pub(crate) mod prefixes;
mod weak;

// The parts of the loop.
pub(crate) mod addresses;
mod alarms;
mod connection;
mod connections;
mod datagrams;
pub(crate) mod keys;
mod networks;
mod readers;
mod renewal;
mod requests;
pub(crate) mod seeds;
mod senders;
pub(crate) mod signing;
mod start;
pub(crate) mod storage;
mod streams;

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tidings_proto::io::{Alarm, Event, Input, Outbox, Output};
use tidings_proto::node::renewal::Renewal;
use tidings_proto::{Identity, Now, Tuner};
use tokio::sync::watch;
use tokio::time::Instant;

use self::addresses::OwnAddress;
pub(crate) use self::attachment::Attachment;
use self::connection::ConnectionWatch;
use self::datagrams::WaitingDatagrams;
pub(crate) use self::handle::{Ended, Handle, Shared};
use self::keys::KeyWatch;
use self::readers::Readers;
use self::requests::Callers;
pub(crate) use self::requests::DriverRequest;
use self::seeds::Seeds;
use self::senders::Senders;
pub(crate) use self::start::{Launch, Parts};
use self::storage::Storage;
use self::streams::Exchanges;
pub(crate) use self::weak::WeakHandle;
use crate::host::Host;
use crate::host::clock::Clock;
use crate::host::rate_limited::RateLimitedLog;
use crate::host::timer::Timer;
use crate::transport::secure::Security;
use crate::transport::{Datagrams, Losses};

struct Driver {
    host: Host,
    core: tidings_proto::Node,
    tuner: Tuner,
    renewal: Renewal,
    clock: Clock,
    outbox: Outbox,
    identity: Identity,
    next_number: u64,

    security: Security,
    /// `None` if signatures are off.
    senders: Option<Box<Senders>>,
    key_watch: KeyWatch,
    datagrams: Box<dyn Datagrams>,
    /// The transport has no datagrams, so they travel on streams.
    is_tunnelled: bool,
    network_log: RateLimitedLog,
    buffer: Vec<u8>,
    waiting: WaitingDatagrams,
    exchanges: Exchanges,
    losses: Arc<Losses>,

    storage: Storage,
    callers: Callers,
    seeds: Seeds,
    /// The data directory, if its data has to stay in its cluster.
    protected: Option<String>,
    address: OwnAddress,
    connection: ConnectionWatch,
    readers: Readers,
    attachments: Vec<Box<dyn Attachment>>,

    timer: Timer,
    ending: Option<Ended>,
}

impl Driver {
    /// Runs until the node is stopped or all handles are dropped, then frees all resources.
    async fn run(mut self, ended: watch::Sender<Option<Ended>>) {
        let mut turns = 0;
        while self.ending.is_none() {
            std::future::poll_fn(|cx| self.turn(cx)).await;
            turns += 1;

            // Without a yield, tokio would let the node read no further datagrams until the backlog ends.
            let must_yield = std::mem::take(&mut self.callers.overran) || !self.waiting.is_empty();
            if must_yield || turns % TURNS_BEFORE_YIELD == 0 {
                tokio::task::yield_now().await;
            }
        }
        let outcome = self.ending.take().unwrap_or_default();
        self.release().await;
        ended.send_replace(Some(outcome));
    }

    async fn release(mut self) {
        self.readers.subscribers.close();
        self.callers.requests.close();
        self.exchanges.shutdown().await;
        let disk = self.storage.disk.take();
        let subsystems: Vec<_> = self.attachments.iter().filter_map(|it| it.released()).collect();
        drop(self); // the sockets close, and callers that wait for a reply get an error
        for released in subsystems {
            released.await;
        }
        if let Some(disk) = disk {
            disk.close().await;
        }
    }

    /// Checks every source once. Returns `Ready` if there was work, so that the loop continues.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        ready!(self.host.poll_running(cx));
        self.clock.catch_up(self.host.time_suspended());
        self.remember_key();
        let mut busy = self.poll_disk(cx);
        if !self.renewal.is_storing() {
            busy |= self.poll_datagrams(cx);
            busy |= self.poll_refused(cx);
            busy |= self.tick();
            busy |= self.poll_responses(cx);
            busy |= self.poll_incoming(cx);
            busy |= self.poll_accept(cx);
            busy |= self.poll_notices(cx);
            busy |= self.poll_seeds(cx);
            busy |= self.choose_key();
        }
        busy |= self.poll_driver_requests(cx);
        busy |= self.poll_wakeup(cx);
        self.look();
        if busy || self.ending.is_some() {
            return Poll::Ready(());
        }
        self.publish_indexes();
        let due = self.due();
        self.timer.poll_until(cx, due)
    }

    fn tick(&mut self) -> bool {
        if self.renewal.begin(self.clock.mono()) {
            self.renew();
            return true;
        }
        if self.core.next_deadline() > self.clock.mono() {
            return false;
        }
        self.feed(Input::Tick);
        self.check_address_if_due();
        true
    }

    fn look(&mut self) {
        self.readers.majority_log.look(&self.core.view());

        for at in (0..self.attachments.len()).rev() {
            if let Some(alarm) = self.attachments[at].look(&self.core.view(), &self.host) {
                self.publish(Event::Alarm(alarm), self.clock.now());
            }
        }
    }

    fn restart_attachments(&mut self) {
        self.attachments.iter_mut().for_each(|it| it.restart(&self.core.view()));
    }

    fn due(&self) -> Option<Instant> {
        let core = self.clock.instant(self.renewal.next_deadline(&self.core));
        // A turn skips these while a new identity is stored, so they would stay due without pause.
        let others = [self.key_watch.due(), self.exchanges.accept_after];
        let due = others.into_iter().filter(|_| !self.renewal.is_storing()).chain([core]);
        due.chain(self.attachments.iter().map(|it| it.due())).flatten().min()
    }

    /// Gives one input to the core and dispatches its output.
    fn feed(&mut self, input: Input<'_>) {
        let now = self.clock.now();
        self.core.handle(now, input, &mut self.outbox);
        self.tuner.run(&mut self.core, now.mono);
        self.dispatch_outbox(now);
    }

    /// Stores what the core has received since its last transaction.
    fn commit(&mut self) {
        self.core.commit(&mut self.outbox);
        self.dispatch_outbox(self.clock.now());
    }

    fn dispatch_outbox(&mut self, now: Now) {
        let mut outbox = std::mem::take(&mut self.outbox);
        self.review_connection();
        self.readers.mirror.update(
            &self.core.view(),
            &outbox.items,
            self.identity.id,
            &mut self.attachments,
        );
        self.security.next_outbox();
        self.follow_trust(now);
        for output in outbox.items.drain(..) {
            self.dispatch_output(output, &outbox.bytes, now);
        }
        outbox.clear();
        if outbox.bytes.capacity() > OUTBOX_BYTES_KEPT {
            outbox.bytes.shrink_to(OUTBOX_BYTES_KEPT);
        }
        self.outbox = outbox;
    }

    fn dispatch_output(&mut self, output: Output, bytes: &[u8], now: Now) {
        match output {
            Output::Datagram { to, bytes: range } => self.send(to, bytes, range, now),
            Output::Request { to, id, bytes: range, timeout } => {
                self.request(to, id, bytes, range, timeout);
            }
            Output::Response { id, bytes: range } => {
                if let Some(answer) = self.exchanges.answers.remove(&id) {
                    let _ = answer.send(bytes[range].to_vec()); // gone: it timed out
                }
            }
            Output::Persist(persist) => self.persist(persist),
            Output::Reply { command, result } => self.reply(command, result),
            // Its stream is being replaced, and there is no firewall for UDP to check.
            Output::Event(Event::Alarm(Alarm::DatagramsBlocked { .. })) if self.is_tunnelled => {}
            Output::Event(event) => self.publish(event, now),
        }
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn end(&mut self, reason: Option<String>) {
        if let Some(reason) = &reason {
            tracing::error!("{reason}");
        }
        self.ending = Some(Ended { reason, name_taken: false });
    }
}

const TURNS_BEFORE_YIELD: u32 = 32;
const OUTBOX_BYTES_KEPT: usize = 64 * 1024;
