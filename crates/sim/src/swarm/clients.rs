//! Clients with sessions that move from node to node. Their session guarantees are checked after
//! each operation.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::base::session::Session;
use tidings_proto::io::{Command, CommandError, CommandId, Reply};

use super::action::{Action, FIRST_ADDED_NODE, FIRST_FOREIGN_NODE};
use super::options::Step;
use super::run::Run;
use crate::check::consistency::{ClientOp, History, OpKind, Version, sessions_hold};

/// The number of clients, and of keys that only they write and that are never deleted.
const CLIENTS: u64 = 3;
const KEYS: u64 = 3;
const KEYSPACE: &str = "kv";

/// The clients of a run and the history of their operations.
#[derive(Default)]
pub(super) struct Clients {
    /// A full session is replaced by a new one, which has no guarantees about earlier operations.
    sessions: BTreeMap<u64, Session>,
    renewed: u64,
    history: History,
    /// The numbers of operations that succeeded and of those that were refused because the node was
    /// stale.
    pub(super) served: u64,
    pub(super) stale: u64,
}

/// The probability in percent that a client operation comes before another step. It is zero for
/// seven out of ten seeds.
pub(super) fn draw_share(seed: u64) -> u64 {
    let mut rng = Rng::fork(&Rng::from_u64(seed).bytes32(), "swarm sessions");
    if rng.chance(0.7) { 0 } else { 1 + rng.below(60) }
}

pub(super) fn draw_step(run: &Run<'_>, rng: &mut Rng) -> Step {
    let mut known = run.known();
    known.retain(|node| !(FIRST_FOREIGN_NODE..FIRST_ADDED_NODE).contains(node));
    let host = known[rng.index(known.len())];
    let (client, key, write) = (rng.below(CLIENTS), rng.below(KEYS), rng.chance(0.5));
    let period_ms = run.period().as_millis() as u64;
    Step {
        action: Action::Client { host, client, key, write },
        then_ms: rng.below(period_ms / 5 + 1),
    }
}

impl Run<'_> {
    /// A client continues its session at this host, then reads or writes a key.
    pub(super) fn client(
        &mut self,
        host: usize,
        client: u64,
        key: u64,
        write: bool,
    ) -> Result<(), String> {
        let session = self.clients.sessions.entry(client).or_default().clone();
        let wait = self.period() / 2;
        let catch_up = Command::CatchUp { keyspace: KEYSPACE.to_owned(), session, wait };
        match self.answer(host, catch_up) {
            Some(Ok(_)) => {}
            Some(Err(CommandError::Stale { .. })) => {
                self.clients.stale += 1;
                return Ok(());
            }
            _ => return Ok(()),
        }
        let key_bytes = format!("session {key}").into_bytes();
        let op = match write {
            true => self.client_writes(host, client, key_bytes),
            false => self.client_reads(host, client, &key_bytes),
        };
        let Some((kind, version)) = op else { return Ok(()) };
        self.clients.served += 1;
        let client = (client + CLIENTS * self.clients.renewed) as usize;
        self.clients.history.ops.push(ClientOp { client, key, kind, version });
        // Nodes accept what a malicious member sends, so nothing is guaranteed.
        if self.options.liar.is_some() {
            return Ok(());
        }
        sessions_hold(&self.clients.history).map_err(|violation| {
            format!("rule of sessions: {violation}, at {}", self.world.name(host))
        })
    }

    fn client_reads(&mut self, host: usize, client: u64, key: &[u8]) -> Done {
        let view = self.world.view(host);
        let Some(entry) = view.entry(KEYSPACE, key) else { return Some((OpKind::Read, None)) };
        let session = self.clients.sessions.entry(client).or_default();
        if view.add_to_session(&entry, session).is_err() {
            self.clients.restart_sessions();
            return None;
        }
        Some((OpKind::Read, Some((entry.timestamp, entry.dot))))
    }

    fn client_writes(&mut self, host: usize, client: u64, key: Vec<u8>) -> Done {
        self.values += 1;
        let writes = vec![(key, Some(format!("v{}", self.values).into_bytes()))];
        let write = Command::Write { keyspace: KEYSPACE.to_owned(), writes };
        let Some(Ok(Reply::Written { dots, timestamp })) = self.answer(host, write) else {
            return None;
        };
        let session = self.clients.sessions.entry(client).or_default();
        if !session.add(dots[0]) {
            self.clients.restart_sessions();
            return None;
        }
        Some((OpKind::Wrote, Some((timestamp, dots[0]))))
    }

    /// `None` means no answer within a probe period, for example because the disk failed or the
    /// host left.
    fn answer(&mut self, host: usize, command: Command) -> Option<Result<Reply, CommandError>> {
        let id: CommandId = self.world.command(host, command);
        let within = self.period();
        let every = (within / 100).max(Duration::from_millis(1));
        self.world.run_while(within, every, |w| w.reply_to(id).is_none());
        self.world.reply_to(id).cloned()
    }
}

/// The operation, and the version that was written or read.
type Done = Option<(OpKind, Option<Version>)>;

impl Clients {
    /// Starts new sessions for all clients. The history treats them as different clients.
    fn restart_sessions(&mut self) {
        self.sessions.clear();
        self.renewed += 1;
    }
}
