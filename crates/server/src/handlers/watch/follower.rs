//! Follows one route with blocking queries, and says when a script would get another input.

use std::time::Duration;

use serde_json::Value;
use tidings::Node;
use tidings_proto::Time;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::failing::Failing;
use super::{Answer, Read, shape};
use crate::config::watch::{Kind, Watch};
use crate::handlers::job::Job;

pub(super) struct Follower {
    node: Node,
    routes: mpsc::Sender<Read>,
    watch: Watch,
    since: Time,
    index: u64,
    last_input: Option<blake3::Hash>,
    /// The ID of the last event that the script has got.
    last_event: Value,
    failing: Option<Failing>,
}

impl Follower {
    pub(super) fn new(
        node: Node,
        routes: mpsc::Sender<Read>,
        watch: Watch,
        since: Time,
    ) -> Follower {
        let (last_input, last_event) = (None, Value::Null);
        Follower { node, routes, watch, since, index: 0, last_input, last_event, failing: None }
    }

    /// Lets the next call give the present state, even if the script has had it.
    pub(super) fn repeat(&mut self) {
        (self.index, self.last_input) = (0, None);
    }

    /// The first call gives the present state. `None` if the node leaves or has stopped.
    pub(super) async fn next(&mut self) -> Option<Job> {
        let mut failures = 0;
        loop {
            sleep((PAUSE + Duration::from_secs(failures)).min(RETRY_MAX)).await;
            // A script must not take the little that a new agent knows for the state of the cluster.
            let read = match self.node.joined().await {
                Ok(()) => self.read().await,
                Err(error) => Err(error.to_string()),
            };
            // The agent stops after its leave, which would kill a run at a random point.
            if self.node.query(|view, _| view.is_leaving() || view.left()).await.ok()? {
                return None;
            }
            let watch = self.watch.shown().to_owned();
            if read.is_ok() {
                self.failing = None;
            }
            match read {
                Ok(Some(input)) => return Some(Job::Watch { watch, index: self.index, input }),
                Ok(None) => failures = 0,
                Err(reason) => {
                    failures += 1;
                    if failures > FAILURES_TOLERATED {
                        self.failing = Some(Failing::report(&self.node, &watch, reason).await);
                    }
                }
            }
        }
    }

    /// `None` if nothing has changed for the script.
    async fn read(&mut self) -> Result<Option<String>, String> {
        let (answer, answered) = oneshot::channel();
        let target = format!("{}&index={}", self.watch.target, self.index);
        let read = Read { target, events_since: self.since, answer };
        self.routes.send(read).await.map_err(|_| STOPPED)?;
        let Answer { index, json } = answered.await.map_err(|_| STOPPED)??;
        let mut found: Value = serde_json::from_slice(&json).map_err(|error| error.to_string())?;
        if std::mem::replace(&mut self.index, index) == index {
            return Ok(None);
        }
        if let (Kind::Event, Value::Array(events)) = (self.watch.kind, &mut found) {
            let known = events.iter().position(|event| event["ID"] == self.last_event);
            events.drain(..known.map_or(0, |at| at + 1));
            match events.last() {
                Some(last) => self.last_event = last["ID"].clone(),
                None if self.last_input.is_some() => return Ok(None),
                None => {}
            }
        }
        let input = shape::input(self.watch.kind, &found);
        let hash = blake3::hash(input.as_bytes());
        Ok((self.last_input.replace(hash) != Some(hash)).then_some(input))
    }
}

const STOPPED: &str = "the HTTP interface has stopped";
/// Limits the work for data that changes all the time.
const PAUSE: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// An election can fail a few reads of strong keys in a row. More raise an alarm.
const FAILURES_TOLERATED: u64 = 2;
