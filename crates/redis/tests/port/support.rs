//! Runs nodes with a Redis port on a network in memory, and connects clients to them.

#[path = "../../../http/tests/routes/support/world.rs"]
mod world;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{self, BufReader, Read, Write};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tempfile::NamedTempFile;
use tidings::Node;
use tidings::store::Change;
use tidings::testing::Network;
use tidings::watch::{Event, What};
use tidings_redis::{Arrival, Gate, Logins, Service, Setup};
use tidings_server::audit::Audit;
use tidings_server::key_locks::Coordinator;
use tidings_server::tls::Stream;
use tidings_server::traffic::ClientTraffic;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

pub(crate) use self::world::{Instant, eventually, private_file, sleep};
use self::world::{World, block_on, load, within_patience};

pub(crate) type Client = crate::client::Client<Connection>;

/// A node and its port. It joins the agents that the test has started before.
pub(crate) struct Agent {
    pub(crate) node: Node,
    pub(crate) traffic: ClientTraffic,
    service: Service,
    connections: Cell<i64>,
    world: Rc<World>,
}

/// The client's end of a stream in memory. Time passes while it waits.
pub(crate) struct Connection(DuplexStream);

/// One agent that votes and keeps all keys, with more flags.
pub(crate) fn lone_store(flags: &[&str]) -> Agent {
    let agent = Agent::start("a", &[&MEMBER, flags].concat());
    found_store(&[&agent]);
    agent
}

/// Three members of a store, and an agent that only passes requests on.
pub(crate) fn cluster() -> [Agent; 4] {
    cluster_with(&[])
}

/// The flags are for the last agent.
pub(crate) fn cluster_with(flags: &[&str]) -> [Agent; 4] {
    let [a, b, c] = ["a", "b", "c"].map(|name| Agent::start(name, &MEMBER));
    let outsider = Agent::start("outsider", flags);
    found_store(&[&a, &b, &c]);

    let mut client = outsider.connect();
    client.wait_for("QUORUM W 3", "+OK");
    client.wait_for("DEL ready", ":0");
    [a, b, c, outsider]
}

/// The time jumps, as it does for a process that is stopped.
pub(crate) fn pause(time: Duration) {
    block_on(tokio::time::advance(time));
}

pub(crate) fn path(file: &NamedTempFile) -> &str {
    file.path().to_str().unwrap()
}

impl Agent {
    /// Takes the flags of `tidings agent`.
    pub(crate) fn start(name: &str, flags: &[&str]) -> Agent {
        let world = World::join();
        let loaded = load(name, flags);
        let traffic = ClientTraffic::default();
        let setup = Setup {
            gate: Gate::new(Logins::load(&loaded, &loaded.settings).unwrap()),
            audit: Audit::default(),
            traffic: traffic.redis.clone(),
            mode: loaded.settings.redis_mode,
            files_max: usize::MAX,
        };

        let node = wait(loaded.configure(world.network.node(name)).start()).unwrap();
        let service = wait(Service::start(node.clone(), setup)).unwrap();

        // In the agent, the HTTP port does this.
        let (mut questions, coordinator) =
            (node.questions().unwrap(), Arc::<Coordinator>::default());
        world.runtime.spawn(async move {
            while let Some(question) = questions.recv().await {
                coordinator.answer(question);
            }
        });
        Agent { node, traffic, service, connections: Cell::new(0), world }
    }

    pub(crate) fn network(&self) -> &Network {
        &self.world.network
    }

    /// The names of the alarms that it raises from now on.
    pub(crate) fn alarms(&self) -> impl Fn() -> BTreeSet<&'static str> + use<> {
        let names = Arc::new(Mutex::new(BTreeSet::new()));
        let noted = Arc::clone(&names);
        let mut watch = self.node.watch();
        self.world.runtime.spawn(async move {
            while let Some(change) = watch.next().await {
                if let What::Event(Event::Alarm(alarm)) = change.what {
                    noted.lock().unwrap().insert(alarm.name());
                }
            }
        });
        move || names.lock().unwrap().clone()
    }

    pub(crate) fn commit(&self, change: Change) {
        let plan = wait(self.node.ring().plan(change)).unwrap();
        wait(self.node.ring().commit(&plan)).unwrap();
    }

    pub(crate) fn connect(&self) -> Client {
        self.connections.update(|count| count + 1);
        let arrival = Arrival {
            id: self.connections.get(),
            local: SocketAddr::from(([127, 0, 0, 1], 6379)),
            from: SocketAddr::from(([127, 0, 0, 1], 50_000)),
        };

        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let serving = self.service.clone().serve(Stream::plain(far), arrival, Arc::default());
        self.world.runtime.spawn(serving);
        crate::client::Client(BufReader::new(Connection(near)))
    }
}

impl Client {
    pub(crate) fn close_sending_side(&mut self) {
        wait(self.0.get_mut().0.shutdown()).unwrap();
    }
}

impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        wait(self.0.read(buffer))
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        wait(self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        wait(self.0.flush())
    }
}

/// Founds the log and the ring, and waits until each member has that ring.
fn found_store(members: &[&Agent]) {
    let first = &members[0].node;
    let names = Vec::from_iter(members.iter().map(|member| member.node.name()));
    eventually("a log", || wait(first.strong().init(names.clone())).ok());

    let plan = eventually("all members offer their stores", || {
        let plan = wait(first.ring().plan(Change::new())).ok()?;
        (plan.members.len() == members.len()).then_some(plan)
    });
    wait(first.ring().commit(&plan)).unwrap();

    for member in members {
        let is_ready = || member.node.store().report().is_some_and(|report| report.epoch > 0);
        eventually("the member has the ring", || is_ready().then_some(()));
    }
}

fn wait<T>(work: impl Future<Output = T>) -> T {
    block_on(within_patience(work))
}

/// The node keeps its data directory in memory.
const MEMBER: [&str; 4] = ["--voter", "--store", "--data-dir", "data"];
/// As in a socket, large requests and replies have to wait for their reader.
const BUFFER_BYTES: usize = 64 << 10;
