//! The changes that users can ask for. Each is checked here, and made here or by an administrator.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidings_proto::base::policy::BOOTSTRAPPED;

use super::records::Stored;
use super::validating::{checked_id, hash_of, invalid};
use super::{ANONYMOUS, Acl, AclError, AclToken, KEYSPACE, Kind, Policy, Role, Rules};
use crate::api::snapshot::Outcome;
use crate::backup::record::Record;
use crate::backup::restore::{self, Copying, Halt, Mode, Unwritten};
use crate::config::tokens::Token;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Put {
    /// An empty id is replaced by a random one.
    Create,
    Update,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deleted {
    /// Why the record could still be used. It is one line of ASCII.
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saved<T> {
    pub record: T,
    /// Why an update could be undone. It is one line of ASCII.
    pub warning: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Change {
    Put(Put, Box<Stored>),
    Delete(Kind, String),
    Restore(Vec<Stored>),
    Bootstrap(Token),
    Prune { older_than: Duration },
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Changed {
    pub(super) records: Vec<Stored>,
    pub(super) warning: Option<String>,
    #[serde(default)]
    pub(super) pruned: usize,
}

/// `by` is the secret of the caller, who needs `acl` write. A change is in effect on this agent
/// when it returns.
impl Acl {
    pub async fn put_policy(
        &self,
        by: Option<&[u8]>,
        put: Put,
        policy: Policy,
    ) -> Result<Saved<Policy>, AclError> {
        let new = Stored::Policy { policy, parsed: Rules::default() };
        let Changed { mut records, warning, .. } =
            self.change(by, Change::Put(put, new.into())).await?;
        match records.pop() {
            Some(Stored::Policy { policy, .. }) => Ok(Saved { record: policy, warning }),
            _ => Err(unexpected()),
        }
    }

    pub async fn put_role(
        &self,
        by: Option<&[u8]>,
        put: Put,
        role: Role,
    ) -> Result<Saved<Role>, AclError> {
        let Changed { mut records, warning, .. } =
            self.change(by, Change::Put(put, Stored::Role { role }.into())).await?;
        match records.pop() {
            Some(Stored::Role { role }) => {
                Ok(Saved { record: self.state().shown_role(&role), warning })
            }
            _ => Err(unexpected()),
        }
    }

    /// A new token needs a secret. An update keeps the secret and the expiry.
    pub async fn put_token(
        &self,
        by: Option<&[u8]>,
        put: Put,
        token: AclToken,
        secret: Option<&str>,
    ) -> Result<Saved<AclToken>, AclError> {
        let secret =
            secret.filter(|&secret| (&*token.accessor, secret) != (ANONYMOUS, "anonymous"));
        if secret.is_some_and(|secret| self.token(secret).is_some()) {
            return invalid("the secret is also an accessor: expected one that is not public");
        }
        let new = Stored::Token { token, hash: secret.map(hash_of).transpose()? };
        self.token_of(self.change(by, Change::Put(put, new.into())).await?)
    }

    /// This also succeeds for an unknown id, whose record may still be on its way.
    pub async fn delete(
        &self,
        by: Option<&[u8]>,
        kind: Kind,
        id: &str,
    ) -> Result<Deleted, AclError> {
        let id = checked_id(kind, id)?;
        let Changed { records, warning, .. } = self.change(by, Change::Delete(kind, id)).await?;
        let is_in_file = matches!(records[..], [Stored::Deleted { hash: hash @ Some(_), .. }] if self.resolve(hash).is_some());
        let warnings =
            Vec::from_iter(warning.as_deref().into_iter().chain(is_in_file.then_some(IN_FILE)));
        Ok(Deleted { warning: (!warnings.is_empty()).then(|| warnings.join("; ")) })
    }

    /// Forgets old deletes, so that they take no room. Returns their number.
    pub async fn prune(&self, by: Option<&[u8]>, older_than: Duration) -> Result<usize, AclError> {
        Ok(self.change(by, Change::Prune { older_than }).await?.pruned)
    }

    /// Creates the first management token.
    pub async fn bootstrap(&self, secret: &str) -> Result<AclToken, AclError> {
        self.check_not_bootstrapped().await?;
        let changed = self.make_or_forward(None, Change::Bootstrap(hash_of(secret)?)).await?;
        Ok(self.token_of(changed)?.record)
    }

    /// Writes the records of a snapshot of `.acl`, except those that were deleted since.
    pub async fn restore(
        &self,
        by: Option<&[u8]>,
        records: Vec<Record>,
        mode: Mode,
    ) -> Result<Outcome, AclError> {
        self.check_manages(by).await?;
        let is_signed = self.node.query(|view, _| view.is_signed(KEYSPACE)).await?;
        let copies = mode == Mode::NewCluster && !is_signed;

        let (mut outcome, mut readable) = (Outcome::default(), Vec::new());
        for record in records.iter().filter(|record| record.place().1 != BOOTSTRAPPED) {
            match record {
                Record::Plain(plain)
                    if let Some(stored) = Stored::read(&plain.key, &plain.value) =>
                {
                    if copies && self.copy(record).await? == Copying::Settled {
                        outcome.restored += 1;
                    } else {
                        readable.push(stored);
                    }
                }
                _ => {
                    outcome.refused.push(format!("{record}: it is corrupt, or of a later release"));
                }
            }
        }
        self.refresh();

        for batch in readable.chunks(RESTORED_AT_ONCE) {
            let changed = self.change(by, Change::Restore(batch.to_vec())).await?;
            let restored = changed.records.len();
            outcome.warning = outcome.warning.or(changed.warning);
            outcome.restored += restored as u64;
            outcome.deleted += batch.len().saturating_sub(restored) as u64;
        }
        Ok(outcome)
    }

    /// If a copy is refused, the ordinary write of the record reports why.
    async fn copy(&self, record: &Record) -> Result<Copying, AclError> {
        match restore::copy(&self.node, record, None, Mode::NewCluster).await {
            Ok(copying) => Ok(copying),
            Err(Unwritten::Failed(Halt::Node(error))) => Err(error.into()),
            Err(_) => Ok(Copying::NeedsWrite),
        }
    }

    async fn change(&self, by: Option<&[u8]>, change: Change) -> Result<Changed, AclError> {
        self.check_manages(by).await?;
        self.make_or_forward(by, change).await
    }

    async fn check_manages(&self, by: Option<&[u8]>) -> Result<(), AclError> {
        match self.resolve_or_sync(by.map(Token::of)).await {
            Some(caller) if caller.rights.manages() => Ok(()),
            Some(_) => Err(AclError::Denied),
            None => Err(AclError::UnknownToken),
        }
    }

    fn token_of(&self, mut changed: Changed) -> Result<Saved<AclToken>, AclError> {
        match changed.records.pop() {
            Some(Stored::Token { token, .. }) => {
                Ok(Saved { record: self.state().shown_token(&token), warning: changed.warning })
            }
            _ => Err(unexpected()),
        }
    }
}

fn unexpected() -> AclError {
    AclError::Unavailable("an administrator has answered with another kind of record".to_owned())
}

const RESTORED_AT_ONCE: usize = tidings::acl::VALUES_MAX;
const IN_FILE: &str = "the secret still works, because it is in the file http_tokens: remove its \
    line on every agent, and reload";
