//! An authority, a keyring and nodes with certificates, on a network in memory.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use tempfile::TempDir;
use tidings::signatures::{Authority, Signatures, Signing, Terms};
use tidings::testing::Network;
use tidings::watch::{Alarm, What};
use tidings::{Builder, Event, Node};
use tokio::time::{Instant, sleep};

/// The virtual time for which a test waits for a condition.
pub(crate) const LIMIT: Duration = Duration::from_secs(120);

pub(crate) struct Fixture {
    pub(crate) network: Network,
    pub(crate) authority: Authority,
    dir: TempDir,
    began: Instant,
}

/// The alarms that a node has raised since [`Alarms::of`].
pub(crate) struct Alarms(Arc<Mutex<Vec<Alarm>>>);

impl Fixture {
    pub(crate) fn new(seed: u64) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        tidings::keyring::add_key(&path("keyring"), "").unwrap();
        let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
        Fixture { network: Network::seeded(seed), authority, dir, began: Instant::now() }
    }

    /// A file of this fixture, such as `keyring` or `authorities`.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The wall clock of the network, which shows the year 2030 when its first node starts.
    pub(crate) fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_893_456_000) + self.began.elapsed()
    }

    /// Gives a name a new certificate. `more` adds to its terms.
    pub(crate) fn issue(&self, name: &str, more: impl FnOnce(Terms) -> Terms) {
        let terms = more(Terms::new(name).issued_at(self.now()));
        self.authority.issue(&terms, &self.certificate(name)).unwrap();
    }

    /// Writes a revocation to the file. It takes effect when a member reloads.
    pub(crate) fn revoke(&self, name: &str) {
        self.authority.revoke_until(name, self.now()).unwrap();
    }

    pub(crate) fn certificate(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.certificate"))
    }

    /// A name that has no certificate yet gets one for all services, without a role.
    pub(crate) fn signing(&self, name: &str, mode: Signatures) -> Signing {
        if !self.certificate(name).exists() {
            self.issue(name, |terms| terms.service("*"));
        }
        Signing::new(mode, self.certificate(name), self.path("authorities"))
    }

    pub(crate) fn node(&self, name: &str, mode: Signatures) -> Builder {
        self.network.node(name).keyring(self.path("keyring")).signatures(self.signing(name, mode))
    }

    /// Starts these nodes, and waits until they know each other.
    pub(crate) async fn cluster<const N: usize>(
        &self,
        names: [&str; N],
        mode: Signatures,
    ) -> [Node; N] {
        let mut nodes = Vec::new();
        for name in names {
            nodes.push(joined(self.node(name, mode)).await);
        }
        meet(&nodes).await;
        nodes.try_into().unwrap()
    }

    /// Lets a node read its files again, and change to this mode.
    pub(crate) async fn reload(&self, node: &Node, mode: Signatures) {
        node.reload_signatures(&self.signing(node.name(), mode), false).await.unwrap();
    }
}

impl Alarms {
    pub(crate) fn of(node: &Node) -> Alarms {
        let (mut watch, alarms) = (node.watch(), Arc::<Mutex<Vec<Alarm>>>::default());
        let raised = alarms.clone();
        tokio::spawn(async move {
            while let Some(change) = watch.next().await {
                if let What::Event(Event::Alarm(alarm)) = change.what {
                    raised.lock().unwrap().push(alarm);
                }
            }
        });
        Alarms(alarms)
    }

    pub(crate) fn all(&self) -> Vec<Alarm> {
        self.0.lock().unwrap().clone()
    }

    /// The texts of those of one kind, such as `uncertified`.
    pub(crate) fn named(&self, kind: &str) -> Vec<String> {
        self.all().iter().filter(|it| it.name() == kind).map(ToString::to_string).collect()
    }
}

pub(crate) async fn joined(builder: Builder) -> Node {
    let node = builder.start().await.unwrap();
    node.joined_within(LIMIT).await.unwrap();
    node
}

/// Waits until each of these nodes sees all of them, and no others, as healthy.
pub(crate) async fn meet<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    let nodes: Vec<&Node> = nodes.into_iter().collect();
    let sees_all = |node: &&Node| {
        let members = node.members();
        members.healthy().count() == nodes.len()
            && nodes.iter().all(|other| members.healthy().any(|it| it.id == other.id()))
    };
    until("the nodes see each other", async || nodes.iter().all(sees_all)).await;
}

pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + LIMIT;
    while !holds().await {
        assert!(Instant::now() < end, "not within {LIMIT:?}: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}
