//! Several sites on one network. Their gateways run a small program in place of the agent.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings::sites::{Call, Gateway, Inquiry, Origin, SiteError, Visibility};
use tidings::testing::Network;
use tidings::{Builder, Node, Service};
use tokio::time::{Instant, sleep};

pub(crate) struct World {
    pub(crate) network: Network,
    /// The cluster and the bytes of each call that a gateway has run.
    pub(crate) calls: Arc<Mutex<Vec<(String, Vec<u8>)>>>,
    nodes: RefCell<BTreeMap<String, (Builder, Node)>>,
}

pub(crate) fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

impl World {
    pub(crate) fn new(seed: u64) -> World {
        World { network: Network::seeded(seed), calls: Arc::default(), nodes: RefCell::default() }
    }

    /// The sites `east` and `west`. Each has the gateways 1 and 2 and the members 3 and 4, such as
    /// `e1` and `w4`. `w3` offers `web` on port 1.
    pub(crate) async fn of_two(seed: u64, east: impl Fn(Gateway) -> Gateway) -> World {
        let world = World::new(seed);
        world.add_site("w", "west", |gateway| gateway).await;
        world.add_site("e", "east", |it| east(it.join(["w1.west:7947", "w2.west:7947"]))).await;
        world.offer("w3", 1).await;
        sleep(seconds(15)).await;
        world
    }

    pub(crate) async fn add_site(
        &self,
        cluster: &str,
        site: &str,
        set: impl Fn(Gateway) -> Gateway,
    ) {
        for number in 1..=4 {
            let gateway = (number <= 2).then(|| set(Gateway::new("127.0.0.1:7947").hosted()));
            self.add(cluster, number, site, gateway).await;
        }
    }

    pub(crate) async fn add(&self, cluster: &str, number: u32, site: &str, it: Option<Gateway>) {
        let (name, seeds) =
            (format!("{cluster}{number}"), [1, number].map(|n| format!("{cluster}{n}:7946")));
        let builder = self.network.node(&name).cluster(cluster).site(site).data_dir("data");
        let builder = it.into_iter().fold(builder.join(seeds), Builder::gateway);
        self.start(name, builder).await.joined().await.unwrap();
    }

    pub(crate) async fn restart(&self, name: &str) {
        self.network.crash(name);
        let builder = self.nodes.borrow()[name].0.clone();
        drop(self.start(name.to_owned(), builder).await);
    }

    /// The next restart applies this change.
    pub(crate) fn reconfigure(&self, name: &str, change: impl FnOnce(Builder) -> Builder) {
        let mut nodes = self.nodes.borrow_mut();
        let (builder, _) = nodes.get_mut(name).unwrap();
        *builder = change(builder.clone());
    }

    pub(crate) fn node(&self, name: &str) -> Node {
        self.nodes.borrow()[name].1.clone()
    }

    pub(crate) async fn offer(&self, name: &str, port: u16) {
        let service = Service::new("web", port).id(port.to_string());
        self.node(name).services().register(service).await.unwrap();
    }

    /// The ports of `web` in `west`, as this node sees them.
    pub(crate) async fn ports(&self, name: &str) -> Result<Vec<u16>, SiteError> {
        let instances = self.node(name).discover("web").in_site("west").instances().await?;
        Ok(ports(&instances))
    }

    /// The bytes of all streams that the gateways of `west` have sent and received in the pool.
    pub(crate) async fn bytes_between(&self) -> u64 {
        let mut bytes = 0;
        for name in ["w1", "w2"] {
            let stats = self.node(name).pool().unwrap().stats().await.unwrap();
            bytes += stats.stream_bytes_sent + stats.stream_bytes_received;
        }
        bytes
    }

    /// Cuts or crashes nothing within a site.
    pub(crate) fn cut_west(&self) {
        self.network.partition(["w1.west", "w2.west"]);
    }

    async fn start(&self, name: String, builder: Builder) -> Node {
        let node = builder.clone().keep_restored_health().start().await.unwrap();
        node.sites().export(Some(Visibility::everything()));
        if let Some(mut inquiries) = node.sites().inquiries() {
            let (calls, node, cluster) = (self.calls.clone(), node.clone(), name[..1].to_owned());
            tokio::spawn(async move {
                while let Some(inquiry) = inquiries.recv().await {
                    tokio::spawn(answer(inquiry, node.clone(), cluster.clone(), calls.clone()));
                }
            });
        }
        self.nodes.borrow_mut().insert(name, (builder, node.clone()));
        node
    }
}

/// A call takes 200 ms and is answered with itself, or with the values of a kept prefix.
async fn answer(
    inquiry: Inquiry,
    node: Node,
    cluster: String,
    calls: Arc<Mutex<Vec<(String, Vec<u8>)>>>,
) {
    match inquiry {
        Inquiry::Call { origin: Origin::Kept(copy), answer, .. } => {
            let content = copy.now().content.unwrap();
            drop(answer.send(content.below(b"").flat_map(|(_, value)| value.to_vec()).collect()));
        }
        Inquiry::Call { bytes, answer, .. } => {
            calls.lock().unwrap().push((cluster, bytes.clone()));
            sleep(Duration::from_millis(200)).await;
            drop(answer.send(bytes));
        }
        Inquiry::Keys { prefix, versions } => {
            let mut changes = node.indexes();
            while let Ok(entries) = node.keyspace("kv").list(&prefix).await {
                let pairs = entries.into_iter().filter_map(|it| Some((it.key, it.value?)));
                if versions.send(Ok(pairs.collect())).await.is_err()
                    || changes.changed().await.is_err()
                {
                    return;
                }
            }
        }
    }
}

pub(crate) fn ports(instances: &[Arc<tidings::services::Instance>]) -> Vec<u16> {
    let mut ports = Vec::from_iter(instances.iter().map(|it| it.service.port));
    ports.sort_unstable();
    ports
}

pub(crate) fn call(is_write: bool, bytes: impl Into<Vec<u8>>) -> Call {
    Call { site: "west".to_owned(), is_write, kept_key: None, bytes: bytes.into() }
}

/// Fails unless `is_met` within this virtual time.
pub(crate) async fn within(limit: u64, what: &str, is_met: impl AsyncFn() -> bool) {
    let began = Instant::now();
    while !is_met().await {
        assert!(began.elapsed() < seconds(limit), "not within {limit} s: {what}");
        sleep(Duration::from_millis(100)).await;
    }
}
