//! `tidings monitor`: prints the events of the cluster.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings_server::api::members::Member;
use tidings_server::api::watch::{self, Line, Record};
use tidings_server::failure::Failure;

use super::client::{Client, segment};
use super::input::read_json;
use super::output::{plain, print_json, print_line, shown, timestamp};
use super::running::follow;

#[derive(clap::Args, Debug)]
#[command(after_help = "\
    It shows gossip keys, but no strong keys. If it loses its agent, it reconnects, and prints \
    the present state and the events that it has missed. It fails after a minute without an \
    agent.")]
pub(crate) struct Flags {
    #[arg(long, value_name = "KINDS", help = kinds(), value_parser = super::flags::word)]
    types: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
}

fn kinds() -> String {
    format!("Only these kinds, separated by commas: {}", watch::TYPES.join(", "))
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    let types = flags.types.as_deref().unwrap_or("");
    follow(async {
        let mut lines = agent.watch(&format!("types={}", segment(types))).await?;
        let mut seen = Seen::default();
        loop {
            let text = lines.next().await?;
            let line: Line = read_json(&text)?;
            if !seen.is_new(&line) {
                continue;
            }
            if flags.json {
                print_json(&text)?;
            } else {
                let what =
                    describe(line.record).unwrap_or_else(|| String::from_utf8_lossy(&text).into());
                print_line(&format!("{:.3} {}", timestamp(line.at_ms), plain(&what)))?;
            }
        }
    })
}

/// Leaves out what happened before the command began, and the events that a resumption repeats.
#[derive(Default)]
struct Seen {
    /// The `seq` of the first snapshot until the next one, and when it came.
    first: Option<(Option<u64>, Instant)>,
    /// The last `event_seq` of each origin.
    events: BTreeMap<String, u64>,
}

impl Seen {
    fn is_new(&mut self, line: &Line) -> bool {
        let Some((first_seq, began)) = &mut self.first else {
            self.first = Some((Some(line.seq), Instant::now()));
            return true;
        };
        match &line.record {
            Record::Lagged { .. } | Record::Snapshot { .. } => {
                *first_seq = None;
                true
            }
            Record::Event { origin, event_seq, age_ms, .. } => {
                let last = self.events.entry(origin.clone()).or_default();
                let is_next = *event_seq > *last;
                *last = (*last).max(*event_seq);
                is_next && age_ms.is_none_or(|age| Duration::from_millis(age) < began.elapsed())
            }
            _ => *first_seq != Some(line.seq),
        }
    }
}

/// Returns `None` for a type that this release does not know.
fn describe(record: Record) -> Option<String> {
    Some(match record {
        Record::Snapshot { members } => snapshot(&members),
        Record::Member { change, member } => format!("{change:<8} {} {}", member.name, member.addr),
        Record::Event { name, from, payload, .. } => {
            format!("event    {name} from {from}: {}", decoded(&payload))
        }
        Record::Key { keyspace, key, value, .. } => {
            let key = shown(&key.into_bytes());
            match value {
                None => format!("key      {keyspace}/{key} deleted"),
                Some(value) => format!("key      {keyspace}/{key} = {}", decoded(&value)),
            }
        }
        Record::Flag { name, value: Some(value), .. } => format!("flag     {name} = {value}"),
        Record::Flag { name, value: None, .. } => format!("flag     {name} deleted"),
        Record::Alarm { text, .. } => format!("alarm    {text}"),
        Record::Cut { gone, alive } => {
            let (count, names) = (gone.len(), gone.join(", "));
            format!("cut      {count} members lost together, {alive} alive: {names}")
        }
        Record::Owning { owning } => format!("owning   {owning}"),
        Record::TakeOver(told) if !told.may_hold => "holding  not allowed".to_owned(),
        Record::TakeOver(told) => {
            let names = Vec::from_iter(told.free.into_iter().map(|member| member.name));
            let free = if names.is_empty() { "nobody".to_owned() } else { names.join(", ") };
            format!("holding  allowed; may take over from {free}")
        }
        Record::Conflict(lost) => {
            let (space, key) = (lost.keyspace, shown(&lost.key.into_bytes()));
            format!("conflict {space}/{key}: a concurrent write lost (`tidings kv conflicts`)")
        }
        Record::Lagged { missed: 0 } => "lagged   the present state follows".to_owned(),
        Record::Lagged { missed } => format!("lagged   {missed} events were lost"),
        Record::Synced | Record::Unknown => return None,
    })
}

fn snapshot(members: &[Member]) -> String {
    let mut counts = BTreeMap::<&str, usize>::new();
    for member in members {
        *counts.entry(&member.status).or_default() += 1;
    }
    let counts: Vec<String> = counts.iter().map(|(status, n)| format!("{n} {status}")).collect();
    format!("members  {}", counts.join(", "))
}

/// Decodes Base64 for a terminal, at most one line.
pub(super) fn decoded(value: &str) -> String {
    let bytes = BASE64_STANDARD.decode(value).unwrap_or_default();
    let text = shown(&bytes);
    match text.char_indices().nth(200) {
        Some((cut, _)) => format!("{}... ({} bytes)", &text[..cut], bytes.len()),
        None => text,
    }
}
