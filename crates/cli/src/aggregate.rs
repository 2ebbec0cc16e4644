//! `tidings aggregate`: computes numbers over all members, and sets what this node contributes.

use std::time::{Duration, Instant};

use clap::Subcommand;
use hyper::Method;
use tidings_server::api::aggregate::{Contribution, Estimate};
use tidings_server::failure::Failure;

use super::client::{Client, segment};
use super::input::read_json;
use super::output::{confirm, plain, print_json, print_line, to_json};
use super::running::block_on;

/// Longer than 10,000 members need with the profile `wan`.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
const ASKED_EVERY: Duration = Duration::from_millis(100);
/// The further digits of an estimate are noise.
const SIGNIFICANT_DIGITS: usize = 4;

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
        /// The name of the aggregate, such as load.
        name: String,
        /// The number of this node.
        #[arg(allow_negative_numbers = true)]
        value: f64,
        /// Include the number in quantiles.
        #[arg(long)]
        quantiles: bool,
        /// Withdraw the number after this time, such as 30s, unless it is put again.
        #[arg(long, value_name = "DURATION", value_parser = super::flags::word)]
        ttl: Option<String>,
    },
    /// Remove the number that this agent's node contributes.
    Withdraw {
        /// The name of the aggregate, such as load.
        name: String,
    },
    /// List the aggregates.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct Aggregated {
    /// The name of the aggregate, such as load.
    name: String,
    /// Print the current estimate with its age and error, as JSON. Without this option, the command
    /// waits until the members agree, and rounds the estimate.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(agent: &Client, command: Aggregate) -> Result<(), Failure> {
    match command {
        Aggregate::Sum(of) => print_part(agent, &of, |it| it.sum.map(rounded)),
        Aggregate::Avg(of) => print_part(agent, &of, |it| it.avg.map(rounded)),
        Aggregate::Min(of) => print_part(agent, &of, |it| Some(it.min?.value)),
        Aggregate::Max(of) => print_part(agent, &of, |it| Some(it.max?.value)),
        Aggregate::Count(of) => print_part(agent, &of, |it| it.count.map(f64::round)),
        Aggregate::Variance(of) => print_part(agent, &of, |it| it.variance.map(rounded)),
        Aggregate::Quantile { of, q } => {
            if !(0.0..=1.0).contains(&q) {
                return Err(Failure::Misuse(format!("-q {q}: expected a number from 0 to 1")));
            }
            let path = format!("{}?q={q}", path(&of.name));
            let lacking = "no node contributes to quantiles: use `aggregate put --quantiles`";
            let quantile = |it: Estimate| it.quantiles?.remove(&q.to_string())?.map(rounded);
            show(agent, &path, of.json, quantile, lacking)
        }
        Aggregate::Put { name, value, quantiles, ttl } => {
            if !value.is_finite() {
                return Err(Failure::Misuse(format!("VALUE {value}: expected a finite number")));
            }
            let asked = to_json(&Contribution { value, quantiles })?;
            let query = ttl.map_or(String::new(), |ttl| format!("?ttl={}", segment(&ttl)));
            let path = path(&name) + &query;
            let (host, _) = block_on(agent.change_host(Method::PUT, &path, asked))?;
            confirm(&format!("{host} contributes {value} to {name:?}"))
        }
        Aggregate::Withdraw { name } => {
            let (host, _) = block_on(agent.change_host(Method::DELETE, &path(&name), ""))?;
            confirm(&format!("{host} no longer contributes to {name:?}"))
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

/// Rounds an estimate to its significant digits, but keeps all digits before the point.
fn rounded(estimate: f64) -> f64 {
    if estimate.abs() >= 10f64.powi(SIGNIFICANT_DIGITS as i32) {
        return estimate.round();
    }

    let digits = format!("{estimate:.decimals$e}", decimals = SIGNIFICANT_DIGITS - 1);
    digits.parse().expect("a formatted number")
}

fn print_part(
    agent: &Client,
    of: &Aggregated,
    part: fn(Estimate) -> Option<f64>,
) -> Result<(), Failure> {
    show(agent, &path(&of.name), of.json, part, "the result is not a finite number")
}

/// `lacking` is the error if the estimate does not have the part.
fn show(
    agent: &Client,
    path: &str,
    json: bool,
    part: impl FnOnce(Estimate) -> Option<f64>,
    lacking: &str,
) -> Result<(), Failure> {
    if json {
        return print_json(&block_on(agent.get(path))?);
    }
    let number = part(block_on(settled(agent, path))?);
    print_line(&number.ok_or_else(|| Failure::Failed(lacking.to_owned()))?.to_string())
}

/// Waits until the members agree. Before that, the estimate can be a value that was never true.
async fn settled(agent: &Client, path: &str) -> Result<Estimate, Failure> {
    let end = Instant::now() + SETTLED_WITHIN;
    loop {
        let record: Estimate = read_json(&agent.get(path).await?)?;
        if record.settled {
            return Ok(record);
        }
        if Instant::now() >= end {
            let text = "the members have not agreed within 30 s: try again, or use --json to see \
                        the current estimate";
            return Err(Failure::Failed(format!("{}: {text}", plain(&record.name))));
        }
        tokio::time::sleep(ASKED_EVERY).await;
    }
}

fn path(name: &str) -> String {
    format!("/v1/tidings/aggregate/{}", segment(name))
}
