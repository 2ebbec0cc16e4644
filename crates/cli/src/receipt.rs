//! `tidings trace`, `status --wait` and writes with `--receipt`: show which members have the data.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde::de::DeserializeOwned;
use tidings_server::api::kv::Written;
use tidings_server::api::receipt::{self as api, Holder, Waited};
use tidings_server::failure::Failure;

use super::client::{Client, segment, segment_of_bytes};
use super::flags::timeout;
use super::input::read_json;
use super::output::{counted, plain, print_json, print_line, table, timestamp};
use super::running::block_on;

const FAILED_SHOWN: usize = 10;

#[derive(clap::Args, Debug)]
pub(crate) struct Trace {
    /// A key that gossip spreads.
    pub(super) key: OsString,
    /// The keyspace of the key.
    #[arg(long, default_value = "kv", value_name = "NAME")]
    pub(super) keyspace: String,
    /// How long to wait for the members, such as 5s.
    #[arg(long, value_name = "DURATION", value_parser = timeout)]
    timeout: Option<Duration>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Waits until all live members have the same state.
pub(super) fn agreement(
    agent: &Client,
    timeout: Option<Duration>,
    json: bool,
) -> Result<(), Failure> {
    let url = format!("/v1/tidings/agreement?{}", timeout_of(timeout));
    let receipt: api::Receipt = ask(agent, timeout, Method::GET, &url, Bytes::new(), json)?;
    if json {
        return Ok(());
    }
    let (members, took) = (holders(&receipt), receipt.elapsed_ms);
    print_line(&format!("{members} in sync after {took:.0} ms{}", failed(&receipt)))
}

pub(crate) fn trace(agent: &Client, flags: &Trace) -> Result<(), Failure> {
    let key = segment_of_bytes(flags.key.as_bytes());
    let keyspace = segment(&flags.keyspace);
    let timeout = timeout_of(flags.timeout);
    let url = format!("/v1/tidings/trace/{key}?keyspace={keyspace}&{timeout}");
    let Waited::<api::Trace> { answer, error } =
        wait_for(agent, flags.timeout, Method::GET, &url, Bytes::new(), flags.json)?;

    if !flags.json {
        if error.is_none() && answer.receipt.writes.is_some() {
            print_members(&answer)?;
        }
        // The agent knows these by itself, so a silent member must not hide them.
        answer.deletes.iter().try_for_each(print_delete)?;
    }
    error.map_or(Ok(()), |error| Err(Failure::Failed(error)))
}

fn print_delete(delete: &api::TracedDelete) -> Result<(), Failure> {
    let member = plain(delete.name.as_ref().unwrap_or(&delete.dot.by.node));
    print_line(&format!("deleted by {member} at {:.0}", timestamp(delete.at_ms)))
}

fn print_members(api::Trace { receipt, members, .. }: &api::Trace) -> Result<(), Failure> {
    let mut rows: Vec<Vec<String>> = receipt.have.iter().map(row).collect();
    rows.sort();
    let missing = receipt.missing.iter().map(|missing| (&missing.name, missing.why.as_str()));
    let others = missing.chain(receipt.failed.iter().map(|name| (name, "failed")));
    rows.extend(others.map(|(name, why)| vec![plain(name), plain(why), dash(), dash(), dash()]));
    let all = counted(rows.len().max(*members), "member");
    print_line(&table(&["MEMBER", "APPLIED", "PATH", "HOPS", "AFTER"], rows))?;
    print_line(&format!("applied by {} of {all}", receipt.applied))
}

/// Writes a key and waits for its receipt.
pub(super) fn put(
    agent: &Client,
    path: &str,
    value: Vec<u8>,
    wanted: (&str, Option<Duration>, bool),
    json: bool,
) -> Result<(), Failure> {
    write(agent, (Method::PUT, path), value.into(), wanted, json)
}

/// Sends any change and waits for its receipt.
pub(super) fn write(
    agent: &Client,
    (method, path): (Method, &str),
    body: Bytes,
    (receipt, timeout, durable): (&str, Option<Duration>, bool),
    json: bool,
) -> Result<(), Failure> {
    let durable = if durable { "&durable" } else { "" };
    let next = if path.contains('?') { '&' } else { '?' };
    let url = format!("{path}{next}receipt={}&{}{durable}", segment(receipt), timeout_of(timeout));
    let written: Written = ask(agent, timeout, method, &url, body, json)?;
    if json {
        return Ok(());
    }
    let receipt = written.receipt.ok_or_else(|| agent.failed(&"the answer has no receipt"))?;
    let (members, took) = (holders(&receipt), receipt.elapsed_ms);
    let token = written.tokens.join(" ");
    print_line(&format!("applied by {members} after {took:.0} ms{}: {token}", failed(&receipt)))
}

/// Without the total, the live members would pass for all of them.
fn holders(receipt: &api::Receipt) -> String {
    if receipt.failed_total == 0 {
        return counted(receipt.applied, "member");
    }
    let all = receipt.applied + receipt.missing.len() + receipt.failed_total;
    format!("{} of {}", receipt.applied, counted(all, "member"))
}

fn failed(receipt: &api::Receipt) -> String {
    let named = &receipt.failed[..receipt.failed.len().min(FAILED_SHOWN)];
    let names = plain(&named.join(", "));
    match (named.len(), receipt.failed_total.saturating_sub(named.len())) {
        (0, 0) => String::new(),
        (0, hidden) => format!(" ({hidden} failed)"),
        (_, 0) => format!(" (failed: {names})"),
        (_, more) => format!(" (failed: {names} and {more} more)"),
    }
}

fn timeout_of(timeout: Option<Duration>) -> String {
    timeout.map_or(String::new(), |t| format!("timeout={}", tidings_settings::duration::show(t)))
}

/// Sends a request and prints the answer if `json` is set. A timeout is a failure, with the agent's
/// text about the missing members.
fn ask<T: DeserializeOwned>(
    agent: &Client,
    timeout: Option<Duration>,
    method: Method,
    url: &str,
    body: Bytes,
    json: bool,
) -> Result<T, Failure> {
    let Waited { answer, error } = wait_for(agent, timeout, method, url, body, json)?;
    error.map_or(Ok(answer), |error| Err(Failure::Failed(error)))
}

/// Like [`ask`], but also returns the answer after a timeout.
fn wait_for<T: DeserializeOwned>(
    agent: &Client,
    timeout: Option<Duration>,
    method: Method,
    url: &str,
    body: Bytes,
    json: bool,
) -> Result<Waited<T>, Failure> {
    let answer = block_on(agent.with_extra_timeout(timeout).answer(method, url, body))?;
    let timed_out = answer.status == StatusCode::GATEWAY_TIMEOUT;
    if !answer.status.is_success() && !timed_out {
        return Err(answer.refusal());
    }
    if json {
        print_json(&answer.body)?;
    }
    read_json(&answer.body)
}

fn row(holder: &Holder) -> Vec<String> {
    vec![
        plain(&holder.name),
        "yes".to_owned(),
        holder.path.clone().unwrap_or_else(dash),
        holder.hops.map_or_else(dash, |hops| hops.to_string()),
        holder.delay_ms.map_or("unknown".to_owned(), |ms| format!("{ms:.1} ms")),
    ]
}

/// Stands for a value that the member has not reported.
fn dash() -> String {
    "-".to_owned()
}
