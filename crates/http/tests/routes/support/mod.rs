//! Helpers that run agents on a network in memory, in virtual time, and send requests to their
//! routers. The names are those of `crates/agent/tests/agent/support.rs`.

mod acl;
pub(crate) mod shared;
mod world;

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::http::Request;
use axum::response::Response;
use http_body_util::BodyExt;
use serde_json::Value;
use tidings::testing::Network;
use tidings_http::{App, Guard, Pipeline};
use tidings_server::agent::{AgentInfo, AgentState, Setup};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

pub(crate) use self::acl::MANAGEMENT;
pub(crate) use self::shared::{Answer, Dice};
pub(crate) use self::world::{Instant, PATIENCE, block_on, eventually, load, private_file, sleep};
use self::world::{World, within_patience};

/// A node with its router, killed when dropped. It has no main loop, so it refuses a reload.
pub(crate) struct Agent {
    pub(crate) gossip: String,
    name: String,
    /// `None` after a kill.
    router: Option<Arc<Pipeline>>,
    app: std::sync::Weak<App>,
    /// What requests present unless they name a token.
    token: &'static str,
    world: Rc<World>,
}

impl Agent {
    /// Takes the flags of `tidings agent`. The node keeps its part of a data directory in memory.
    pub(crate) fn start(name: &str, flags: &[&str]) -> Agent {
        Agent::start_on(name, flags, |network| network.node(name))
    }

    /// The same on a node that the test has prepared.
    pub(crate) fn start_on(
        name: &str,
        flags: &[&str],
        node: impl FnOnce(&Network) -> tidings::Builder,
    ) -> Agent {
        let world = World::join();
        let mut loaded = load(name, flags);
        // Without any seed, a node of this network would join all the others.
        if loaded.settings.join.is_empty() && Rc::strong_count(&world) > 1 {
            loaded.settings.join.push(format!("{name}:7946"));
        }
        let (gossip, app, router) = world.runtime.block_on(within_patience(async {
            let guard = Guard::new(&loaded, &loaded.settings).unwrap();
            let setup = Setup::read(&loaded).unwrap().with_checks_on(Handle::current());
            let node = loaded.configure(node(&world.network)).start().await.unwrap();
            let gossip = node.addr().to_string();
            let about = AgentInfo::new(&loaded.settings, loaded.settings.http, None);
            let (reloads, _) = tokio::sync::mpsc::channel(1);
            let agent = AgentState::start(node, setup, about, guard.file()).await.unwrap();
            let app = App::new(agent, guard, reloads);
            tidings_http::start_tasks(Arc::clone(&app)).await.unwrap();
            (gossip, Arc::downgrade(&app), tidings_http::router(app))
        }));
        Agent {
            gossip,
            name: name.to_owned(),
            router: Some(Arc::new(router)),
            app,
            token: "",
            world,
        }
    }

    /// `gossip` has the lines of that table in a settings file.
    pub(crate) fn start_with(name: &str, gossip: &str, flags: &[&str]) -> Agent {
        let file = private_file(&format!("[gossip]\n{gossip}\n"));
        Agent::start(name, &[&["--config", file.path().to_str().unwrap()], flags].concat())
    }

    /// Waits until the agent has synced with its cluster and accepts writes.
    pub(crate) fn wait_until_ready(&self) {
        eventually("the agent is ready", || (self.get("/readyz").status == 200).then_some(()));
    }

    pub(crate) fn kill(&mut self) {
        // A later agent may have the same name, and must survive the drop of this one.
        if self.router.take().is_some() {
            self.world.network.crash(&self.name);
        }
    }

    /// Stops the node for good, as SIGSTOP does: it refuses nothing, and answers nothing.
    pub(crate) fn pause(&self) {
        self.world.network.pause(&self.name);
    }

    pub(crate) fn app(&self) -> Arc<App> {
        self.app.upgrade().expect("the agent runs")
    }

    pub(crate) fn router(&self) -> Arc<Pipeline> {
        Arc::clone(self.router.as_ref().expect("the agent runs"))
    }

    pub(crate) fn network(&self) -> &Network {
        &self.world.network
    }

    pub(crate) fn request(&self, method: &str, path: &str, body: &[u8]) -> Answer {
        self.begin(method, path, body).answer()
    }

    /// `headers` are whole lines without the end of the last.
    pub(crate) fn request_with(
        &self,
        method: &str,
        path: &str,
        headers: &str,
        body: &[u8],
    ) -> Answer {
        self.begin_with(method, path, headers, body).answer()
    }

    /// Sends a request, which runs while the test goes on.
    pub(crate) fn begin(&self, method: &str, path: &str, body: &[u8]) -> Pending {
        self.begin_as(self.token, method, path, body)
    }

    pub(crate) fn watch(&self, query: &str) -> Watch {
        self.watch_as(self.token, query)
    }

    pub(crate) fn watch_as(&self, secret: &str, query: &str) -> Watch {
        self.watch_with(&acl::headers(secret), query)
    }

    pub(crate) fn watch_with(&self, headers: &str, query: &str) -> Watch {
        let response = self.send("GET", &format!("/v1/tidings/watch{query}"), headers, b"");
        let response = self.world.runtime.block_on(within_patience(response));
        assert_eq!(response.status(), 200);
        Watch { body: response.into_body(), unread: Vec::new(), world: Rc::clone(&self.world) }
    }

    fn begin_with(&self, method: &str, path: &str, headers: &str, body: &[u8]) -> Pending {
        let response = self.send(method, path, headers, body);
        let task = self.world.runtime.spawn(async { read_answer(response.await).await });
        Pending { task, request: format!("{method} {path}"), world: Rc::clone(&self.world) }
    }

    fn send(
        &self,
        method: &str,
        path: &str,
        headers: &str,
        body: &[u8],
    ) -> impl Future<Output = Response> + use<> {
        let mut request = Request::builder().method(method).uri(path);
        for line in headers.lines() {
            let (name, value) = line.split_once(": ").expect("a header");
            request = request.header(name, value);
        }
        let request = request.header("content-length", body.len());
        let request = request.body(Body::from(body.to_vec())).unwrap();
        let router = self.router();
        async move { router.answer(request, SocketAddr::from(([127, 0, 0, 1], 50_000))).await }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A request whose answer the test has not read yet.
pub(crate) struct Pending {
    task: JoinHandle<Answer>,
    request: String,
    world: Rc<World>,
}

impl Pending {
    /// Lets the request run for a while, and fails if it is answered.
    #[track_caller]
    pub(crate) fn assert_waits(&self) {
        sleep(Duration::from_millis(100));
        assert!(!self.task.is_finished(), "{} does not wait", self.request);
    }

    pub(crate) fn is_answered(&self) -> bool {
        self.task.is_finished()
    }

    pub(crate) fn answer(self) -> Answer {
        let answer = async { tokio::time::timeout(PATIENCE, self.task).await };
        let answer = self.world.runtime.block_on(answer);
        answer.unwrap_or_else(|_| panic!("not within {PATIENCE:?}: {}", self.request)).unwrap()
    }
}

/// A stream of events.
pub(crate) struct Watch {
    body: Body,
    unread: Vec<u8>,
    world: Rc<World>,
}

impl Watch {
    /// The next `data:` line, as it came.
    pub(crate) fn line(&mut self) -> String {
        self.world.runtime.block_on(within_patience(async {
            loop {
                while let Some(end) = self.unread.iter().position(|&byte| byte == b'\n') {
                    let line = String::from_utf8(self.unread.drain(..=end).collect()).unwrap();
                    if let Some(data) = line.strip_prefix("data:") {
                        return data.trim().to_owned();
                    }
                }
                let frame = self.body.frame().await.expect("the stream goes on").unwrap();
                self.unread.extend(frame.into_data().unwrap());
            }
        }))
    }

    /// What arrives within a second, and whether the stream then goes on.
    pub(crate) fn rest(&mut self) -> (String, bool) {
        let read = async {
            while let Some(Ok(frame)) = self.body.frame().await {
                self.unread.extend(frame.into_data().unwrap());
            }
        };
        let limited = async { tokio::time::timeout(Duration::from_secs(1), read).await };
        let goes_on = self.world.runtime.block_on(limited).is_err();
        (String::from_utf8_lossy(&std::mem::take(&mut self.unread)).into_owned(), goes_on)
    }

    pub(crate) fn event(&mut self) -> Value {
        serde_json::from_str(&self.line()).expect("one object per line")
    }
}

async fn read_answer(response: Response) -> Answer {
    let (mut head, body) = response.into_parts();
    // On a connection, hyper adds this header.
    if let Some(length) = body.size_hint().exact() {
        head.headers.entry("content-length").or_insert(length.into());
    }
    let headers = head.headers.iter();
    let headers = headers.map(|(name, value)| (name.to_string(), value.to_str().unwrap().into()));
    let body = to_bytes(body, usize::MAX).await.expect("a whole answer").to_vec();
    let answer = Answer { status: head.status.as_u16(), headers: headers.collect(), body };
    if let Some(promised) = answer.header("content-length") {
        assert_eq!(promised, answer.body.len().to_string(), "the length of the answer");
    }
    answer
}
