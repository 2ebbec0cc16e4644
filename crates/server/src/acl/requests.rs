//! Passes writes to the catalog and to prepared queries to an administrator, whose routes answer them.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use tidings::Stopped;
use tidings::services::EXTERNAL_KEYSPACE;
use tokio::sync::{mpsc, oneshot};

use super::forwarding::Forwarded;
use super::{Acl, AclError, Caller, SERVED_MAX};
use crate::config::tokens::Token;

#[derive(Serialize, Deserialize)]
pub struct Request {
    pub method: String,
    pub path: String,
    pub body: String,
}

#[derive(Serialize, Deserialize)]
pub struct Reply {
    pub status: u16,
    pub body: String,
}

/// A request that has arrived at an administrator.
pub struct Passed {
    pub request: Request,
    /// The member that has passed it on.
    pub from: SocketAddr,
    pub caller: Caller,
    pub reply: oneshot::Sender<Reply>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Signed {
    reply: Reply,
    /// The version of the administrator's document that has the change.
    version: u64,
}

impl Acl {
    /// The catalog of this agent shows a successful change when this returns.
    pub async fn pass_on(&self, by: Option<&[u8]>, request: Request) -> Result<Reply, AclError> {
        let by = self.secret_or_default(by).map(|secret| secret.to_vec());
        let (to, Signed { reply, version }) =
            self.forward(&Forwarded::Request { by, request }).await?;

        if reply.status == 200 {
            self.fetch(&to, || async { Ok(self.version_of(&to.name).await? >= version) }).await?;
            self.node.services().external().shown().await?;
        }
        Ok(reply)
    }

    /// The requests that other members pass to this one. Only the first call returns them.
    pub fn passed(&self) -> Option<mpsc::Receiver<Passed>> {
        let (routes, passed) = mpsc::channel(SERVED_MAX);
        self.routes.set(routes).is_ok().then_some(passed)
    }

    pub(super) async fn answer_for(
        &self,
        from: SocketAddr,
        by: Option<Token>,
        request: Request,
    ) -> Result<Signed, AclError> {
        // Only such an agent can prove who it is, and would not pass the request on again.
        let is_signed = self.node.query(|view, _| view.trust().is_some()).await?;
        let may_answer = is_signed && !self.needs_administrator().await?;
        let unready = || AclError::Unavailable(format!("{:?} cannot sign now", self.node.name()));
        let routes = self.routes.get().filter(|_| may_answer).ok_or_else(unready)?;

        let caller = self.forwarded_caller(by).await?;
        let (reply, replied) = oneshot::channel();
        routes.send(Passed { request, from, caller, reply }).await.map_err(|_| Stopped)?;

        let reply = replied.await.map_err(|_| Stopped)?;
        Ok(Signed { reply, version: self.version_of(self.node.name()).await? })
    }

    async fn version_of(&self, author: &str) -> Result<u64, Stopped> {
        let author = author.to_owned();
        self.node.query(move |view, _| view.document_version(EXTERNAL_KEYSPACE, &author)).await
    }
}
