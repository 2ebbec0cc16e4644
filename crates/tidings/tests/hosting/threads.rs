//! Where a node runs, and when its thread ends.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use tidings::queries::{Query, Reason};
use tidings::receipt::Receipt;
use tidings::testing::Network;
use tidings::transport::{Listening, Sockets, Stream, Transport};
use tidings::{Builder, Error, JoinError, Node};
use tokio::runtime;
use tokio::time::{Instant, sleep};

use super::{block_on, poll_once, until};
use crate::support::LIMIT;

#[test]
fn a_node_answers_while_the_runtime_of_its_program_stands_still() {
    // It has neither timers nor sockets, and runs only within its `block_on`.
    let program = runtime::Builder::new_current_thread().build().unwrap();
    let a = program.block_on(Node::builder("a").own_thread().start()).unwrap();
    program.block_on(a.joined_within(LIMIT)).unwrap();

    let (builder, _) = observed("b");
    let b = block_on(builder.join([a.addr()]).start()).unwrap();
    block_on(b.joined()).unwrap();
    let token = block_on(b.keyspace("kv").set("k", "v")).unwrap();
    block_on(token.receipt(Receipt::Count(2))).unwrap();

    drop(program);
    assert_eq!(block_on(a.keyspace("kv").get("k")), Ok(Some("v".into())));
}

#[test]
fn a_plain_thread_calls_a_node_on_the_runtime_of_the_program() {
    let program = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let program = program.unwrap();
    let node = program.block_on(Node::builder("a").start()).unwrap();

    block_on(node.joined_within(LIMIT)).unwrap();
    let _lease = block_on(node.keyspace("kv").lease("k", "v", LIMIT)).unwrap();
    block_on(node.leave()).unwrap();

    drop(program);
    assert_eq!(block_on(node.leave()), Err(Error::Stopped));
}

#[test]
fn the_thread_ends_at_a_stop_although_handles_remain() {
    let (builder, thread) = observed("a");
    let node = block_on(builder.start()).unwrap();
    let lease = block_on(node.keyspace("kv").lease("k", "v", 100 * LIMIT)).unwrap();
    let mut inbox = node.queries().listen().unwrap();
    let responses = node.queries().ask(Query::new("slow").timeout(10 * LIMIT)).unwrap();
    let _unanswered = block_on(inbox.next()).unwrap();

    block_on(node.stop());
    assert_ends(&thread);

    assert_eq!(block_on(responses.collect()).missing, [("a".into(), Reason::Interrupted)]);
    assert_eq!(block_on(lease.release()), Err(Error::Stopped));
    assert_eq!(block_on(node.leave()), Err(Error::Stopped));
    assert_eq!(block_on(node.joined_within(LIMIT)), Err(JoinError::Stopped));
    assert_eq!(block_on(node.store().get("k")), Err(tidings::store::Error::Stopped));
}

#[test]
fn the_timer_of_a_call_outlasts_the_node() {
    let (builder, thread) = observed("a");
    let node = block_on(builder.start()).unwrap();
    let mut watch = node.strong().watch("k");
    block_on(watch.next()).unwrap_err();

    // After an error, a watch pauses.
    let mut pausing = Box::pin(watch.next());
    let early = poll_once(&mut pausing);
    block_on(node.stop());
    if early.is_pending() {
        block_on(&mut pausing).unwrap_err();
    }

    assert_ends(&thread);
    drop(pausing);
    assert_eq!(block_on(watch.next()), Err(tidings::strong::Error::Stopped));
}

#[test]
fn the_thread_ends_with_a_dropped_start_and_with_the_last_handle() {
    let dir = tempfile::tempdir().unwrap();
    for waits in 0.. {
        let (builder, thread) = observed("a");
        let mut start = Box::pin(builder.data_dir(dir.path()).start());
        let mut waits = 0..waits;
        let node = block_on(std::future::poll_fn(|cx| match start.as_mut().poll(cx) {
            std::task::Poll::Pending if waits.next().is_none() => None.into(),
            progress => progress.map(|node| Some(node.unwrap())),
        }));

        let has_started = node.is_some();
        drop((start, node));
        assert_ends(&thread);
        if has_started {
            break;
        }
    }
}

#[test]
fn the_thread_ends_after_a_failed_start() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let (builder, thread) = observed("a");
    block_on(builder.data_dir(file.path()).start()).unwrap_err();
    assert_ends(&thread);
}

#[test]
fn a_merge_runs_in_the_caller_and_a_dropped_lease_is_released() {
    let threads = Arc::new(Mutex::new(Vec::new()));
    let noted = threads.clone();
    let greater = move |a: &[u8], b: &[u8]| {
        noted.lock().unwrap().push(thread::current().id());
        a.max(b).to_vec()
    };
    let node = block_on(Node::builder("a").merge("max", greater, &["1", "2"]).start()).unwrap();

    threads.lock().unwrap().clear();
    block_on(node.keyspace("max").set("k", "2")).unwrap();
    block_on(node.keyspace("max").set("k", "1")).unwrap();
    assert_eq!(*threads.lock().unwrap(), [thread::current().id()]);

    drop(block_on(node.keyspace("kv").lease("k", "v", 100 * LIMIT)).unwrap());
    until(|| block_on(node.keyspace("kv").get("k")) == Ok(None));
}

#[test]
fn a_test_network_keeps_its_time_and_its_run() {
    let run = |place: fn(Builder) -> Builder| {
        let test = runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        test.unwrap().block_on(async {
            let network = Network::seeded(1);
            let began = Instant::now();
            let a = place(network.node("a")).start().await.unwrap();
            let b = place(network.node("b")).start().await.unwrap();
            sleep(Duration::from_secs(60)).await;
            b.leave().await.unwrap();
            (began.elapsed(), a.members(), a.stats().await.unwrap())
        })
    };
    assert_eq!(run(Builder::own_thread), run(|builder| builder));

    let refused = block_on(Network::seeded(1).node("a").start()).unwrap_err();
    assert!(refused.to_string().contains("#[tokio::test]"), "{refused}");
}

/// The channel closes when the thread of the node has ended.
fn observed(name: &str) -> (Builder, Receiver<()>) {
    let (witness, thread) = mpsc::channel();
    let sockets = Sockets::new(SocketAddr::from(([127, 0, 0, 1], 0)));
    let transport = Observer { sockets, witness: Mutex::new(Some(witness)) };
    (Node::builder(name).transport(transport).plaintext(), thread)
}

#[track_caller]
fn assert_ends(thread: &Receiver<()>) {
    assert_eq!(thread.recv_timeout(LIMIT), Err(RecvTimeoutError::Disconnected));
}

struct Observer {
    sockets: Sockets,
    witness: Mutex<Option<Sender<()>>>,
}

impl Transport for Observer {
    async fn listen(&self) -> io::Result<Listening> {
        let witness = self.witness.lock().unwrap().take();
        tokio::spawn(async { WITNESS.set(witness) }).await?;
        self.sockets.listen().await
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        assert_eq!(thread::current().name(), Some("tidings-node"));
        self.sockets.connect(to).await
    }
}

thread_local! {
    static WITNESS: Cell<Option<Sender<()>>> = const { Cell::new(None) };
}
