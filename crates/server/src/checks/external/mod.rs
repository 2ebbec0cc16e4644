//! Runs the checks of the external nodes for which this agent is a checker, and publishes each change
//! of their results. The outputs stay here.

mod slots;
mod statuses;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use tidings::errors::CommandError;
use tidings::services::{CheckOutcome, DefinedCheck, Health};
use tidings::{Error, Node};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::slots::Slots;
pub use super::attempt::{Attempt, NoResult};
use super::clock::Clock;
use super::room::PROBE_BYTES;
use super::runner::first_wait;
use super::{CheckDefinition, Registrar, Source, cut};
use crate::api::services::CheckResult;
use crate::document::Fields;
use crate::memory;
use crate::outbound::Targets;
use crate::verdict::facts::{ExternalChecks, OwnChecks};

/// This agent's part in the checks of external nodes.
#[derive(Debug)]
pub struct Checker {
    node: Node,
    latest: Mutex<BTreeMap<Arc<DefinedCheck>, Latest>>,
}

#[derive(Debug)]
struct Latest {
    at_ms: u64,
    outcome: CheckOutcome,
    output: String,
    /// False if the keys of this member had no room for it.
    is_published: bool,
}

impl Checker {
    /// Also gives the catalog the statuses from before a restart, and stores their changes.
    pub async fn new(node: Node, data_dir: Option<&Path>) -> Arc<Checker> {
        if let Some(dir) = data_dir {
            statuses::keep(&node, dir).await;
        }
        Arc::new(Checker { node, latest: Mutex::default() })
    }

    /// Runs its checks on the same thread as those of this agent's own services. They open at
    /// most so many `files`.
    pub fn start(self: &Arc<Checker>, registrar: &Registrar, files: usize) {
        // A probe tries IPv4 and IPv6 side by side.
        let at_once = (files / 2).min(memory::EXTERNAL_PROBES.bytes() / PROBE_BYTES);
        let clock = Arc::clone(&registrar.clock);
        let probe = move |check| attempt(Arc::clone(&clock), check);
        registrar.runners.spawn(Arc::clone(self).run(at_once, probe));
    }

    /// Starts and ends checks as they are assigned, until the node stops. Tests without sockets bring
    /// a `probe` of their own.
    pub async fn run<F: Future<Output = Attempt> + Send + 'static>(
        self: Arc<Checker>,
        at_once: usize,
        probe: impl Fn(Arc<CheckDefinition>) -> F + Clone + Send + 'static,
    ) {
        // Before the join, this agent would take itself for the only checker. The query ends that
        // turn of the node, in which the catalog gets the results of the others.
        if self.node.joined().await.is_err() || self.node.query(|_, _| ()).await.is_err() {
            return; // the node has ended
        }

        let slots = Arc::new(Slots::new(at_once));
        let mut assignments = self.node.catalog().follow_assignments();
        let mut running = BTreeMap::<Arc<DefinedCheck>, JoinHandle<()>>::new();
        loop {
            let assigned = self.assigned();
            let ended = Vec::from_iter(running.extract_if(.., |it, _| !assigned.contains(it)));
            for (check, task) in ended {
                self.end(&check, task).await;
            }
            for check in assigned {
                let repeat = |check: &_| {
                    Arc::clone(&self).repeat(Arc::clone(check), Arc::clone(&slots), probe.clone())
                };
                running.entry(check).or_insert_with_key(|check| tokio::spawn(repeat(check)));
            }

            sleep(PAUSE).await;
            tokio::select! {
                biased;
                _ = self.node.stopped() => return running.values().for_each(JoinHandle::abort),
                changed = assignments.changed() => changed.expect("the node has the catalog"),
            }
        }
    }

    /// The last result of a check, if this agent runs it.
    pub fn latest(&self, check: &DefinedCheck) -> Option<CheckResult> {
        self.latest.lock().get(check).map(|latest| CheckResult {
            at_ms: latest.at_ms,
            status: status_of(latest.outcome).to_owned(),
            output: latest.output.clone(),
        })
    }

    /// The checks of the cluster that should run, and do not.
    pub fn facts(&self) -> ExternalChecks {
        let (has_candidates, mut idle) = self.node.catalog().checkers(|all| {
            let idle = all.checks().filter(|it| !all.has_candidates() || all.is_refused(it));
            (all.has_candidates(), Vec::from_iter(idle.cloned()))
        });
        idle.retain(|check| is_probe(&check.definition));

        let names = idle.iter().map(|it| format!("{:?} on {:?}", it.id, it.node)).collect();
        match has_candidates {
            true => ExternalChecks { refused: names, unattended: Vec::new() },
            false => ExternalChecks { refused: Vec::new(), unattended: names },
        }
    }

    pub fn own_facts(&self) -> OwnChecks {
        let latest = self.latest.lock();
        let abstentions =
            latest.values().filter(|it| matches!(it.outcome, CheckOutcome::Abstained(_)));
        OwnChecks {
            unpublished: latest.values().filter(|latest| !latest.is_published).count(),
            shortages: abstentions.map(|latest| latest.output.clone()).collect(),
        }
    }

    fn last_status(&self, check: &DefinedCheck) -> Option<Health> {
        self.node.catalog().checkers(|all| all.last_status(check))
    }

    fn assigned(&self) -> BTreeSet<Arc<DefinedCheck>> {
        let (catalog, members, me) = (self.node.catalog(), self.node.members(), self.node.id());
        let checks = catalog.checkers(|all| Vec::from_iter(all.checks().cloned()));
        if checks.is_empty() {
            return BTreeSet::new();
        }

        let choice = catalog.checkers(|all| all.choice(&members));
        let is_mine = |node: &str| choice.of(node).iter().any(|member| member.id == me);
        let nodes = checks.chunk_by(|one, next| one.node == next.node);
        nodes.filter(|checks| is_mine(&checks[0].node)).flatten().cloned().collect()
    }

    async fn repeat<F: Future<Output = Attempt>>(
        self: Arc<Checker>,
        check: Arc<DefinedCheck>,
        slots: Arc<Slots>,
        probe: impl Fn(Arc<CheckDefinition>) -> F,
    ) {
        let definition = match read(&check.definition) {
            Ok(Some(definition)) => Arc::new(definition),
            Ok(None) => return,
            Err(why) => return self.note(&check, Err(NoResult::Refused(why))).await,
        };

        // A first probe can take long, and the other checkers may restart meanwhile.
        let mut last = self.last_status(&check);
        if let Some(status) = last {
            self.note(&check, Ok((status, "the last status, until the first result".to_owned())))
                .await;
        }

        let name = format!("{}/{}", check.node, check.id);
        let mut due = Instant::now() + first_wait(&name, definition.interval);
        loop {
            sleep_until(due).await;
            // It keeps its place in the queue while it abstains.
            let mut waiting = pin!(slots.take(last));
            let slot = match timeout(definition.interval, &mut waiting).await {
                Ok(slot) => slot,
                Err(_) => {
                    self.note(&check, Err(NoResult::Shortage(slots.shortage()))).await;
                    waiting.await
                }
            };

            let attempt = probe(Arc::clone(&definition)).await;
            drop(slot);
            last = attempt.as_ref().map_or(last, |(health, _)| Some(*health));
            self.note(&check, attempt).await;
            due = (due + definition.interval).max(Instant::now());
        }
    }

    async fn note(&self, check: &Arc<DefinedCheck>, attempt: Attempt) {
        let (outcome, output) = match attempt {
            Ok((health, output)) => (CheckOutcome::Ran(health), output),
            Err(NoResult::Refused(why)) => (CheckOutcome::Refused, why),
            // If all checkers abstain, a new member learns the last status from them.
            Err(NoResult::Shortage(why)) => (CheckOutcome::Abstained(self.last_status(check)), why),
        };

        // The node sends nothing if the key has that value already.
        let result = (check.result_key(), Some(check.result(outcome)));
        let written = self.node.member_keys().write([result]).await;
        // Any other error means that the node is leaving, and its results go with it.
        let is_published = !matches!(written, Err(Error::Refused(CommandError::Full { .. })));

        let (at_ms, output) = (crate::os::unix_ms(), cut(output));
        let latest = Latest { at_ms, outcome, output, is_published };
        self.latest.lock().insert(Arc::clone(check), latest);
    }

    async fn end(&self, check: &DefinedCheck, task: JoinHandle<()>) {
        // Without the wait, a last result could follow the delete, and would vote for ever.
        task.abort();
        let _ = task.await;

        self.latest.lock().remove(check);
        let _ = self.node.member_keys().delete(check.result_key()).await; // the node is leaving
    }
}

/// Whether a definition is of a type that checkers run.
pub fn is_probe(definition: &str) -> bool {
    !matches!(read(definition), Ok(None))
}

/// How the API names an outcome.
pub fn status_of(outcome: CheckOutcome) -> &'static str {
    match outcome {
        CheckOutcome::Ran(health) => health.as_str(),
        CheckOutcome::Refused => "refused",
        CheckOutcome::Abstained(_) => "abstains",
    }
}

/// `None` if the definition has no HTTP, TCP or gRPC target.
fn read(definition: &str) -> Result<Option<CheckDefinition>, String> {
    let given = Fields::parse(definition.as_bytes())?;
    if !["HTTP", "TCP", "GRPC"].iter().any(|kind| given.is_set(kind)) {
        return Ok(None);
    }

    // Only these fields count, so no definition can start a script or deregister a service.
    let field = |name: &&str| Some(((*name).to_owned(), given.value(name)?.into_owned()));
    let mut fields = serde_json::Map::from_iter(FIELDS.iter().filter_map(field));
    let interval = given.duration("Interval")?.unwrap_or(INTERVAL_DEFAULT).max(INTERVAL_MIN);
    fields.insert("Interval".to_owned(), (interval.as_nanos() as u64).into());

    let check =
        CheckDefinition::read(&Fields::of("", Value::Object(fields))?, Source::Http, "", "")?;
    assert!(check.probe.is_periodic(), "the fields allow no other type");
    Ok(Some(check))
}

async fn attempt(clock: Arc<Clock>, check: Arc<CheckDefinition>) -> Attempt {
    let (_running, paused) = (clock.run(), clock.paused());
    let mut result = check.attempt(Targets::Routable).await;
    if matches!(result, Ok((Health::Critical, _))) && clock.paused() > paused {
        result = check.attempt(Targets::Routable).await; // the pause can be the reason
    }
    result
}

const FIELDS: [&str; 12] = [
    "HTTP",
    "Method",
    "Header",
    "Body",
    "DisableRedirects",
    "TCP",
    "TCPUseTLS",
    "GRPC",
    "GRPCUseTLS",
    "TLSServerName",
    "TLSSkipVerify",
    "Timeout",
];
const INTERVAL_DEFAULT: Duration = Duration::from_secs(30);
/// A shorter interval is raised to this.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The shortest time between two assignments, each of which looks at all checks and all agents.
const PAUSE: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_http_tcp_and_grpc_run_and_at_most_once_a_second() {
        for (definition, expected) in [
            (r#"{"TCP": "db:1", "HTTP": "", "Interval": "0s"}"#, Some(("tcp", 30))),
            (r#"{"grpc": "db:1", "interval": "1ms", "TTL": "5s"}"#, Some(("grpc", 1))),
            (r#"{"HTTP": "http://db", "Interval": 5000000000, "Args": ["x"]}"#, Some(("http", 5))),
            (r#"{"ScriptArgs": ["true"], "Interval": "1s"}"#, None),
            (r#"{"TCP": "db:1", "Interval": 2000000000.0, "Timeout": 1e9}"#, Some(("tcp", 2))),
            (r#"{"TTL": "5s"}"#, None),
        ] {
            let found =
                read(definition).unwrap().map(|it| (it.probe.kind(), it.interval.as_secs()));
            assert_eq!(found, expected, "{definition}");
        }
        assert!(read(r#"{"HTTP": "db"}"#).unwrap_err().contains("expected a URL"));
    }
}
