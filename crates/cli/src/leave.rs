//! `tidings leave`: returns when the other members know that the node leaves.

use std::io::{IsTerminal, stdin};
use std::pin::pin;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::Value;
use tidings_server::api::leave::Left;
use tidings_server::failure::{Failure, print_error};
use tokio::time::timeout;

use super::client::{Answer, Client};
use super::input::{agree, read_json};
use super::output::{plain, print_line};
use super::progress::Progress;
use super::running::block_on;

const POLL_PERIOD: Duration = Duration::from_secs(1);

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Do not ask, even if the Raft log or a partition of the store loses its quorum.
    #[arg(long, short)]
    yes: bool,
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    // A script gets the same lines as warnings afterwards.
    let asks = !flags.yes && stdin().is_terminal();
    let mut answer = block_on(request(agent, !asks))?;
    if asks && answer.status == StatusCode::CONFLICT {
        let costs = String::from_utf8_lossy(&answer.body);
        agree(&costs.lines().map(plain).collect::<Vec<_>>().join("\n"))?;
        answer = block_on(request(agent, true))?;
    }
    let left: Left = match answer.status {
        StatusCode::OK => read_json(&answer.body)?,
        _ => return Err(answer.refusal()),
    };
    left.warnings.iter().for_each(|warning| print_error(&format!("warning: {}", plain(warning))));
    print_line(&format!("{} has left the cluster and is stopping", agent.host_in(&answer)))
}

/// A spare may have to copy the whole state first.
async fn request(agent: &Client, force: bool) -> Result<Answer, Failure> {
    let (patient, path) = (agent.patient(), format!("/v1/tidings/leave?force={force}"));
    let mut answer = pin!(patient.answer(Method::PUT, &path, Bytes::new()));
    let (mut progress, mut waited) = (Progress::new(), 0);
    loop {
        if let Ok(answer) = timeout(POLL_PERIOD, &mut answer).await {
            return answer;
        }
        waited += 1;
        let doing = tokio::select! {
            answer = &mut answer => return answer,
            doing = catching_up(agent) => doing.unwrap_or_else(|| "leaving".to_owned()),
        };
        progress.show(format_args!("{doing} ({waited} s)"));
    }
}

/// How far the spare has come, if there is one.
async fn catching_up(agent: &Client) -> Option<String> {
    let status: Value = read_json(&agent.get("/v1/tidings/consensus?brief").await.ok()?).ok()?;
    let with = |role: &str| status["voters"].as_array()?.iter().find(|it| it["role"] == role);
    let (spare, leader) = (with("learner")?, with("leader")?);
    let name = plain(spare["name"].as_str()?);
    Some(format!("the spare {name} has {} of {} entries", spare["last"], leader["last"]))
}
