//! Sends one request on a route, and waits for its reply.

use tidings_proto::base::searched::OUTCOME_UNKNOWN;

use super::error::{Fault, SiteError};
use super::link::{Closed, unreadable};
use super::message::{Reply, Request};
use super::planted::Bug;
use super::route::Lease;

/// A read moves on to the gateway that takes over. A write is sent once.
pub(super) async fn ask(lease: &Lease, site: &str, request: &Request) -> Result<Reply, SiteError> {
    let is_write = matches!(request, Request::Call(call) if call.is_write);
    let may_repeat = !is_write || Bug::RepeatsWrites.is_planted();
    let (request, mut tries) = (request.encode(), 0);
    let lost = |why: &str| match is_write {
        true => SiteError::new(site, Fault::OutcomeUnknown, format!("{OUTCOME_UNKNOWN}: {why}")),
        false => SiteError::unreachable(site, why),
    };
    loop {
        let link = lease.link().await.map_err(|reason| SiteError::unreachable(site, reason))?;
        let mut channel = link.open().map_err(|Closed| SiteError::unreachable(site, BUSY))?;
        let exchange = async {
            channel.send(&request).await?;
            channel.receive().await
        };
        let reply = tokio::select! {
            biased;
            reply = exchange => reply.map_err(|Closed| link.has_ended()),
            () = lease.replaced(&link), if may_repeat => Err(true),
        };
        tries += 1;
        match reply.map(|bytes| Reply::decode(&bytes, site)) {
            Ok(Ok(Reply::Failed(error))) => return Err(error),
            Ok(Ok(reply)) => return Ok(reply),
            Ok(Err(error)) => return Err(lost(&unreadable(error).to_string())),
            Err(true) if may_repeat && tries < TRIES_MAX => {}
            Err(true) => return Err(lost("a gateway was lost before it answered")),
            Err(false) => return Err(lost(BUSY)),
        }
    }
}

const TRIES_MAX: usize = 4;
const BUSY: &str = "a gateway has no room for the request or its answer";
