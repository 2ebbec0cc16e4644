//! `tidings store list`: prints the keys of the store while it scans them.

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::os::unix::ffi::OsStrExt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::Method;
use hyper::body::Bytes;
use serde_json::json;
use tidings_server::api::search::Search;
use tidings_server::api::store::NEXT;
use tidings_server::backup::store::{Item, Reader};
use tidings_server::failure::Failure;
use tidings_store::record::Value;
use tidings_store::slot::Position;

use super::{Database, number};
use crate::client::Client;
use crate::output::{print, shown};
use crate::progress::Progress;
use crate::running::block_on;

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Only keys that start with this.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Only keys that contain this text, in any case.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// Stop after this many keys.
    #[arg(long, value_name = "N")]
    limit: Option<NonZeroUsize>,
    /// Print one JSON object per line, with the type and the expiry time of the key.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    database: Database,
}

pub(super) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    let search = Search::new(flags.search.as_deref().unwrap_or(""));
    let is_wanted = |it: &&Item| {
        it.key.database.index() == usize::from(flags.database.db.unwrap_or(0))
            && it.key.bytes.starts_with(flags.prefix.as_bytes())
            && search.finds(&String::from_utf8_lossy(&it.key.bytes))
    };
    let line = |it: &Item| (if flags.json { described(it) } else { shown(&it.key.bytes) }) + "\n";
    let mut left = flags.limit.map_or(usize::MAX, NonZeroUsize::get);
    let (mut progress, mut next) = (Progress::new(), Some(0));
    while let Some(from) = next.filter(|_| left > 0) {
        progress.bar(from as f64 / Position::END.0 as f64, format_args!("scanning"));
        let items;
        (items, next) = part(agent, from).map_err(|failure| match from {
            0 => failure,
            _ => failure.after("the list is incomplete"),
        })?;
        let lines: Vec<String> = items.iter().filter(is_wanted).take(left).map(line).collect();
        if !lines.is_empty() {
            left -= lines.len();
            progress.erase();
            print(lines.concat().as_bytes())?;
        }
    }
    Ok(())
}

/// Some keys, and where the next ones begin. Agents scan the store only on the route for backups.
fn part(agent: &Client, from: u64) -> Result<(Vec<Item>, Option<u64>), Failure> {
    let path = format!("/v1/tidings/store-backup?from={from}");
    let answer = block_on(agent.answer(Method::GET, &path, Bytes::new()))?;
    if !answer.status.is_success() {
        return Err(answer.refusal());
    }
    let mut reader = Reader::new(&answer.body[..]).map_err(|error| agent.failed(&error))?;
    let mut items = Vec::new();
    while let Some(block) = reader.block().map_err(|error| agent.failed(&error))? {
        items.extend(block);
    }
    Ok((items, number(&answer, NEXT)))
}

fn described(item: &Item) -> String {
    let (name, key) = match str::from_utf8(&item.key.bytes) {
        Ok(text) => ("key", text.to_owned()),
        Err(_) => ("key_b64", BASE64_STANDARD.encode(&item.key.bytes)),
    };
    let kind = match item.value {
        Value::Bytes(_) => "bytes",
        Value::Set(_) => "set",
        Value::Hash(_) => "hash",
        Value::Sorted(_) => "sorted_set",
    };
    json!({ name: key, "kind": kind, "deadline_ms": item.deadline_ms }).to_string()
}
