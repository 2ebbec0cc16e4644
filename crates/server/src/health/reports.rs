//! Asks other agents for the output and the history of their checks, and answers them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidings::services::Instance;
use tidings::{Node, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::agent::AgentState;
use crate::api::services::CheckResult;

/// How long another agent may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// How long viewers wait for it. A later answer serves their next request.
const VIEWER_WAIT: Duration = Duration::from_millis(500);
/// How long an answer or a failure is reused, unless the instance changes.
const REUSED_FOR: Duration = Duration::from_secs(5);
/// How long an answer stands in for a newer one that is on its way.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// Instances whose reports are kept. The agents of further ones are not asked meanwhile.
const KEPT_MAX: usize = 512;

/// What an agent knows about the checks of one of its services and of its node, by their ids.
#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    pub outputs: BTreeMap<String, String>,
    pub history: BTreeMap<String, Vec<CheckResult>>,
    /// Why it has removed the service, if it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removal: Option<String>,
}

/// A report, or why there is none.
pub type Outcome = Result<Arc<Report>, String>;

/// An instance, and an agent that runs its checks.
pub struct Source<'a> {
    pub instance: &'a Instance,
    pub agent: NodeId,
    pub agent_name: String,
}

/// The instance that a question is about.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Subject {
    /// The id of a service.
    service: String,
    /// The name of its node, if that is an external one.
    #[serde(skip_serializing_if = "Option::is_none")]
    external: Option<String>,
}

/// What an agent asks another one.
#[derive(Serialize, Deserialize)]
struct OutputsOf {
    #[serde(flatten)]
    subject: Subject,
    /// Asks for a whole report.
    #[serde(default)]
    history: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Answer {
    Outputs(BTreeMap<String, String>),
    Report(Report),
}

/// The recent reports of other agents, so that many viewers cause no more questions than one.
#[derive(Default)]
pub struct Reports(Mutex<HashMap<(NodeId, Subject), Asked>>);

#[derive(Clone)]
struct Asked {
    at: Instant,
    /// The index of the instance then.
    modified: u64,
    outcome: watch::Receiver<Option<Outcome>>,
    earlier: Option<Arc<Report>>,
}

/// An instance, and the readers of its report.
type Wanted = (Subject, watch::Sender<Option<Outcome>>);

impl Source<'_> {
    pub fn subject(&self) -> Subject {
        let Instance { host, service, .. } = self.instance;
        let external = host.external.as_ref().map(|node| node.name.clone());
        Subject { service: service.id.clone(), external }
    }
}

impl Reports {
    /// A whole report from each source, within [`VIEWER_WAIT`].
    pub async fn of(self: &Arc<Reports>, agent: &AgentState, all: &[Source<'_>]) -> Vec<Outcome> {
        let mut by_host = BTreeMap::<NodeId, Vec<Wanted>>::new();
        let is_own = |source: &Source<'_>| source.agent == agent.node.id();
        let asked: Vec<_> =
            all.iter().map(|it| (!is_own(it)).then(|| self.find(it, &mut by_host))).collect();
        for (host, wanted) in by_host {
            tokio::spawn(Arc::clone(self).fetch(agent.node.clone(), host, wanted));
        }
        let mut outcomes = Vec::new();
        for (source, asked) in all.iter().zip(asked) {
            outcomes.push(match asked {
                None => Ok(Arc::new(own(agent, &source.subject(), true))),
                Some(Some(asked)) => asked.wait(&source.agent_name).await,
                Some(None) => {
                    Err(format!("{KEPT_MAX} instances are being watched: try again later"))
                }
            });
        }
        outcomes
    }

    /// A recent question about an instance, or a new one, which is added to `by_host`.
    fn find(&self, it: &Source<'_>, by_host: &mut BTreeMap<NodeId, Vec<Wanted>>) -> Option<Asked> {
        let (mut kept, key) = (self.0.lock(), (it.agent, it.subject()));
        let modified = it.instance.modified;
        if kept.len() >= KEPT_MAX && !kept.contains_key(&key) {
            return None;
        }
        let last = kept.get(&key).filter(|last| last.modified == modified);
        if let Some(last) = last.filter(|last| last.at.elapsed() < REUSED_FOR) {
            return Some(last.clone());
        }
        let last = last.filter(|last| last.at.elapsed() < KEPT_FOR);
        let earlier = last.and_then(|last| last.outcome.borrow().clone()?.ok());
        let (sender, outcome) = watch::channel(None);
        by_host.entry(it.agent).or_default().push((it.subject(), sender));
        let asked = Asked { at: Instant::now(), modified, outcome, earlier };
        kept.insert(key, asked.clone());
        Some(asked)
    }

    /// Asks one question at a time, so that a host which fails is asked only once.
    async fn fetch(self: Arc<Reports>, node: Node, host: NodeId, wanted: Vec<Wanted>) {
        let mut failure = None;
        for (subject, readers) in wanted {
            let outcome = match failure {
                Some(error) => Err(error),
                None => ask(&node, host, subject, true).await,
            };
            failure = outcome.as_ref().err().cloned();
            readers.send_replace(Some(outcome));
        }
        sleep(KEPT_FOR).await;
        self.0.lock().retain(|_, asked| asked.at.elapsed() < KEPT_FOR);
    }
}

impl Asked {
    async fn wait(mut self, name: &str) -> Outcome {
        let answered = timeout_at(self.at + VIEWER_WAIT, self.outcome.wait_for(Option::is_some));
        let outcome = answered.await.ok().and_then(|outcome| outcome.ok()?.clone());
        let late = || Err(format!("{name} has not answered within {VIEWER_WAIT:?}"));
        outcome.or(self.earlier.map(Ok)).unwrap_or_else(late)
    }
}

/// Asks another agent now.
pub async fn ask(node: &Node, host: NodeId, subject: Subject, history: bool) -> Outcome {
    let answer = node.ask(host, encoded(&OutputsOf { subject, history }), ANSWER_WAIT).await;
    decoded(&answer.map_err(|error| error.to_string())?)
}

/// The report about the checks of a member that belong to no service.
pub async fn of_member(agent: &AgentState, member: NodeId) -> Outcome {
    // Every report has these checks, and no service has the empty id.
    let subject = Subject { service: String::new(), external: None };
    match member == agent.node.id() {
        true => Ok(Arc::new(own(agent, &subject, false))),
        false => ask(&agent.node, member, subject, false).await,
    }
}

/// The report about an instance whose checks this agent runs.
pub fn own(agent: &AgentState, subject: &Subject, history: bool) -> Report {
    let (registrar, service) = (&agent.registrar, subject.service.as_str());
    if let Some(node) = &subject.external {
        return as_checker(agent, node, service).unwrap_or_default();
    }

    let checks = [Some(service), None].into_iter().flat_map(|owner| registrar.checks_of(owner));
    let outputs = checks.map(|view| (view.check.id, view.output)).collect();
    let mut report = Report { outputs, removal: registrar.removal(service), ..Report::default() };
    for (id, recent) in if history { registrar.recent(service) } else { Vec::new() } {
        let results = recent.iter().map(|result| CheckResult {
            at_ms: result.at_ms,
            status: result.health.as_str().to_owned(),
            output: result.output.to_string(),
        });
        report.history.insert(id, results.collect());
    }
    report
}

/// A checker keeps only the last result of each check. `None` if it does not know the instance.
fn as_checker(agent: &AgentState, node: &str, service: &str) -> Option<Report> {
    let host = agent.catalog.external_host(node)?;
    let instance = agent.catalog.packed_instance(host.id, service)?.unpack();

    let history = host.checks.iter().chain(&instance.service.checks).filter_map(|check| {
        let defined = agent.catalog.checkers(|all| all.check(node, &check.id).cloned())?;
        Some((check.id.clone(), vec![agent.checker.latest(&defined)?]))
    });
    Some(Report { history: history.collect(), ..Report::default() })
}

/// `None` if the question is about something else.
pub(super) fn answer(agent: &AgentState, question: &[u8]) -> Option<Vec<u8>> {
    let OutputsOf { subject, history } = serde_json::from_slice(question).ok()?;
    let report = own(agent, &subject, history);
    Some(encoded(&if history { Answer::Report(report) } else { Answer::Outputs(report.outputs) }))
}

pub(super) fn encoded(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).expect("texts are JSON")
}

fn decoded(answer: &[u8]) -> Outcome {
    Ok(Arc::new(match serde_json::from_slice(answer).map_err(|error| error.to_string())? {
        Answer::Outputs(outputs) => Report { outputs, ..Report::default() },
        Answer::Report(report) => report,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_and_answers_of_older_agents_are_understood() {
        let question: OutputsOf = serde_json::from_str(r#"{"service":"web"}"#).unwrap();
        assert!(!question.history);
        let outputs = br#"{"history":"a","outputs":"b"}"#;
        let report = decoded(outputs).unwrap();
        assert_eq!((report.outputs["history"].as_str(), report.history.len()), ("a", 0));
        assert_eq!(encoded(&Answer::Outputs(report.outputs.clone())), outputs);
        assert!(decoded(b"[1]").is_err());
    }
}
