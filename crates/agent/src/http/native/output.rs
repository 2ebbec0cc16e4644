//! Why a service is not healthy: its checks with their output, which the agents of the service keep.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use tidings::questions::Question;
use tidings::services::{Health, Host, Instance};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::api::services as api;
use crate::checks::Registrar;
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, json};

/// How long another agent may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// Instances whose agents are asked. The others are listed without output.
const ASKED_MAX: usize = 32;

/// What an agent asks another one.
#[derive(Serialize, Deserialize)]
struct OutputsOf {
    /// The id of a service.
    service: String,
}

/// The answer: the output of each check, by its id.
type Outputs = BTreeMap<String, String>;

/// `/v1/tidings/services/NAME`: all instances. Those that are not healthy have the output of their
/// checks, or the reason why it is missing.
pub(super) async fn service(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let listing = app.catalog.service_in_any_case(&name);
    if listing.instances.is_empty() {
        let text = format!("no node offers the service {name:?}");
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    }
    let mut described: Vec<_> = listing.instances.iter().map(|i| describe(i)).collect();
    let ill = listing.instances.iter().enumerate().filter(|(_, i)| i.health() != Health::Passing);
    let has_agent = |host: &Host| host.alive && host.external.is_none();
    let mut asked = JoinSet::new();
    for (at, instance) in ill.filter(|(_, instance)| has_agent(&instance.host)).take(ASKED_MAX) {
        let (node, host, id) = (app.node.clone(), instance.host.id, instance.service.id.clone());
        let own = app.registrar.clone();
        asked.spawn(async move {
            if host == node.id() {
                return (at, Ok(outputs(&own, &id)));
            }
            let question = encoded(&OutputsOf { service: id });
            let answer = node.ask(host, question, ANSWER_WAIT).await;
            let read = |text: Vec<u8>| serde_json::from_slice(&text).map_err(|e| e.to_string());
            (at, answer.map_err(|error| error.to_string()).and_then(read))
        });
    }
    while let Some(Ok((at, answer))) = asked.join_next().await {
        let described = &mut described[at];
        match answer {
            Ok(outputs) => add_outputs(described, outputs),
            Err(error) => described.error = Some(error),
        }
    }
    json(&described, query.pretty())
}

fn describe(instance: &Instance) -> api::Instance {
    let (host, service) = (&instance.host, &instance.service);
    let checks = host.checks.iter().chain(&service.checks).map(|check| api::Check {
        id: check.id.clone(),
        name: check.name.clone(),
        status: check.health.as_str().to_owned(),
        output: if check.output.is_empty() { &check.notes } else { &check.output }.clone(),
    });
    api::Instance {
        node: host.name.clone(),
        alive: host.alive,
        id: service.id.clone(),
        address: target(instance),
        status: instance.health().as_str().to_owned(),
        checks: checks.collect(),
        error: None,
    }
}

fn target(instance: &Instance) -> String {
    match instance.target() {
        (address, port) if address.contains(':') => format!("[{address}]:{port}"),
        (address, port) => format!("{address}:{port}"),
    }
}

/// The output of each check of a service of this agent and of the node, by the id of the check.
fn outputs(registrar: &Registrar, service: &str) -> Outputs {
    let mut checks = registrar.checks();
    checks.retain(|view| view.service.as_ref().is_none_or(|own| own.id == service));
    checks.into_iter().map(|view| (view.check.id, view.output)).collect()
}

fn add_outputs(described: &mut api::Instance, mut outputs: Outputs) {
    for check in &mut described.checks {
        if let Some(output) = outputs.remove(&check.id) {
            check.output = output;
        }
    }
}

fn encoded(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).expect("texts are JSON")
}

/// Answers the questions of other agents.
pub(crate) async fn answer(registrar: Arc<Registrar>, mut questions: mpsc::Receiver<Question>) {
    while let Some(question) = questions.recv().await {
        // An agent of a later version may ask for something else, and gets no answer.
        if let Ok(OutputsOf { service }) = serde_json::from_slice(&question.text) {
            question.answer(encoded(&outputs(&registrar, &service)));
        }
    }
}
