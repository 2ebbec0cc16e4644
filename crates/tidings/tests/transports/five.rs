//! Takes five nodes through a cut and a kill in real time. `crates/quic` uses this file too.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tidings::transport::Transport;
use tidings::{Config, Node, Status};
use tokio::runtime::{self, Runtime};
use tokio::sync::watch;

pub(crate) const LIMIT: Duration = Duration::from_secs(90);

/// The address that is cut off from all others, if there is one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cut(pub(crate) watch::Sender<Option<SocketAddr>>);

impl Cut {
    pub(crate) fn separates(&self, a: SocketAddr, b: SocketAddr) -> bool {
        self.0.borrow().is_some_and(|alone| alone == a || alone == b)
    }
}

/// Dropping it ends all tasks and closes all sockets without a farewell, as a kill does.
struct Process {
    runtime: Runtime,
    node: Node,
}

pub(crate) fn survive_a_cut_and_a_kill<T: Transport>(transport: impl AsyncFn(Cut) -> T) {
    let cut = Cut::default();
    let mut all: Vec<Process> = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        let runtime = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.unwrap();
        let node = Node::builder(name)
            .config(Config::local())
            .transport(runtime.block_on(transport(cut.clone())))
            .plaintext()
            .join(all.first().map(|seed| seed.node.addr()));
        let node = runtime.block_on(node.start()).unwrap();
        runtime.block_on(node.joined_within(LIMIT)).unwrap();
        all.push(Process { runtime, node });
    }
    until("all meet", &all, |process| process.healthy() == 5);

    cut.0.send_replace(Some(all[4].node.addr()));
    all[0].write("majority");
    all[4].write("minority");
    until("the cut is noticed", &all[..4], |process| process.sees_failed("e"));
    assert!(!all[0].has("minority") && !all[4].has("majority"));

    cut.0.send_replace(None);
    until("all meet again", &all, |process| process.healthy() == 5);
    until("both sides merge", &all, |process| process.has("majority") && process.has("minority"));

    // Probes over new streams would hide it if the datagrams had not recovered.
    let before = all[4].probes_acked();
    until("datagrams flow again", &all[4..], |process| process.probes_acked() > before);

    drop(all.remove(0));
    all[0].write("later");
    until("the kill is noticed", &all, |process| process.sees_failed("a"));
    until("the others go on", &all, |process| process.has("later") && process.healthy() == 4);
}

impl Process {
    fn healthy(&self) -> usize {
        self.node.members().healthy().count()
    }

    fn sees_failed(&self, name: &str) -> bool {
        self.node.members().get(name).is_some_and(|member| member.status == Status::Failed)
    }

    fn probes_acked(&self) -> u64 {
        self.runtime.block_on(self.node.stats()).unwrap().probes_acked
    }

    fn write(&self, key: &str) {
        self.runtime.block_on(self.node.keyspace("test").set(key, "value").into_future()).unwrap();
    }

    fn has(&self, key: &str) -> bool {
        self.runtime.block_on(self.node.keyspace("test").get(key)).unwrap().is_some()
    }
}

fn until(what: &str, processes: &[Process], holds: impl Fn(&Process) -> bool) {
    let began = Instant::now();
    while !processes.iter().all(&holds) {
        assert!(began.elapsed() < LIMIT, "not within {LIMIT:?}: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
    println!("{what}: {:?}", began.elapsed());
}
