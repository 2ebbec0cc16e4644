//! A stream on which a member of the store does pub/sub for a client of a member without that role.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidings_proto::io::Status;
use tidings_proto::wire::record::Wire;
use tokio::time::{sleep, timeout};

use super::{Network, PROTOCOL, Relay};
use crate::mutex::locked;
use crate::signatures::Role;
use crate::transport::lasting::{Receiver, Sender};

/// One end of the stream. It fails once the member at the other end is declared failed.
#[allow(missing_debug_implementations, reason = "only the agent uses it")]
pub struct Delegation {
    network: Arc<Network>,
    peer: String,
    sender: Sender,
    receiver: Receiver,
}

impl Relay {
    /// Opens a stream to one member of the store. They take turns, so that they share the clients.
    pub async fn delegate(&self) -> io::Result<Delegation> {
        let Network { mirror, streams, .. } = &*self.network;
        let (members, mut stores) = (mirror.members(), Vec::new());
        for (&id, name) in locked(&self.attached.peers).iter() {
            let member = members.get(name).filter(|_| mirror.member_has(id, Role::Store));
            stores.extend(member.filter(|it| it.status != Status::Failed));
        }
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % stores.len().max(1);
        stores.rotate_left(turn);
        stores.sort_by_key(|member| member.status != Status::Alive);

        let mut why = "none is alive, or they run a release before 0.9".to_owned();
        for member in stores.into_iter().take(TRIED_MAX) {
            let opening = streams.connect((&member.name, member.addr), PROTOCOL, LANE);
            match timeout(OPENING_LIMIT, opening).await.map_err(io::Error::from).flatten() {
                // It would get passwords.
                Ok((_, receiver)) if !receiver.peer().has(Role::Store) => {
                    why = format!("the certificate of {} lacks the role store", member.name);
                }
                Ok(halves) => return Ok(Delegation::new(&self.network, &member.name, halves)),
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
                Err(error) => why = format!("{}: {error}", member.name),
            }
        }
        Err(io::Error::other(why))
    }
}

impl Delegation {
    pub(super) fn new(
        network: &Arc<Network>,
        peer: &str,
        (sender, receiver): (Sender, Receiver),
    ) -> Delegation {
        Delegation { network: Arc::clone(network), peer: peer.to_owned(), sender, receiver }
    }

    /// The name of the member at the other end.
    pub fn peer(&self) -> &str {
        &self.peer
    }

    /// Each message may have 2 MiB. After a cancelled call, the next one fails.
    pub async fn send<T: Wire>(&mut self, messages: &[T]) -> io::Result<()> {
        let messages = Vec::from_iter(messages.iter().map(Wire::encode));
        tokio::select! {
            biased;
            sent = self.sender.send(&messages) => sent,
            error = failure_of(&self.network, &self.peer) => Err(error),
        }
    }

    /// The next message. A cancelled call loses nothing.
    pub async fn receive<T: Wire>(&mut self) -> io::Result<T> {
        tokio::select! {
            biased;
            bytes = self.receiver.receive() => {
                T::decode(&bytes?).map_err(|_| io::ErrorKind::InvalidData.into())
            }
            error = failure_of(&self.network, &self.peer) => Err(error),
        }
    }
}

/// The host of a frozen agent keeps its connections open, so a subscriber would wait for ever.
async fn failure_of(network: &Network, peer: &str) -> io::Error {
    loop {
        sleep(LOOK_PERIOD).await;
        let status = network.mirror.members().get(peer).map(|member| member.status);
        if !status.is_some_and(Status::is_live) {
            return io::Error::other("it has failed or left");
        }
    }
}

pub(super) const LANE: u8 = 1;
const TRIED_MAX: usize = 3;
const OPENING_LIMIT: Duration = Duration::from_secs(3);
const LOOK_PERIOD: Duration = Duration::from_secs(2);
