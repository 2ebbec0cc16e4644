//! Turns the roles of certificates into the rights that consensus knows, and reports who oversteps
//! them.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_consensus::cluster::{Party, Right};
use tidings_proto::io::Alarm;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::driver::DriverRequest;
use crate::driver::Shared;
use crate::driver::WeakHandle;
use crate::driver::mirror::Mirror;
use crate::mutex::locked;
use crate::signatures::Role;
use crate::transport::Losses;
use crate::transport::lasting::StreamPeer;

/// Counts what members send although they may not, and raises an alarm at most once a second.
pub(crate) struct Rejections {
    link: WeakHandle,
    mirror: Arc<Mirror>,
    losses: Arc<Losses>,
    /// That of the node. The store calls from its own thread.
    runtime: Handle,
    quiet_until: Mutex<Option<Instant>>,
}

/// The other end of a stream.
pub(super) struct Remote {
    pub(super) peer: StreamPeer,
    pub(super) rejections: Arc<Rejections>,
}

/// This node.
pub(super) struct Own(pub(super) Arc<Mirror>);

impl Rejections {
    pub(crate) fn new(node: &Shared, runtime: Handle) -> Rejections {
        Rejections {
            link: node.downgrade(),
            mirror: node.mirror.clone(),
            losses: node.losses.clone(),
            runtime,
            quiet_until: Mutex::default(),
        }
    }

    pub(crate) fn report(&self, sender: Option<&str>, what: &'static str, reason: &str) {
        self.losses.rejected.fetch_add(1, Ordering::Relaxed);
        let (mut quiet_until, now) = (locked(&self.quiet_until), Instant::now());
        if quiet_until.is_some_and(|until| now < until) {
            return;
        }
        *quiet_until = Some(now + ALARM_PAUSE);
        let addr = sender.and_then(|name| Some(self.mirror.members().get(name)?.addr));
        let from = addr.unwrap_or(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)));
        let (reason, sender) = (reason.to_owned(), sender.map(str::to_owned));
        let (link, alarm) = (self.link.clone(), Alarm::Rejected { what, reason, sender, from });
        // This fails only if the node has ended, and then nobody listens.
        self.runtime.spawn(async move { link.send_request(DriverRequest::Report(alarm)).await });
    }
}

impl Party for Remote {
    fn may(&self, right: Right) -> bool {
        roles_with(right).iter().any(|role| self.peer.has(*role))
    }

    fn is(&self, name: &str) -> bool {
        self.peer.is(name)
    }

    fn reject(&self, what: &'static str, reason: &str) {
        self.rejections.report(self.peer.name(), what, reason);
    }
}

impl Party for Own {
    fn may(&self, right: Right) -> bool {
        roles_with(right).iter().any(|role| self.0.has_role(*role))
    }

    /// A node does not deceive itself.
    fn is(&self, _: &str) -> bool {
        true
    }

    /// The caller gets the error, and nothing was sent.
    fn reject(&self, what: &'static str, reason: &str) {
        tracing::debug!("this node may not begin {what}: {reason}");
    }
}

fn roles_with(right: Right) -> &'static [Role] {
    match right {
        Right::Vote => &[Role::Voter],
        Right::Operate => &[Role::Voter, Role::Administrator],
        Right::Advance => &[Role::Voter, Role::Administrator, Role::Store],
    }
}

const ALARM_PAUSE: Duration = Duration::from_secs(1);
