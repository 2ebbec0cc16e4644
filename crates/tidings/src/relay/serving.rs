//! Answers the requests of other relays, each at most once and in the order of its sender.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use tidings_proto::wire::record::Wire;
use tokio::time::Instant;

use super::Network;
use super::delegation::{self, Delegation};
use super::message::{Answer, Envelope};
use crate::mutex::locked;
use crate::transport::lasting::{Receiver, Sender};

/// With the proven name in it, no member can use up the numbers of another.
type Run = (Option<Arc<str>>, [u8; 16]);

pub(super) struct Server {
    network: Arc<Network>,
    /// The highest number of each run, and when it came.
    latest: Mutex<BTreeMap<Run, (u64, Instant)>>,
}

impl Server {
    pub(super) fn new(network: Arc<Network>) -> Server {
        Server { network, latest: Mutex::default() }
    }

    pub(super) fn accept(self: &Arc<Server>, sender: Sender, receiver: Receiver) {
        let server = self.clone();
        self.network.setup.runtime.spawn(async move {
            let served = match receiver.lane() {
                delegation::LANE => server.hand_over(sender, receiver),
                _ => server.serve(sender, receiver).await.map(drop),
            };
            if let Err(error) = served {
                tracing::debug!("pub/sub: the stream of another agent has ended: {error}");
            }
        });
    }

    fn hand_over(&self, sender: Sender, receiver: Receiver) -> io::Result<()> {
        receiver.move_here()?;
        let peer = receiver.peer();
        let name = peer.name().ok_or_else(|| io::Error::other("it has no certificate"))?;
        let delegation = Delegation::new(&self.network, name, (sender, receiver));
        self.network.setup.delegations.send(delegation).map_err(io::Error::other)
    }

    async fn serve(&self, mut sender: Sender, mut receiver: Receiver) -> io::Result<!> {
        receiver.move_here()?;
        let peer = receiver.peer();
        let name = peer.name().map(Arc::from);
        loop {
            let bytes = receiver.receive().await?;
            self.network.check(&peer)?;
            let envelope = Envelope::decode(&bytes).map_err(|_| io::ErrorKind::InvalidData)?;
            sender.send(&[self.answer(name.clone(), envelope).encode()]).await?;
            // Subscribers and the store run on this thread too.
            tokio::task::yield_now().await;
        }
    }

    fn answer(&self, name: Option<Arc<str>>, envelope: Envelope) -> Answer {
        let (mut latest, run) = (locked(&self.latest), (name, envelope.run));
        if latest.get(&run).is_some_and(|(number, _)| *number >= envelope.number) {
            return Answer::Repeated;
        }
        latest.insert(run, (envelope.number, Instant::now()));
        if latest.len() > RUNS_MAX {
            let oldest = latest.values().map(|(_, at)| *at).min();
            latest.retain(|_, (_, at)| Some(*at) > oldest);
        }
        (self.network.setup.answer)(&envelope.request)
    }
}

/// Beyond this, the run that has been silent for longest is forgotten.
const RUNS_MAX: usize = 8192;
