//! `tidings aggregate`: computes numbers over all members, and sets what this node contributes.

use std::time::{Duration, Instant};

use clap::Subcommand;
use hyper::Method;
use hyper::body::Bytes;
use serde_json::{Value, json};

use super::client::{Client, segment};
use super::{block_on, plain, print_json, print_line, read_json};
use crate::failure::Failure;

/// Longer than 10,000 members need with the profile `wan`.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
const ASKED_EVERY: Duration = Duration::from_millis(100);

#[derive(Subcommand, Debug)]
pub(crate) enum Aggregate {
    /// Print the sum.
    Sum(Aggregated),
    /// Print the mean.
    Avg(Aggregated),
    /// Print the minimum.
    Min(Aggregated),
    /// Print the maximum.
    Max(Aggregated),
    /// Print how many nodes contribute a number.
    Count(Aggregated),
    /// Print the variance.
    Variance(Aggregated),
    /// Print a quantile of the nodes' numbers, within 1 %.
    Quantile {
        #[command(flatten)]
        of: Aggregated,
        /// The quantile, from 0 to 1.
        #[arg(short, long, default_value_t = 0.5)]
        q: f64,
    },
    /// Set the number that this agent's node contributes.
    Put {
        name: String,
        #[arg(allow_negative_numbers = true)]
        value: f64,
        /// Include the number in quantiles.
        #[arg(long)]
        quantiles: bool,
    },
    /// Remove the number that this agent's node contributes.
    Withdraw { name: String },
    /// List the aggregates.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct Aggregated {
    name: String,
    /// Print the current estimate with its age and error, as JSON. Without this option, the command
    /// waits until the members agree.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(agent: &Client, command: Aggregate) -> Result<(), Failure> {
    match command {
        Aggregate::Sum(of) => print_part(agent, &of.name, "/sum", of.json),
        Aggregate::Avg(of) => print_part(agent, &of.name, "/avg", of.json),
        Aggregate::Min(of) => print_part(agent, &of.name, "/min/value", of.json),
        Aggregate::Max(of) => print_part(agent, &of.name, "/max/value", of.json),
        Aggregate::Count(of) => print_part(agent, &of.name, "/count", of.json),
        Aggregate::Variance(of) => print_part(agent, &of.name, "/variance", of.json),
        Aggregate::Quantile { of, q } => {
            if !(0.0..=1.0).contains(&q) {
                return Err(Failure::Misuse(format!("-q {q}: expected a number from 0 to 1")));
            }
            let path = format!("{}?q={q}", path(&of.name));
            show(agent, &path, &format!("/quantiles/{q}"), of.json)
        }
        Aggregate::Put { name, value, quantiles } => {
            if !value.is_finite() {
                return Err(Failure::Misuse(format!("VALUE {value}: expected a finite number")));
            }
            let asked = json!({ "value": value, "quantiles": quantiles }).to_string();
            block_on(agent.call(Method::PUT, &path(&name), asked.into())).map(|_| ())
        }
        Aggregate::Withdraw { name } => {
            block_on(agent.call(Method::DELETE, &path(&name), Bytes::new())).map(|_| ())
        }
        Aggregate::List { json } => {
            let answer = block_on(agent.get("/v1/tidings/aggregate"))?;
            if json {
                return print_json(&answer);
            }
            let names: Vec<String> = read_json(&answer)?;
            names.iter().try_for_each(|name| print_line(&plain(name)))
        }
    }
}

fn print_part(agent: &Client, name: &str, pointer: &str, json: bool) -> Result<(), Failure> {
    show(agent, &path(name), pointer, json)
}

fn show(agent: &Client, path: &str, pointer: &str, json: bool) -> Result<(), Failure> {
    if json {
        return print_json(&block_on(agent.get(path))?);
    }
    let record = block_on(settled(agent, path))?;
    match record.pointer(pointer).and_then(Value::as_f64) {
        Some(number) => print_line(&number.to_string()),
        None => Err(Failure::Failed(
            "no node contributes to quantiles: use `aggregate put --quantiles`".to_owned(),
        )),
    }
}

/// Waits until the members agree. Before that, the estimate can be a value that was never true.
async fn settled(agent: &Client, path: &str) -> Result<Value, Failure> {
    let end = Instant::now() + SETTLED_WITHIN;
    loop {
        let record: Value = read_json(&agent.get(path).await?)?;
        if record["settled"] == true {
            return Ok(record);
        }
        if Instant::now() >= end {
            let text = "the members have not agreed within 30 s: try again, or use --json to see \
                        the current estimate";
            return Err(Failure::Failed(format!(
                "{}: {text}",
                plain(record["name"].as_str().unwrap_or(""))
            )));
        }
        tokio::time::sleep(ASKED_EVERY).await;
    }
}

fn path(name: &str) -> String {
    format!("/v1/tidings/aggregate/{}", segment(name))
}
