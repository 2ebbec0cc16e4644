//! The node as consensus sees it. It holds no handle, so it does not keep the node running.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tidings_consensus::cluster::{Cluster, Health, Lane, Later, Party, Peer, Stream, Trouble};
use tidings_consensus::model::{Bytes, DecidedRing, Entry, LogId, VoterId};
use tidings_proto::io::{Alarm, Command, CommandError, Member, Status};
use tidings_proto::membership::facts::STREAMS_SINCE;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::parties::{Own, Rejections};
use super::{gossip, known, streams};
use crate::driver::DriverRequest;
use crate::driver::WeakHandle;
use crate::driver::mirror::Mirror;
use crate::errors::{Error, Stopped};
use crate::host::disk::{KNOWN_FILE, Remember};
use crate::members::{RETIRES_TAG, VOTER_TAG};
use crate::node::Shared;
use crate::services::{self, Catalog};
use crate::transport::lasting::{Streams, opening};

pub(super) struct NodeCluster {
    name: String,
    link: WeakHandle,
    mirror: Arc<Mirror>,
    catalog: Arc<Catalog>,
    streams: Arc<Streams>,
    pub(super) rejections: Arc<Rejections>,
    #[cfg(feature = "store")]
    store: Arc<crate::store::Attached>,
    /// Alarms also come from threads outside it.
    runtime: Handle,
}

impl NodeCluster {
    pub(super) fn new(node: &Shared) -> NodeCluster {
        NodeCluster {
            name: node.name.clone(),
            link: WeakHandle(node.driver_requests.downgrade()),
            mirror: node.mirror.clone(),
            catalog: node.services.catalog.clone(),
            streams: node.streams.clone(),
            rejections: Arc::new(Rejections::new(node, Handle::current())),
            #[cfg(feature = "store")]
            store: node.store.clone(),
            runtime: Handle::current(),
        }
    }

    fn peer(&self, member: &Member) -> Peer {
        let health = match member.status {
            Status::Alive => Health::Alive,
            Status::Suspect => Health::Suspect,
            Status::Failed => Health::Failed,
            _ => Health::Left,
        };
        let offers = self.mirror.voter(member.id).map(VoterId);
        let (retires, zone) = (self.mirror.retires(member.id), member.tag("zone").map(Into::into));
        Peer {
            name: member.name.clone(),
            health,
            offers,
            is_older: is_older(member),
            retires,
            zone,
        }
    }

    /// Sets or removes a reserved tag.
    fn announce(&self, tag: &str, value: Option<String>) -> Later<'_, Result<(), String>> {
        let command = match value {
            Some(value) => Command::SetTags { set: vec![(tag.into(), value)], unset: vec![] },
            None => Command::SetTags { set: vec![], unset: vec![tag.into()] },
        };
        Box::pin(in_words(async move {
            loop {
                match self.link.submit(command.clone()).await?.await {
                    // The node is storing a new identity, which keeps the tags of the old one.
                    Err(Error::Refused(CommandError::NotSynced)) => {
                        tokio::time::sleep(RENEWAL_PAUSE).await;
                    }
                    done => return done,
                }
            }
        }))
    }
}

impl Cluster for NodeCluster {
    fn name(&self) -> &str {
        &self.name
    }

    fn own_party(&self) -> Arc<dyn Party> {
        Arc::new(Own(self.mirror.clone()))
    }

    fn members(&self) -> Vec<Peer> {
        let members = self.mirror.members();
        let mut names: Vec<&str> = members.iter().map(|member| &*member.name).collect();
        names.dedup();
        names.into_iter().filter_map(|name| members.get(name)).map(|it| self.peer(it)).collect()
    }

    fn member(&self, name: &str) -> Option<Peer> {
        self.mirror.members().get(name).map(|member| self.peer(member))
    }

    fn check_passes(&self, node: &str, check: &str) -> Option<bool> {
        let id = self.mirror.members().get(node)?.id;
        let (own, instances) = (self.catalog.node_checks(id), self.catalog.on_node(id));
        let mut checks = own.iter().chain(instances.iter().flat_map(|it| &it.service.checks));
        checks.find(|it| it.id == check).map(|it| it.health != services::Health::Critical)
    }

    fn connect<'a>(&'a self, name: &'a str, lane: Lane) -> Later<'a, io::Result<Stream>> {
        Box::pin(async move {
            let to = match self.mirror.members().get(name) {
                None => return Err(io::Error::new(io::ErrorKind::NotFound, "it is no member")),
                Some(member) if is_older(member) => return Err(opening::older_release()),
                Some(member) => (name, member.addr),
            };
            let opened = self.streams.connect(to, streams::PROTOCOL, streams::lane_number(lane));
            opened.await.map(|halves| streams::stream(halves, &self.rejections))
        })
    }

    fn publish(&self, log: LogId, record: Vec<u8>) -> Later<'_, Result<(), String>> {
        Box::pin(in_words(gossip::publish(&self.link, log, record)))
    }

    fn publish_ring(&self, ring: DecidedRing) -> Later<'_, Result<(), String>> {
        Box::pin(in_words(gossip::publish_ring(&self.link, ring)))
    }

    /// Without signatures, every store does that.
    #[cfg(feature = "store")]
    fn known_ring(&self) -> Option<DecidedRing> {
        self.mirror.requires_signatures().then(|| self.store.decided_ring())?
    }

    #[cfg(feature = "store")]
    fn is_next_step(
        &self,
        present: Option<&DecidedRing>,
        proposed: &DecidedRing,
        recoveries: usize,
    ) -> bool {
        self.store.next_step(present, recoveries).as_ref() == Some(proposed)
    }

    /// A build without the store cannot read rings.
    #[cfg(not(feature = "store"))]
    fn known_ring(&self) -> Option<DecidedRing> {
        None
    }

    #[cfg(not(feature = "store"))]
    fn is_next_step(&self, _: Option<&DecidedRing>, _: &DecidedRing, _: usize) -> bool {
        false
    }

    fn offer(&self, voter: Option<VoterId>) -> Later<'_, Result<(), String>> {
        self.announce(VOTER_TAG, voter.map(|id| id.to_string()))
    }

    fn announce_retirement(&self, retires: bool) -> Later<'_, Result<(), String>> {
        self.announce(RETIRES_TAG, retires.then(String::new))
    }

    fn remember(&self, record: Vec<u8>) -> Later<'_, Result<(), String>> {
        Box::pin(async move {
            let (done, stored) = oneshot::channel();
            let request =
                DriverRequest::Remember(Remember { content: known::encode(&record), done });
            self.link.send_request(request).await.map_err(|e| e.to_string())?;
            let stored = stored.await.map_err(|_| Stopped.to_string())?;
            stored.map_err(|e| format!("{KNOWN_FILE}: {e}"))
        })
    }

    fn written(&self) -> Later<'_, Result<Bytes, String>> {
        Box::pin(in_words(gossip::written(&self.link)))
    }

    fn catch_up<'a>(&'a self, name: &'a str, mark: Bytes) -> Later<'a, Result<(), String>> {
        Box::pin(gossip::catch_up(&self.link, name, mark))
    }

    fn gossip_keys(&self, prefix: Bytes) -> Later<'_, Result<Vec<Arc<Entry>>, String>> {
        Box::pin(gossip::keys(&self.link, prefix))
    }

    fn delete_gossip_keys(&self, keys: Vec<Bytes>) -> Later<'_, Result<(), String>> {
        Box::pin(in_words(gossip::delete(&self.link, keys)))
    }

    fn alarm(&self, trouble: Trouble) {
        let (link, report) = (self.link.clone(), DriverRequest::Report(alarm(trouble)));
        // This fails only if the node has ended, and then nobody listens.
        self.runtime.spawn(async move { link.send_request(report).await });
    }

    fn wall_us(&self) -> u64 {
        self.streams.host.wall_ms().saturating_mul(1000)
    }

    fn random(&self) -> io::Result<[u8; 16]> {
        self.streams.host.random()
    }
}

fn is_older(member: &Member) -> bool {
    member.protocol < STREAMS_SINCE
}

async fn in_words<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, String> {
    work.await.map_err(|e| e.to_string())
}

fn alarm(trouble: Trouble) -> Alarm {
    match trouble {
        Trouble::NoQuorum { silent } => Alarm::ConsensusNoQuorum { silent },
        Trouble::VoterSilent { name } => Alarm::ConsensusVoterSilent { name },
        Trouble::VoterReplaced { old, new } => Alarm::ConsensusVoterReplaced { old, new },
        Trouble::VoterRolledBack { name } => Alarm::ConsensusVoterRolledBack { name },
        Trouble::ForeignLog { log } => Alarm::ConsensusForeignLog { log },
        Trouble::Storage { reason } => Alarm::ConsensusStorage { reason },
        Trouble::NearlyFull { bytes } => Alarm::ConsensusNearlyFull { bytes },
    }
}

const RENEWAL_PAUSE: Duration = Duration::from_millis(100);
