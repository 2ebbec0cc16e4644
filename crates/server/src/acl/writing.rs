//! Makes a change on this agent, after the caller's right was checked.

use std::time::Duration;

use tidings::acl::{Inquiry, Values};
use tidings::errors::CommandError;
use tidings::{Error, NodeId};
use tidings_proto::limits::{VALUE_BYTES_MAX, WRITES_PER_COMMAND_MAX};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::changing::{Change, Changed};
use super::records::Stored;
use super::room::limits;
use super::state::is_built_in;
use super::validating::{checked_id, invalid};
use super::{Acl, AclError, KEYSPACE, Kind, Put, Rules};
use crate::config::tokens::Token;

type Writes = Vec<(Vec<u8>, Option<Vec<u8>>)>;

impl Acl {
    pub(super) async fn make(&self, change: Change) -> Result<Changed, AclError> {
        self.check_ready().await?;
        // The loss of a new record gives no right back.
        let is_new = matches!(change, Change::Put(Put::Create, _) | Change::Bootstrap(_));
        let records = match change {
            Change::Put(put, new) => vec![self.put(put, *new).await?],
            Change::Delete(kind, id) => vec![self.remove(kind, checked_id(kind, &id)?).await?],
            Change::Restore(records) => self.write_back(records).await?,
            Change::Bootstrap(hash) => vec![self.create_first_token(hash).await?],
            Change::Prune { older_than } => {
                return Ok(Changed {
                    pruned: self.forget_deletes(older_than).await?,
                    ..Changed::default()
                });
            }
        };
        let warning =
            if is_new || records.is_empty() { None } else { self.confirm(&records).await? };
        if let Some((record, warning)) = records.first().zip(warning) {
            tracing::warn!("acl: {}: {warning}", record.key());
        }
        Ok(Changed { records, warning: warning.map(str::to_owned), pruned: 0 })
    }

    /// Waits until the loss of one host cannot undo these records, or else returns a warning.
    async fn confirm(&self, records: &[Stored]) -> Result<Option<&'static str>, AclError> {
        let mut values = Values::default();
        for record in records {
            // A repeated delete keeps the value of the first one.
            let key = record.key().into_bytes();
            match self.state().values.get(&key[..]) {
                Some(value) => values.push(&key, value),
                None => values.push(&key, &record.encode()),
            }
        }
        let peers = self.replica.peers().await?;
        let ask = |inquiry, asks_all: bool| {
            let others = peers.iter().filter(|it| asks_all || it.is_administrator).map(|it| it.id);
            let members = [self.node.id()].into_iter().chain(others).take(ASKED_MAX).collect();
            self.count(members, inquiry, true, 2)
        };
        let stored = ask(Inquiry::HasValues(values.clone()), true);
        if !self.node.query(|view, _| view.is_signed(KEYSPACE)).await? {
            return Ok((stored.await < 2).then_some(ONE_DISK));
        }
        // Other members drop their copies when the signer is revoked. Until then, these copies
        // protect against the loss of its disk.
        let (_, signed) = tokio::join!(stored, ask(Inquiry::HasSigned(values), false));
        Ok((signed < 2).then_some(ONE_SIGNATURE))
    }

    pub(super) async fn check_ready(&self) -> Result<(), AclError> {
        let obstacle = self.node.query(|view, _| {
            let unsynced = view.why_not_synced();
            let refusal = unsynced.or(view.writes_refused().then_some(CommandError::DiskFailed));
            refusal.map(|it| it.to_string()).or_else(|| view.acl_obstacle())
        });
        obstacle.await?.map_or(Ok(()), |why| Err(AclError::Unavailable(why)))
    }

    pub(super) async fn put(&self, put: Put, mut new: Stored) -> Result<Stored, AclError> {
        match &mut new {
            Stored::Policy { policy, parsed } => *parsed = parse(policy.rules.clone()).await?,
            Stored::Token { token, .. } if token.expires_ms.is_some() => self.collect().await?,
            _ => {}
        }
        let complete = || self.state().complete(put, new.clone(), self.now_ms());
        self.catch_up(|| !matches!(complete(), Err(AclError::NotFound | AclError::Invalid(_))))
            .await;
        let mut turn = self.turns.beside_others(&new).await;
        self.refresh();
        let mut record = complete()?;
        // Changes that do not see each other could exceed a limit together.
        if !self.fits_beside_others(record.key().len() + record.encode().len()).await? {
            drop(turn);
            turn = self.turns.alone().await;
            self.refresh();
            record = complete()?;
        }
        self.write_within_limits(writes_of(&record)).await?;
        drop(turn);
        Ok(record)
    }

    async fn remove(&self, kind: Kind, id: String) -> Result<Stored, AclError> {
        if is_built_in(kind, &id) {
            return invalid(format!("the {kind} {id} is built in, and cannot be deleted"));
        }
        self.catch_up(|| self.state().stamp(kind, &id).is_some()).await;
        // The id is written to every disk, and the delete would have no effect.
        if self.resolve(Some(Token::of(id.as_bytes()))).is_some()
            && self.state().stamp(kind, &id).is_none()
        {
            return invalid("this is the secret of a token: expected its accessor");
        }
        // A token whose first delete was lost is in the keyspace, but not among the tokens.
        let key = kind.key(&id).into_bytes();
        let hash = match self.state().values.get(&key[..]).and_then(|it| Stored::read(&key, it)) {
            Some(Stored::Token { hash, .. }) => hash,
            _ => None,
        };
        let record = Stored::Deleted { kind, id, hash };
        let key = record.key().into_bytes();
        if !self.state().values.contains_key(&key[..]) {
            self.write(writes_of(&record)).await?;
        }
        Ok(record)
    }

    /// Returns the records that are in effect afterwards.
    async fn write_back(&self, mut records: Vec<Stored>) -> Result<Vec<Stored>, AclError> {
        let _turn = self.turns.alone().await;
        records.retain(|record| {
            let (kind, id) = record.subject();
            matches!(record, Stored::Deleted { .. }) || !self.state().is_deleted(kind, id)
        });
        let mut writes: Writes = records.iter().flat_map(writes_of).collect();
        writes.retain(|(key, new)| {
            self.state().values.get(&key[..]).map(|it| &it[..]) != new.as_deref()
        });
        self.write_within_limits(writes).await?;
        Ok(records)
    }

    /// Removes tokens that have expired long ago. They need no final delete, because they would not
    /// work if they came back. A second clock has to agree, since that of this agent may be ahead.
    async fn collect(&self) -> Result<(), AclError> {
        let before_ms = self.now_ms().saturating_sub(EXPIRED_KEPT_MS);
        let removals: Writes = (self.state().expired(before_ms))
            .map(|accessor| (Kind::Token.key(accessor).into_bytes(), None))
            .take(WRITES_PER_COMMAND_MAX)
            .collect();
        if removals.is_empty() {
            return Ok(());
        }
        let agrees = match self.replica.peers().await?.pop() {
            Some(peer) => {
                self.replica.inquire(peer.id, Inquiry::HasPassed(before_ms)).await == Some(true)
            }
            None => self.node.members().len() == 1,
        };
        if agrees { self.write(removals).await } else { Ok(()) }
    }

    /// Asks a few members at a time, until `enough` have given this answer. Returns how many have.
    pub(super) async fn count(
        &self,
        members: Vec<NodeId>,
        inquiry: Inquiry,
        answer: bool,
        enough: usize,
    ) -> usize {
        let (mut members, mut asked, mut count) = (members.into_iter(), JoinSet::new(), 0);
        let deadline = Instant::now() + PATIENCE;
        while count < enough {
            for member in members.by_ref().take(ASKED_AT_ONCE - asked.len()) {
                let (replica, inquiry) = (self.replica.clone(), inquiry.clone());
                asked.spawn(async move { replica.inquire(member, inquiry).await });
            }
            let Ok(Some(given)) = timeout_at(deadline, asked.join_next()).await else { break };
            count += usize::from(given.is_ok_and(|given| given == Some(answer)));
        }
        count
    }

    pub(super) async fn write_within_limits(&self, writes: Writes) -> Result<(), AclError> {
        let is_signed = self.node.query(|view, _| view.is_signed(KEYSPACE)).await?;
        let (records_max, bytes_max) = limits(is_signed);
        let mut added = 0;
        for (key, value) in &writes {
            let (state, bytes) = (self.state(), value.as_ref().map_or(0, Vec::len));
            if bytes > VALUE_BYTES_MAX {
                return invalid(format!(
                    "a record of {bytes} bytes: expected at most {VALUE_BYTES_MAX}"
                ));
            }
            let old = state.values.get(&key[..]).map(|old| old.len());
            let growth = bytes.saturating_sub(old.unwrap_or(0));
            added += growth;
            if growth > 0
                && (state.bytes + added > bytes_max
                    || old.is_none() && state.values.len() >= records_max)
            {
                return Err(AclError::Unavailable(format!(
                    "the keyspace {KEYSPACE} is full: expected at most {records_max} records, \
                     deleted ones included, and {bytes_max} bytes; `tidings acl prune` forgets \
                     old deletes, and a higher memory limit may allow more bytes"
                )));
            }
        }
        // Each signed write makes a version of the document, and takes any number of keys.
        for group in writes.chunks(if is_signed { usize::MAX } else { WRITES_PER_COMMAND_MAX }) {
            self.write(group.to_vec()).await?;
        }
        Ok(())
    }

    async fn write(&self, writes: Writes) -> Result<(), AclError> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.replica.write(writes.clone()).await {
                Err(Error::Refused(CommandError::Overloaded { retry_after, .. }))
                    if Instant::now() + retry_after < deadline =>
                {
                    sleep(retry_after).await;
                }
                result => {
                    self.refresh();
                    return Ok(result?);
                }
            }
        }
    }
}

/// A delete also removes the record, so that either of its two keys is enough to refuse a token.
fn writes_of(record: &Stored) -> Writes {
    let mut writes = vec![(record.key().into_bytes(), Some(record.encode()))];
    if let Stored::Deleted { kind, id, .. } = record {
        writes.push((kind.key(id).into_bytes(), None));
    }
    writes
}

/// Long rules must not delay the probes of the node.
async fn parse(text: String) -> Result<Rules, AclError> {
    let parsed = tidings::threads::run(move || Rules::parse(&text)).await;
    parsed.or_else(|error| invalid(format!("rules: {error}")))
}

const ONE_SIGNATURE: &str = "fewer than two administrators have confirmed that they have signed and \
    stored this change, so losing or revoking one could undo it: start or add a second \
    administrator, and repeat it";
const ONE_DISK: &str = "fewer than two members have confirmed that this change is on their disk, so \
    the loss of one host could undo it: repeat it when two members with a data directory are in reach";
const EXPIRED_KEPT_MS: u64 = 3_600_000;
const PATIENCE: Duration = Duration::from_secs(3);
const ASKED_AT_ONCE: usize = 5;
const ASKED_MAX: usize = 256;
