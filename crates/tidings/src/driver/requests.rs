//! The loop's work for handles: it takes their requests, and replies to their commands.

use std::collections::BTreeMap;
use std::task::{Context, Poll};
use std::time::Duration;

use tidings_proto::io::{
    Alarm, Command, CommandError, CommandId, Contribution, Event, Input, Reply, Stats,
};
use tidings_proto::limits::SEEDS_MAX;
use tidings_proto::state::memory::ProcessMemory;
use tidings_proto::{NodeId, Time, View};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::time::Instant;

use super::Driver;
use super::keys::KeyRequest;
use super::seeds::Seeds;
use super::signing::SigningRequest;
use crate::host::disk::Remember;
use crate::transport::allowed::AllowList;

/// Requests of handles to the loop.
pub(crate) enum DriverRequest {
    Command {
        command: Command,
        reply: oneshot::Sender<Result<Reply, CommandError>>,
    },
    /// A command that runs only if the condition holds at that moment. If it does not, the reply is
    /// [`Reply::Done`].
    CommandIf {
        condition: Box<dyn for<'a> FnOnce(&View<'a>) -> bool + Send>,
        command: Command,
        reply: oneshot::Sender<Result<Reply, CommandError>>,
    },
    /// A command that keeps its place until its reply, even if the caller gives up.
    CommandHolding {
        place: OwnedSemaphorePermit,
        command: Command,
        reply: oneshot::Sender<Result<Reply, CommandError>>,
    },
    /// A contribution and its lifetime in one request, so that no caller can give up in between.
    ContributeFor(String, Contribution, Duration, oneshot::Sender<Result<Reply, CommandError>>),
    Query(Box<dyn for<'a> FnOnce(&View<'a>, &Stats) + Send>),
    /// Writes keys of this node's run.
    OwnKeys(Vec<(Vec<u8>, Option<Vec<u8>>)>, oneshot::Sender<Result<(), CommandError>>),
    /// Begins to deliver them, because the node is about to leave.
    DeliverOwnKeys,
    /// Reports an alarm from outside the core.
    Report(Alarm),
    /// Logs the end of an alarm.
    ReportEnd(Alarm),
    Keys(KeyRequest),
    Signing(SigningRequest),
    #[cfg_attr(not(feature = "consensus"), allow(dead_code))]
    Remember(Remember),
    /// Replaces the allow list of networks.
    Allow {
        list: AllowList,
        reply: oneshot::Sender<()>,
    },
    Memory(ProcessMemory),
    RegisteredMemory(usize),
    /// Replaces the seeds.
    Seeds(Box<Seeds>),
    /// The Raft leader has answered a request of this time.
    LeaderAnswered(Time),
    /// Fetches the records of access control from this member.
    SyncAcl(NodeId),
    /// Stops counting the members that are not live, and names the failed ones.
    StopCountingAbsent(oneshot::Sender<Result<Vec<String>, CommandError>>),
    /// Stores what the node has received, without the usual delay.
    Commit,
    Stop,
}

/// What the handles have asked for.
pub(super) struct Callers {
    pub(super) requests: mpsc::Receiver<DriverRequest>,
    /// The users have used up their time, so the sockets come first.
    pub(super) overran: bool,
    pub(super) replies: BTreeMap<CommandId, Waiting>,
    /// Declarations of keyspaces, which a core with a new identity needs too.
    pub(super) expected: Vec<Command>,
    /// The result of leaving. A node that has left sends nothing.
    pub(super) left: Option<Result<Reply, CommandError>>,
}

pub(super) struct Waiting {
    pub(super) leaving: bool,
    pub(super) _place: Option<OwnedSemaphorePermit>,
    pub(super) reply: oneshot::Sender<Result<Reply, CommandError>>,
}

impl Callers {
    pub(super) fn new() -> (Callers, mpsc::Sender<DriverRequest>) {
        let (sender, requests) = mpsc::channel(REQUESTS_WAITING_MAX);
        let callers = Callers {
            requests,
            overran: false,
            replies: BTreeMap::new(),
            expected: Vec::new(),
            left: None,
        };
        (callers, sender)
    }
}

impl Driver {
    pub(super) fn poll_driver_requests(&mut self, cx: &mut Context<'_>) -> bool {
        let (mut busy, mut began) = (false, None);
        for _ in 0..REQUESTS_PER_TURN {
            if began.is_some_and(|began: Instant| began.elapsed() > REQUEST_TIME_PER_TURN) {
                self.callers.overran = true;
                break;
            }
            let Poll::Ready(request) = self.callers.requests.poll_recv(cx) else { break };
            began.get_or_insert_with(Instant::now);
            busy = true;
            let request = request.unwrap_or(DriverRequest::Stop);
            let stops = matches!(request, DriverRequest::Stop);
            self.serve_request(request);
            if stops {
                break;
            }
        }
        busy
    }

    fn serve_request(&mut self, request: DriverRequest) {
        match request {
            DriverRequest::Command { reply, .. }
            | DriverRequest::CommandIf { reply, .. }
            | DriverRequest::CommandHolding { reply, .. }
            | DriverRequest::ContributeFor(.., reply)
                if self.renewal.is_storing() =>
            {
                let _ = reply.send(Err(CommandError::NotSynced));
            }
            DriverRequest::Command { command, reply } => {
                self.submit(command, Some(reply));
            }
            DriverRequest::CommandHolding { place, command, reply } => {
                self.submit_holding(Some(place), command, Some(reply));
            }
            DriverRequest::CommandIf { condition, command, reply } => {
                match condition(&self.core.view()) {
                    true => self.submit(command, Some(reply)),
                    false => drop(reply.send(Ok(Reply::Done))),
                }
            }
            DriverRequest::ContributeFor(name, own, lifetime, reply) => {
                self.submit(
                    Command::Contribute { name: name.clone(), own: Some(own) },
                    Some(reply),
                );
                self.core.limit_contribution(&name, own, lifetime);
            }
            DriverRequest::Query(question) => self.answer(question),
            DriverRequest::OwnKeys(writes, reply) => self.write_own_keys(writes, reply),
            DriverRequest::DeliverOwnKeys => self.deliver_own_keys(),
            DriverRequest::ReportEnd(alarm) => self.readers.alarms.end(&alarm),
            DriverRequest::Report(alarm) => {
                let now = self.clock.now();
                self.publish(Event::Alarm(alarm), now);
            }
            DriverRequest::Keys(request) => self.answer_keys(request),
            DriverRequest::Signing(request) => self.answer_signing(request),
            DriverRequest::Allow { list, reply } => {
                self.allow(list);
                let _ = reply.send(()); // nobody waits
            }
            DriverRequest::Remember(remember) => match &mut self.storage.disk {
                Some(disk) => disk.remember(remember),
                None => remember.store(|_| Ok(())),
            },
            DriverRequest::Seeds(seeds) => self.switch_seeds(*seeds),
            DriverRequest::LeaderAnswered(asked_at) => self.on_leader_answer(asked_at),
            DriverRequest::SyncAcl(_) | DriverRequest::Commit if self.renewal.is_storing() => {}
            DriverRequest::SyncAcl(peer) => self.sync_acl(peer),
            DriverRequest::StopCountingAbsent(reply) => {
                let _ = reply.send(self.stop_counting_absent()); // nobody waits
            }
            DriverRequest::Memory(process) => self.core.set_memory(process),
            DriverRequest::RegisteredMemory(bytes) => {
                self.core.set_registered_memory(bytes);
            }
            DriverRequest::Commit => self.commit(),
            DriverRequest::Stop => {
                self.commit();
                self.end(None);
            }
        }
    }

    fn deliver_own_keys(&mut self) {
        // The core that is being replaced gets no inputs, so its delivery would never end.
        if !self.renewal.is_storing() {
            self.core.deliver_last_keys();
            self.feed(Input::Tick);
        }
    }

    fn write_own_keys(
        &mut self,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        reply: oneshot::Sender<Result<(), CommandError>>,
    ) {
        let written = self.core.write_own_keys(writes);
        if self.renewal.is_storing() {
            // The next core inherits the keys and sends them, but readers see them now.
            self.dispatch_outbox(self.clock.now());
        } else {
            self.feed(Input::Tick);
        }
        let _ = reply.send(written); // nobody waits
    }

    fn switch_seeds(&mut self, seeds: Seeds) {
        let before = std::mem::replace(&mut self.seeds, seeds);
        // Otherwise the next core gets them.
        if !self.renewal.is_storing() {
            self.on_seeds_resolved(&before.found);
        }
    }

    fn sync_acl(&mut self, peer: NodeId) {
        let now = self.clock.now();
        self.core.sync_acl(now, peer, &mut self.outbox);
        self.dispatch_outbox(now);
    }

    fn stop_counting_absent(&mut self) -> Result<Vec<String>, CommandError> {
        if self.renewal.is_storing() {
            return Err(CommandError::NotSynced);
        }

        let now = self.clock.now();
        let failed = self.core.stop_counting_absent(now, &mut self.outbox);
        self.dispatch_outbox(now);
        failed
    }

    pub(super) fn submit(
        &mut self,
        command: Command,
        reply: Option<oneshot::Sender<Result<Reply, CommandError>>>,
    ) {
        self.submit_holding(None, command, reply);
    }

    fn submit_holding(
        &mut self,
        place: Option<OwnedSemaphorePermit>,
        command: Command,
        reply: Option<oneshot::Sender<Result<Reply, CommandError>>>,
    ) {
        let allowed =
            if self.callers.replies.len() < REPLIES_MAX { Ok(()) } else { Err(CommandError::Busy) };
        let allowed =
            allowed.and_then(|()| self.attachments.iter().try_for_each(|it| it.check(&command)));
        if let Err(refused) = allowed {
            if let Some(reply) = reply {
                let _ = reply.send(Err(refused));
            }
            return;
        }
        match &command {
            Command::SetSeeds { addrs } if addrs.len() <= SEEDS_MAX => {
                self.seeds = Seeds::fixed(addrs.clone());
                self.describe_seeds();
            }
            Command::Join { addrs, retry: false } => {
                addrs.iter().take(SEEDS_MAX).for_each(|&to| self.find_address_for(to));
            }
            Command::Expect { .. } => self.callers.expected.push(command.clone()),
            _ => {}
        }
        let (id, leaving) = (CommandId(self.number()), command == Command::Leave);
        if let Some(reply) = reply {
            self.callers.replies.insert(id, Waiting { leaving, _place: place, reply });
        }
        // All calls to leave get the result of the first one.
        match &self.callers.left {
            Some(result) if leaving => self.reply(id, result.clone()),
            None if leaving && self.core.view().is_leaving() => {}
            _ => self.feed(Input::Command { id, command }),
        }
    }

    pub(super) fn reply(&mut self, command: CommandId, result: Result<Reply, CommandError>) {
        let Some(waiting) = self.callers.replies.remove(&command) else { return };
        if waiting.leaving && self.core.view().left() {
            self.callers.left = Some(result.clone());
            for (_, other) in self.callers.replies.extract_if(.., |_, other| other.leaving) {
                let _ = other.reply.send(result.clone()); // nobody waits: the caller gave up
            }
        }
        let _ = waiting.reply.send(result); // nobody waits: the caller gave up
    }

    fn answer(&self, question: Box<dyn for<'a> FnOnce(&View<'a>, &Stats) + Send>) {
        let mut stats = self.core.stats().clone();
        self.losses.add_to(&mut stats);
        self.exchanges.lasting.0.add_to(&mut stats);
        question(&self.core.view(), &stats);
    }
}

/// Commands and queries that wait for the loop. If the queue is full, callers wait.
const REQUESTS_WAITING_MAX: usize = 256;
const REQUESTS_PER_TURN: usize = 32;
/// Time for work of users in one turn, however many of them wait.
const REQUEST_TIME_PER_TURN: Duration = Duration::from_millis(5);
/// Commands without a reply. If there are more, new ones are refused as busy.
pub(super) const REPLIES_MAX: usize = 8192;
