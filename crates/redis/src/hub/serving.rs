//! Does pub/sub for the clients of members without the role `store`. Only the users of this agent
//! decide what they may do.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use tidings::relay::{Answer, Call, Delegation, Kind, Order, Reply, Request};
use tidings_store::Bytes;
use tidings_store::limits::VALUE_BYTES_MAX;
use tokio::sync::mpsc;

use super::inbox::Message;
use super::{Hub, NAME_BYTES_MAX, Subscriber};
use crate::errors::{Code, NO_CHANNEL, Outcome, over_limit, plain};
use crate::logins::{Credentials, Gate};
use crate::permission::Permission;
use crate::users::User;

struct Served {
    hub: Arc<Hub>,
    gate: Gate,
    subscriber: Subscriber,
    /// Those of the latest call.
    credentials: Option<Credentials>,
}

pub(super) async fn accept(
    hub: Arc<Hub>,
    gate: Gate,
    mut delegations: mpsc::UnboundedReceiver<Delegation>,
) {
    while let Some(delegation) = delegations.recv().await {
        let subscriber = Subscriber::new(Arc::clone(&hub));
        let served =
            Served { hub: Arc::clone(&hub), gate: gate.clone(), subscriber, credentials: None };
        tokio::spawn(async move {
            let Err(error) = served.run(delegation).await;
            tracing::debug!(
                "pub/sub: the stream of a member without the role store has ended: {error}"
            );
        });
    }
}

impl Served {
    async fn run(mut self, mut delegation: Delegation) -> io::Result<!> {
        loop {
            let reply = tokio::select! {
                call = delegation.receive() => Some(match self.answer(call?).await {
                    Ok(answers) => Reply::Done { answers },
                    Err(why) => {
                        Reply::Refused { code: why.code.word().to_owned(), text: why.text().to_owned() }
                    }
                }),
                () = self.subscriber.changed(true) => None,
            };

            // No message may follow the end of its subscription, so they all go before the reply.
            let mut replies = self.messages()?;
            replies.extend(reply);
            delegation.send(&replies).await?;
        }
    }

    /// Fails if the client would miss a message, so that its agent disconnects it.
    fn messages(&self) -> io::Result<Vec<Reply>> {
        let (user, inbox, mut messages) = (self.user(), self.subscriber.inbox(), Vec::new());
        if inbox.has_overflowed() {
            return Err(self.subscriber.count_too_slow());
        }
        while let Some(Message { kind, name, channel, payload }) = inbox.pop() {
            if !user.as_ref().is_some_and(|user| user.has_channel(kind, &name)) {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            messages.push(Reply::Message { kind, name, channel, payload });
        }
        Ok(messages)
    }

    async fn answer(&mut self, Call { user, password, order }: Call) -> Outcome<Vec<Answer>> {
        if !self.hub.relay.serves_delegations() {
            return Err(plain("the member of the store lacks acl_recheck"));
        }
        self.credentials = Some(Credentials::new(&user, &password));
        match order {
            Order::Unsubscribe { kind, names } => self.subscriber.forget(kind, &names),
            Order::Subscribe { kind, names } => {
                let command = match kind {
                    Kind::Channel => "subscribe",
                    Kind::Pattern => "psubscribe",
                    Kind::Shard => "ssubscribe",
                };
                self.authorize(command, kind, &names)?;
                self.hub.ready().await?;
                self.subscriber.insert(kind, &names)?;
            }
            Order::Ask { request } => return self.ask(request).await,
        }
        Ok(Vec::new())
    }

    async fn ask(&self, request: Request) -> Outcome<Vec<Answer>> {
        let is_shard = |kind: &Kind| *kind == Kind::Shard;
        match &request {
            Request::Publish { kind: kind @ (Kind::Channel | Kind::Shard), channel, payload } => {
                let command = if is_shard(kind) { "spublish" } else { "publish" };
                self.authorize(command, *kind, std::slice::from_ref(channel))?;
                if payload.len() > VALUE_BYTES_MAX {
                    return Err(over_limit("the message is too long"));
                }
            }
            Request::Count { kind, .. } => {
                let command = if is_shard(kind) { "pubsub|shardnumsub" } else { "pubsub|numsub" };
                self.authorize(command, *kind, &[])?;
            }
            Request::List { kind, .. } => {
                let kind = *kind;
                let command = match kind {
                    Kind::Channel => "pubsub|channels",
                    Kind::Pattern => "pubsub|numpat",
                    Kind::Shard => "pubsub|shardchannels",
                };
                let user = self.authorize(command, kind, &[])?;
                return Ok(vec![shown(self.hub.ask_all(request).await?, kind, &user)]);
            }
            _ => return Err(plain("expected a command of pub/sub")),
        }
        self.hub.ask_all(request).await
    }

    fn authorize(&self, command: &str, kind: Kind, names: &[Bytes]) -> Outcome<Arc<User>> {
        let unknown = "ACL not found: the members of the store do not know this user and password";
        let user = self.user().ok_or(Code::NoPerm.says(unknown))?;
        if !user.may_run(Permission::of(command)) {
            let name = &user.name;
            let why = format!("User {name} has no permissions to run the '{command}' command");
            return Err(Code::NoPerm.because(why));
        }
        if names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
            return Err(over_limit("a channel or pattern is too long"));
        }
        if names.iter().all(|name| user.has_channel(kind, name)) {
            Ok(user)
        } else {
            Err(NO_CHANNEL)
        }
    }

    fn user(&self) -> Option<Arc<User>> {
        self.gate.proven_user(self.credentials.as_ref()?)
    }
}

/// The names in all answers that the user may see. It may only count patterns, so they get numbers.
fn shown(answers: Vec<Answer>, kind: Kind, user: &User) -> Answer {
    let mut all = BTreeSet::new();
    for answer in answers {
        match answer {
            Answer::Names(names) => all.extend(names),
            Answer::TooLarge => return Answer::TooLarge,
            Answer::Counts(_) | Answer::Repeated => {}
        }
    }
    let names: Vec<Bytes> = match kind {
        Kind::Pattern => {
            (0..all.len()).map(|number| number.to_string().as_bytes().into()).collect()
        }
        _ => all.into_iter().filter(|name| user.has_channel(kind, name)).collect(),
    };
    if super::fit_a_message(&names) { Answer::Names(names) } else { Answer::TooLarge }
}
