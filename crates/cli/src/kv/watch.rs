//! `tidings kv watch`: follows the agent's events for gossip, and blocking queries for strong keys.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::Method;
use hyper::body::Bytes;
use serde::Serialize;
use tidings_proto::base::policy::DEFAULT_KEYSPACE;
use tidings_server::api::kv::{Entry, Key};
use tidings_server::api::watch::{Line, Record};
use tidings_server::failure::{Failure, print_error};
use tidings_server::os;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::lists::{self, Search};
use super::space::{Space, list_in, strong_path};
use crate::client::{Client, Known, Update, segment, segment_of_bytes};
use crate::input::read_json;
use crate::output::{print_json, print_line, shown, to_json};

/// How long one blocking query waits.
const WAIT: Duration = Duration::from_secs(60);
/// Between two looks for new strong prefixes, and two attempts without a quorum.
const PERIOD: Duration = Duration::from_secs(1);

pub(super) async fn watch(
    mut space: Space,
    prefix: &OsStr,
    json: bool,
    initial: bool,
) -> Result<(), Failure> {
    if space.agent.has_site() {
        return space.agent.while_alive(watch_site(&space, prefix, json, initial)).await;
    }
    let (keyspace, escaped) = (segment(&space.name), segment_of_bytes(prefix.as_bytes()));
    let query = match space.is_strong(prefix.as_bytes()) {
        // The stream has no strong keys, and only shows whether the agent is there.
        true => "types=cut".to_owned(),
        false => format!("types=key&synced&keyspace={keyspace}&prefix={escaped}"),
    };
    let (mut events, mut known) = (space.agent.watch(&query).await?, Known::default());
    let mut strong = StrongKeys::start(&space, prefix.as_bytes(), json).await;
    if initial {
        // The snapshot of the members shows that the watch has begun.
        known.take(read_json(&events.next().await?)?);
        lists::keys(&space, prefix, &Search::default(), json, true).await?;
    }
    let mut look = Box::pin(look_again(space.clone()));
    loop {
        tokio::select! {
            line = events.next() => print_event(&space, prefix.as_bytes(), &mut known, &line?, json)?,
            Some(Ok(read)) = strong.queries.join_next() => strong.take(read)?,
            found = &mut look, if space.name == DEFAULT_KEYSPACE => {
                space = found;
                strong.follow(space.strong_parts(prefix.as_bytes()));
                look.set(look_again(space.clone()));
            }
        }
    }
}

/// If the agent is gone for good, its stream of events ends the command.
async fn look_again(space: Space) -> Space {
    sleep(PERIOD).await;
    Space::ask(&space.agent, &space.name).await.unwrap_or(space)
}

/// No events cross between sites, so blocking queries follow all keys there.
async fn watch_site(
    space: &Space,
    prefix: &OsStr,
    json: bool,
    initial: bool,
) -> Result<(), Failure> {
    let mut keys = StrongKeys::start(space, prefix.as_bytes(), json).await;
    if initial {
        lists::keys(space, prefix, &Search::default(), json, true).await?;
    }
    while let Some(read) = keys.queries.join_next().await {
        keys.take(read.map_err(|error| space.agent.failed(&error))?)?;
    }
    Ok(())
}

fn print_event(
    space: &Space,
    prefix: &[u8],
    known: &mut Known,
    text: &[u8],
    json: bool,
) -> Result<(), Failure> {
    let is_watched = |key: &Vec<u8>| key.starts_with(prefix) && !space.is_strong(key);
    let line: Line = read_json(text)?;
    // An agent of 0.9 sends all keys.
    if matches!(&line.record, Record::Key { keyspace, .. } if *keyspace != space.name) {
        return Ok(());
    }
    match known.take(line) {
        Update::Changed(key, _) if json && is_watched(&key) => print_json(text),
        Update::Changed(key, value) if is_watched(&key) => print_change(&key, value),
        Update::Changed(..) | Update::Nothing => Ok(()),
        Update::Gone(keys) => keys.into_iter().filter(is_watched).try_for_each(|key| {
            if !json {
                return print_change(&key, None);
            }
            let (keyspace, key, at_ms) = (&*space.name, Key::of(&key), os::unix_ms());
            print_json(&to_json(&Change { keyspace, key, value: None, index: None, at_ms })?)
        }),
    }
}

fn print_change(key: &[u8], value: Option<String>) -> Result<(), Failure> {
    match value.map(|value| BASE64_STANDARD.decode(value).unwrap_or_default()) {
        Some(value) => print_line(&format!("{} = {}", shown(key), shown(&value))),
        None => print_line(&format!("{} deleted", shown(key))),
    }
}

/// Prints how each listing differs from the last one, so of quick changes only the last shows.
struct StrongKeys {
    agent: Client,
    json: bool,
    parts: Vec<Vec<u8>>,
    /// One for each part.
    queries: JoinSet<Read>,
    /// The `ModifyIndex` of each key.
    known: BTreeMap<Vec<u8>, u64>,
    /// Why the last query failed, so that this is said once.
    trouble: Option<String>,
}

struct Read {
    part: Vec<u8>,
    result: Result<Listing, Failure>,
}

struct Listing {
    index: u64,
    entries: BTreeMap<Vec<u8>, Entry>,
}

/// Like the agent's line for a key on gossip, without an author. A strong key has an index.
#[derive(Serialize)]
#[serde(tag = "type", rename = "key")]
struct Change<'a> {
    keyspace: &'a str,
    #[serde(flatten)]
    key: Key,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    at_ms: u64,
}

impl StrongKeys {
    /// The keys of a part that cannot be read now count as changes once it can.
    async fn start(space: &Space, prefix: &[u8], json: bool) -> StrongKeys {
        let (agent, parts) = (space.agent.with_extra_timeout(Some(2 * WAIT)), Vec::new());
        let (queries, known) = (JoinSet::new(), BTreeMap::new());
        let mut keys = StrongKeys { agent, json, parts, queries, known, trouble: None };
        for part in space.strong_parts(prefix) {
            let entries = read(&keys.agent, &part, 0).await.into_iter().flat_map(|it| it.entries);
            keys.known.extend(entries.map(|(key, entry)| (key, entry.modify_index)));
        }
        keys.follow(space.strong_parts(prefix));
        keys
    }

    fn follow(&mut self, parts: Vec<Vec<u8>>) {
        if parts != self.parts {
            self.queries = JoinSet::new();
            parts.iter().for_each(|part| self.ask(part.clone(), 0, Duration::ZERO));
            self.parts = parts;
        }
    }

    fn ask(&mut self, part: Vec<u8>, index: u64, pause: Duration) {
        let agent = self.agent.clone();
        self.queries.spawn(async move {
            sleep(pause).await;
            Read { result: read(&agent, &part, index).await, part }
        });
    }

    fn take(&mut self, Read { part, result }: Read) -> Result<(), Failure> {
        let Listing { index, entries } = match result {
            Ok(listing) => listing,
            Err(why) => {
                let why = why.to_string();
                if self.trouble.replace(why.clone()).as_ref() != Some(&why) {
                    let what = if self.agent.has_site() { "that site" } else { "strong keys" };
                    print_error(&format!("cannot watch {what}, trying again: {why}"));
                }
                self.ask(part, 0, PERIOD);
                return Ok(());
            }
        };
        self.trouble = None;
        let is_gone =
            |key: &Vec<u8>, _: &mut u64| key.starts_with(&part) && !entries.contains_key(key);
        for (key, _) in Vec::from_iter(self.known.extract_if(.., is_gone)) {
            self.print(&key, None, index)?;
        }
        for (key, Entry { value, modify_index, .. }) in entries {
            if self.known.insert(key.clone(), modify_index) != Some(modify_index) {
                self.print(&key, Some(value.unwrap_or_default()), modify_index)?;
            }
        }
        self.ask(part, index, Duration::ZERO);
        Ok(())
    }

    fn print(&self, key: &[u8], value: Option<String>, index: u64) -> Result<(), Failure> {
        if !self.json {
            return print_change(key, value);
        }
        let (keyspace, key, at_ms) = (DEFAULT_KEYSPACE, Key::of(key), os::unix_ms());
        print_json(&to_json(&Change { keyspace, key, value, index: Some(index), at_ms })?)
    }
}

/// Waits for a change after `index`, unless that is 0.
async fn read(agent: &Client, part: &[u8], index: u64) -> Result<Listing, Failure> {
    let url = format!("{}?recurse&index={index}&wait={}s", strong_path(part), WAIT.as_secs());
    let answer = agent.answer(Method::GET, &url, Bytes::new()).await?;
    let index = answer.headers.get("x-consul-index").and_then(|it| it.to_str().ok()?.parse().ok());
    let entries: Vec<Entry> = read_json(&list_in(answer)?)?;
    Ok(Listing {
        index: index.ok_or_else(|| agent.failed(&"its answer has no index"))?,
        entries: entries.into_iter().map(|entry| (entry.key_bytes(), entry)).collect(),
    })
}
