//! Sends a token with each request for keys or sessions, and checks it on the voter that gets it.
//!
//! A relay checks as the leader would. The matches name every variant, so a new one does not compile
//! until it has a rule.

use std::sync::Arc;

use tidings_proto::base::searched::DENIED;
use tidings_proto::wire::record::Appended;

use super::answering::blocked;
use super::messages::{Answer, Found, Read, Refusal, Reply, Request, Subject, Task};
use super::{SessionScope, Shared};
use crate::Error;
use crate::access::{Grant, Item, Secret, client};
use crate::cluster::{Party, Right};
use crate::model::{Command, Operation, Outcome, Pick, Session, SessionId, Transacted};

/// What a request does with keys or sessions.
enum Use<'a> {
    Read(&'a Subject),
    Evaluate(&'a [Operation]),
    Transact(&'a [Operation]),
    Create { node: &'a str },
    Renew(SessionId),
    Destroy(SessionId),
}

impl Shared {
    /// Unless signatures are required, every node may operate. So only proven voters get a secret.
    pub(super) fn sends_tokens(&self) -> bool {
        self.access.sends && !self.own.may(Right::Operate)
    }

    pub(super) fn with_token(&self, mut request: Request) -> Request {
        if self.sends_tokens()
            && request.usage().is_some()
            && let Some(secret) = request.secret_mut()
        {
            *secret = self.access.secret();
        }

        if request.is_backup()
            && !self.own.may(Right::Operate)
            && let Some(secret) = request.secret_mut()
        {
            *secret = client();
        }
        request
    }

    /// A member without a role gets a backup if its client's token may take one at this voter.
    pub(super) async fn route_backup(&self, mut request: Request, from: &dyn Party) -> Reply {
        assert!(request.is_backup(), "no other request may borrow the role of a voter");
        let secret = request.secret_mut().and_then(Option::take);
        let Some(secret) = secret.filter(|_| self.access.resolver.get().is_some()) else {
            return self.route(request, from).await;
        };

        if !self.resolve(&secret).await?.may_back_up() {
            return Err(denied(NO_RIGHT));
        }
        self.route(request, &*self.own).await
    }

    pub(super) async fn route_checked(&self, mut request: Request, from: &dyn Party) -> Reply {
        let secret = request.secret_mut().and_then(Option::take);
        let Some(usage) = request.usage() else { return self.route(request, from).await };
        let Some(secret) = secret else {
            from.reject("a request for strong keys or sessions", NO_TOKEN);
            return Err(denied(&format!("the voters refuse this request, because {NO_TOKEN}")));
        };
        let grant = self.resolve(&secret).await?;
        let allows_all = |all: &[Operation]| all.iter().all(|it| allows(&*grant, it));
        let is_allowed = match usage {
            Use::Read(subject) => shows(&*grant, subject),
            Use::Evaluate(all) => allows_all(all),
            // Otherwise a member without any right could append entries.
            Use::Transact(all) => all.iter().any(Operation::writes) && allows_all(all),
            Use::Create { node } => grant.may_write(Item::Sessions(node)),
            Use::Renew(_) | Use::Destroy(_) if grant.may_write(Item::AllSessions) => true,
            Use::Renew(id) | Use::Destroy(id) => match self.session(id, &request, from).await? {
                Some(session) => grant.may_write(Item::Sessions(&session.spec.node)),
                None if matches!(usage, Use::Destroy(_)) => {
                    return Ok(Answer::Outcome(Outcome::Done));
                }
                None => return Err(Error::UnknownSession { id }.into()),
            },
        };
        if !is_allowed {
            return Err(denied(NO_RIGHT));
        }
        let subject = if let Use::Read(subject) = usage { Some(subject.clone()) } else { None };
        let answer = self.route(request, from).await?;
        let Some(subject) = subject else { return filtered(&*grant, answer) };
        // The token may have lost its rights while the read has waited.
        let grant = self.resolve(&secret).await?;
        if !shows(&*grant, &subject) {
            return Err(denied(NO_RIGHT));
        }
        if hides_nothing(&*grant, &subject) { Ok(answer) } else { filtered(&*grant, answer) }
    }

    async fn resolve(&self, secret: &Secret) -> Result<Arc<dyn Grant>, Error> {
        let starting = || blocked("the voter has not read its tokens yet: try again".to_owned());
        self.access.resolver.get().ok_or_else(starting)?.resolve(secret).await
    }

    /// Reads a session from the leader, because the copy of a relay may lack it.
    async fn session(
        &self,
        id: SessionId,
        like: &Request,
        from: &dyn Party,
    ) -> Result<Option<Arc<Session>>, Refusal> {
        let task = Task::Read(Read { of: Subject::Sessions(SessionScope::One(id)), wait: None });
        let request = match *like {
            Request::Leader { log, .. } => Request::Leader { log, task, secret: Appended(None) },
            Request::Relay { log, .. } => Request::Relay { log, task, secret: Appended(None) },
            _ => return Err(denied(NO_RIGHT)),
        };
        match self.route(request, from).await? {
            Answer::Found { found: Found::Sessions(found), .. } => {
                Ok(found.sessions.first().cloned())
            }
            other => Err(other.unexpected().into()),
        }
    }
}

impl Request {
    pub(super) fn is_backup(&self) -> bool {
        matches!(
            self,
            Request::Leader { task: Task::Backup, .. } | Request::Relay { task: Task::Backup, .. }
        )
    }

    fn secret_mut(&mut self) -> Option<&mut Option<Secret>> {
        match self {
            Request::Leader { secret, .. }
            | Request::Relay { secret, .. }
            | Request::Stale { secret, .. } => Some(&mut secret.0),
            _ => None,
        }
    }

    /// `None` if the request needs a role, or concerns no key and no session of another node.
    fn usage(&self) -> Option<Use<'_>> {
        let task = match self {
            Request::Leader { task, .. } | Request::Relay { task, .. } => task,
            Request::Stale { read, .. } => return read.as_ref().map(|it| Use::Read(&it.of)),
            Request::Hello
            | Request::RelayHello { .. }
            | Request::Learn(_)
            | Request::Accept { .. }
            | Request::Discard { .. }
            | Request::Initialize { .. }
            | Request::Salvage { .. }
            | Request::Raft { .. }
            | Request::Relayed { .. } => return None,
        };
        match task {
            Task::Read(read) => Some(Use::Read(&read.of)),
            Task::Evaluate(operations) => Some(Use::Evaluate(operations)),
            Task::Renew(id) => Some(Use::Renew(*id)),
            Task::Propose(command) => match &**command {
                Command::Transact(operations) => Some(Use::Transact(operations)),
                Command::CreateSession { spec, .. } => Some(Use::Create { node: &spec.node }),
                Command::DestroySession { id } => Some(Use::Destroy(*id)),
                Command::ExpireSession { .. }
                | Command::EndDelay { .. }
                | Command::ClosePrefix { .. }
                | Command::CancelPrefix { .. }
                | Command::Import { .. }
                | Command::OpenPrefix { .. }
                | Command::DecideRing { .. } => None,
            },
            Task::Contact { .. }
            | Task::Directory
            | Task::SetVoters(_)
            | Task::Backup
            | Task::Replace(_)
            | Task::AllowLocks => None,
        }
    }
}

fn allows(grant: &dyn Grant, operation: &Operation) -> bool {
    match operation {
        Operation::Set { key, .. }
        | Operation::Cas { key, .. }
        | Operation::Lock { key, .. }
        | Operation::Unlock { key, .. }
        | Operation::Delete { key }
        | Operation::DeleteCas { key, .. } => grant.may_write(Item::Key(key)),
        Operation::DeleteTree { prefix } => grant.may_write(Item::Tree(prefix)),
        Operation::Get { key }
        | Operation::GetOrEmpty { key }
        | Operation::CheckIndex { key, .. }
        | Operation::CheckSession { key, .. }
        | Operation::CheckNotExists { key } => grant.may_read(Item::Key(key)),
        Operation::GetTree { .. } => true, // its results are filtered
    }
}

/// Lists are filtered. A search needs all that it examines, because its cursor and its totals would
/// give the rest away.
fn shows(grant: &dyn Grant, subject: &Subject) -> bool {
    match subject {
        Subject::Keys { scope, .. } => scope.is_prefix || grant.may_read(Item::Key(&scope.key)),
        Subject::Sessions(_) => true,
        Subject::Browse { prefix, pick, .. } => match pick {
            Pick::Named(keys) => keys.iter().all(|key| grant.may_read(Item::Key(key))),
            Pick::Children { .. } | Pick::Matches { .. } => grant.may_read(Item::Tree(prefix)),
        },
        Subject::Locks(_) => grant.may_read(Item::Tree(b"")) && grant.may_read(Item::AllSessions),
    }
}

/// Saves each watcher a look at every item.
fn hides_nothing(grant: &dyn Grant, subject: &Subject) -> bool {
    match subject {
        Subject::Keys { scope, .. } => grant.may_read(Item::Tree(&scope.key)),
        Subject::Sessions(_) => grant.may_read(Item::AllSessions),
        Subject::Browse { .. } | Subject::Locks(_) => false,
    }
}

fn filtered(grant: &dyn Grant, mut answer: Answer) -> Reply {
    match &mut answer {
        Answer::Found { found: Found::Keys(listing), .. } => {
            listing.entries = listing.entries.only(|entry| grant.may_read(Item::Key(&entry.key)));
        }
        Answer::Found { found: Found::Sessions(found), .. } => {
            found.sessions =
                found.sessions.only(|session| grant.may_read(Item::Sessions(&session.spec.node)));
        }
        Answer::Outcome(Outcome::Transacted(Transacted::Done { results, .. })) => {
            results.retain(|it| grant.may_read(Item::Key(&it.key)));
        }
        Answer::Found { found: Found::Browsed(_) | Found::Locks(_), .. }
        | Answer::Outcome(
            Outcome::Done | Outcome::Session(_) | Outcome::Transacted(Transacted::Failed(_)),
        )
        | Answer::Session(_) => {}
        _ => return Err(answer.unexpected().into()),
    }
    Ok(answer)
}

fn denied(why: &str) -> Refusal {
    Error::Forbidden { reason: format!("{DENIED}: {why}") }.into()
}

const NO_RIGHT: &str = "a voter has checked the token, which lacks a right for this request";
/// The reason of the alarm about a request without a token.
pub const NO_TOKEN: &str = "it has no token: an agent needs acl_recheck, its watches an `agent` line \
    in http_tokens, and a program `Builder::token`";
