//! Passes the pub/sub of a client to a member of the store, if rechecks leave this agent out.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tidings::relay::{Answer, Call, Delegation, Order, Relay, Reply};
use tidings_store::access::Login;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::inbox::{Inbox, Message};
use crate::errors::{Code, NO_CHANNEL, Outcome};

/// Dropping it closes the stream, and so ends its subscriptions.
pub(super) struct Delegate {
    name: String,
    calls: mpsc::Sender<(Call, oneshot::Sender<Outcome<Vec<Answer>>>)>,
    inbox: Option<Arc<Inbox>>,
}

impl Delegate {
    /// The messages of its subscriptions go to `inbox`, which is cut off if the stream breaks.
    pub(super) async fn open(relay: &Relay, inbox: Option<Arc<Inbox>>) -> Outcome<Delegate> {
        let delegation = relay.delegate().await.map_err(|why| {
            Code::TryAgain
                .because(format!("with acl_recheck, pub/sub needs a member of the store: {why}"))
        })?;
        let (name, (calls, waiting)) = (delegation.peer().to_owned(), mpsc::channel(1));

        let delegate = Delegate { name: name.clone(), calls, inbox: inbox.clone() };
        tokio::spawn(async move {
            if let Err(error) = carry(delegation, waiting, inbox.as_deref()).await
                && let Some(inbox) = inbox
            {
                inbox.cut_off(format!("{name}: {error}"));
            }
        });
        Ok(delegate)
    }

    pub(super) fn is_open(&self) -> bool {
        !self.calls.is_closed()
    }

    /// The outer error says that the stream is of no further use.
    pub(super) async fn call(
        &self,
        login: Option<&Login>,
        order: Order,
    ) -> Outcome<Outcome<Vec<Answer>>> {
        let Some(Login { user: Some(user), secret }) = login else { return Ok(Err(NO_CHANNEL)) };
        let (reply, replied) = oneshot::channel();
        let call = Call { user: user.clone(), password: secret.clone(), order };
        let exchange = async {
            self.calls.send((call, reply)).await.ok()?;
            replied.await.ok()
        };

        timeout(CALL_LIMIT, exchange).await.ok().flatten().ok_or_else(|| {
            let why = format!("{}, a member of the store, has not answered", self.name);
            self.inbox.iter().for_each(|inbox| inbox.cut_off(why.clone()));
            Code::Uncertain.because(why)
        })
    }
}

async fn carry(
    mut delegation: Delegation,
    mut calls: mpsc::Receiver<(Call, oneshot::Sender<Outcome<Vec<Answer>>>)>,
    inbox: Option<&Inbox>,
) -> io::Result<()> {
    let mut waiting = None;
    loop {
        let reply = tokio::select! {
            call = calls.recv() => {
                let Some((call, reply)) = call else { return Ok(()) };
                waiting = Some(reply);
                delegation.send(&[call]).await?;
                continue;
            }
            reply = delegation.receive() => reply?,
        };
        let outcome = match reply {
            Reply::Message { kind, name, channel, payload } => {
                let inbox = inbox.ok_or(io::ErrorKind::InvalidData)?;
                inbox.push(Message { kind, name, channel, payload });
                // The connection needs a turn to empty its inbox.
                tokio::task::coop::consume_budget().await;
                continue;
            }
            Reply::Done { answers } => Ok(answers),
            Reply::Refused { code, text } => {
                let known = [Code::NoPerm, Code::TryAgain].into_iter().find(|it| it.word() == code);
                Err(known.unwrap_or(Code::Err).because(text))
            }
        };
        // This fails only if the client has left.
        let _ = waiting.take().ok_or(io::ErrorKind::InvalidData)?.send(outcome);
    }
}

const CALL_LIMIT: Duration = Duration::from_secs(30);
