//! Keeps a copy of each Node's version and condition: one list in pages, and then a watch.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch::Sender;
use tokio::time::{Instant, sleep, sleep_until};

use super::backoff::Backoff;
use super::complaint::Complaint;
use super::decision::{Condition, Node, Nodes, TYPE};
use super::server::{ANSWER_BYTES_MAX, Problem, Server, within};
use crate::client::segment;

const PAGE_NODES: usize = 250;
const PAGE_WAIT: Duration = Duration::from_secs(30);
/// The server ends each watch after this time, so a connection that lasts longer is dead.
const WATCH_LIFE: Duration = Duration::from_secs(45);
const WATCH_WAIT: Duration = Duration::from_secs(10);
/// Watches begin at least this far apart, even if a proxy ends each at once.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// After a restore of etcd, a watch can wait for a version that never comes. A list repairs that.
const LIST_INTERVAL: Duration = Duration::from_secs(3600);

/// Publishes the Nodes, once all are known. Only a change of the names or of our condition wakes
/// the receiver. A copy that is out of date does no harm, because each write names its version.
pub(super) async fn follow(server: &Server, selector: &str, publish: &Sender<Option<Nodes>>) {
    let mut follower = Follower {
        server,
        path: format!("/api/v1/nodes?labelSelector={}", segment(selector)),
        publish,
        version: None,
        listed: Instant::now(),
        has_watched: false,
        complaint: Complaint::default(),
    };
    let mut backoff = Backoff::default();
    loop {
        let began = Instant::now();
        let result = follower.list_and_watch().await;
        // A proxy may break each watch after a while, which is no reason for longer pauses.
        let can_resume = follower.has_watched && follower.version.is_some();
        if result.is_ok() || can_resume && began.elapsed() > WATCH_WAIT {
            backoff = Backoff::default();
        }
        if let Err(problem) = result {
            // Versions expire in normal operation.
            if problem.status != Some(StatusCode::GONE) {
                follower.complaint.raise(format!("cannot read the Nodes: {}", problem.text));
            }
            sleep(backoff.fail(problem.retry_after)).await;
        }
        sleep_until(began + WATCH_INTERVAL).await;
    }
}

struct Follower<'a> {
    server: &'a Server,
    path: String,
    publish: &'a Sender<Option<Nodes>>,
    /// Where the next watch begins. `None` asks for a list.
    version: Option<String>,
    listed: Instant,
    /// Whether the last attempt got as far as an open watch.
    has_watched: bool,
    complaint: Complaint,
}

impl Follower<'_> {
    async fn list_and_watch(&mut self) -> Result<(), Problem> {
        self.has_watched = false;
        let version = match &self.version {
            Some(version) if self.listed.elapsed() < LIST_INTERVAL => version.clone(),
            _ => self.list().await?,
        };
        self.version = Some(version.clone());
        let result = within(WATCH_LIFE + WATCH_WAIT, self.watch(&version)).await;
        if result.as_ref().is_err_and(|problem| problem.status == Some(StatusCode::GONE)) {
            self.version = None;
        }
        result
    }

    /// Returns the version of the list.
    async fn list(&mut self) -> Result<String, Problem> {
        let (mut nodes, mut rest) = (Nodes::new(), String::new());
        loop {
            let path = format!("{}&limit={PAGE_NODES}&continue={}", self.path, segment(&rest));
            let page = self.server.call(Method::GET, &path, Bytes::new(), PAGE_WAIT).await?;
            let page: Page = parse(&page)?;
            nodes.extend(page.items.into_iter().flatten().map(Object::into_node));
            rest = page.metadata.r#continue;
            if rest.is_empty() {
                tracing::info!(nodes = nodes.len(), "listed the Nodes");
                self.publish.send_replace(Some(nodes));
                self.listed = Instant::now();
                return Ok(page.metadata.resource_version);
            }
        }
    }

    async fn watch(&mut self, version: &str) -> Result<(), Problem> {
        let (version, seconds) = (segment(version), WATCH_LIFE.as_secs());
        let path = format!(
            "{}&watch=true&allowWatchBookmarks=true&resourceVersion={version}\
             &timeoutSeconds={seconds}",
            self.path
        );
        let mut answer =
            within(WATCH_WAIT, self.server.open(Method::GET, &path, Bytes::new())).await?;
        self.complaint.end("can read the Nodes again");
        self.has_watched = true;
        let mut line = Vec::new();
        while let Some(frame) = answer.body.frame().await {
            let data = frame.map_err(Problem::new)?.into_data().unwrap_or_default();
            for part in data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                if part.ends_with(b"\n") || line.len() > ANSWER_BYTES_MAX {
                    // Another watch from the same version would meet the same event.
                    self.version = None;
                    self.version = Some(self.apply(parse(&line)?)?);
                    line.clear();
                }
            }
        }
        Ok(())
    }

    /// Returns the version after the event.
    fn apply(&self, event: Event) -> Result<String, Problem> {
        let (object, exists) = match event {
            Event::Added(object) | Event::Modified(object) => (object, true),
            Event::Deleted(object) => (object, false),
            Event::Bookmark(object) => return Ok(object.metadata.resource_version),
            Event::Error { code, message } => {
                let status = StatusCode::from_u16(code).ok();
                return Err(Problem { status, ..Problem::new(message) });
            }
        };
        let (name, node) = object.into_node();
        let version = node.version.clone();
        self.publish.send_if_modified(|nodes| {
            let nodes = nodes.get_or_insert_default();
            if !exists {
                return nodes.remove(&name).is_some();
            }
            let condition = node.condition.clone();
            nodes.insert(name, node).is_none_or(|old| old.condition != condition)
        });
        Ok(version)
    }
}

fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(json).map_err(|error| Problem::new(format!("unexpected JSON: {error}")))
}

#[derive(Deserialize)]
struct Page {
    metadata: Metadata,
    items: Option<Vec<Object>>,
}

#[derive(Deserialize)]
#[serde(tag = "type", content = "object", rename_all = "UPPERCASE")]
enum Event {
    Added(Object),
    Modified(Object),
    Deleted(Object),
    Bookmark(Object),
    Error {
        #[serde(default)]
        code: u16,
        #[serde(default)]
        message: String,
    },
}

#[derive(Deserialize)]
struct Object {
    metadata: Metadata,
    status: Option<Status>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    #[serde(default)]
    name: String,
    resource_version: String,
    #[serde(default)]
    r#continue: String,
}

#[derive(Deserialize)]
struct Status {
    conditions: Option<Vec<Typed>>,
}

#[derive(Deserialize)]
struct Typed {
    #[serde(default)]
    r#type: String,
    #[serde(flatten)]
    condition: Condition,
}

impl Object {
    fn into_node(self) -> (String, Node) {
        let conditions = self.status.and_then(|status| status.conditions).unwrap_or_default();
        let condition = conditions.into_iter().find(|it| it.r#type == TYPE).map(|it| it.condition);
        (self.metadata.name, Node { version: self.metadata.resource_version, condition })
    }
}
