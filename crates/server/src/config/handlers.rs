//! The `[[handlers]]` tables of the settings file. No flag or variable can name a handler.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde_json::Value;
use tidings::members::MemberChange;
use tidings::queries::{PING, check_name};
use tidings_proto::limits::EVENT_NAME_BYTES_MAX;
use tidings_settings::duration;
use toml::de::{DeTable, DeValue};

use super::program::{self, RUN_EXPECTED};
use super::watch::Watch;
use super::{Loaded, Origin, refuse, slips};
use crate::failure::Failure;
use crate::text;

/// A program, when it runs, and its limits.
#[derive(Clone, Debug, PartialEq)]
pub struct Handler {
    /// Empty if there is a watch.
    pub(crate) on: Vec<Trigger>,
    pub(crate) watch: Option<Watch>,
    /// The program and its arguments; never empty.
    pub(crate) run: Vec<String>,
    pub(crate) timeout: Duration,
    /// A run that writes more to one of its outputs is killed.
    pub(crate) output_bytes: usize,
    /// Runs at the same time.
    pub(crate) concurrency: usize,
    /// Runs that may wait. Further ones are dropped.
    pub(crate) queue: usize,
}

/// What makes a handler run. Without a name, every query or event does.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Trigger {
    Query(Option<String>),
    Event(Option<String>),
    Member(MemberChange),
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trigger::Query(None) => f.write_str("query"),
            Trigger::Query(Some(name)) => write!(f, "query:{name}"),
            Trigger::Event(None) => f.write_str("event"),
            Trigger::Event(Some(name)) => write!(f, "event:{name}"),
            Trigger::Member(change) => write!(f, "member-{change}"),
        }
    }
}

/// A handler, with the origin of each key that its table has.
pub(super) type SourcedHandler = (Handler, Vec<(String, Origin)>);

/// Reads the value of `handlers`, and continues after a mistake. `place` turns an offset in the
/// file into an origin.
pub(super) fn read(
    value: &DeValue<'_>,
    origin: &Origin,
    place: &dyn Fn(usize) -> Origin,
    failures: &mut Vec<Failure>,
) -> Vec<SourcedHandler> {
    let no_table = |origin: &Origin, value: &DeValue<'_>| {
        refuse(origin, "handlers", value.type_str(), "tables that each begin with [[handlers]]")
    };
    let DeValue::Array(tables) = value else {
        failures.push(no_table(origin, value));
        return Vec::new();
    };
    if tables.len() > HANDLERS_MAX {
        let found = tables.len();
        let text = format!("{origin}: {found} handlers: expected at most {HANDLERS_MAX}");
        failures.push(Failure::Misuse(text));
        return Vec::new();
    }
    let mut handlers = Vec::new();
    for table in tables.iter() {
        let origin = place(table.span().start);
        match table.get_ref() {
            DeValue::Table(table) => handlers.extend(read_table(table, &origin, place, failures)),
            other => failures.push(no_table(&origin, other)),
        }
    }
    handlers
}

impl Loaded {
    pub(super) fn add_handler(&mut self, handler: Handler, origins: Vec<(String, Origin)>) {
        let at = self.settings.handlers.len();
        self.origins.extend(origins.into_iter().map(|(key, origin)| (full_key(at, &key), origin)));
        self.settings.handlers.push(handler);
    }

    /// Every key of every handler, with its value and origin.
    pub(super) fn handler_rows(&self) -> Vec<(String, String, String)> {
        let mut rows = Vec::new();
        for (at, handler) in self.settings.handlers.iter().enumerate() {
            let values = [
                Vec::from_iter(handler.on.iter().map(Trigger::to_string)).join(","),
                format!("{:?}", handler.run),
                duration::show(handler.timeout),
                handler.output_bytes.to_string(),
                handler.concurrency.to_string(),
                handler.queue.to_string(),
                handler.watch.as_ref().map_or("", Watch::shown).to_owned(),
            ];
            let unused = if handler.watch.is_some() { &NOT_WITH_WATCH[..] } else { &["watch"] };
            let keys = KEYS.into_iter().map(|(key, _)| key);
            for (key, value) in keys.zip(values).filter(|it| !unused.contains(&it.0)) {
                let key = full_key(at, key);
                let origin = self.origin(&key).to_string();
                rows.push((key, value, origin));
            }
        }
        rows
    }

    /// Warns of handlers that cannot run as they are written.
    pub(super) fn handler_doubts(&self) -> impl Iterator<Item = String> {
        let doubts = move |at| self.program_doubt(at).into_iter().chain(self.taken_queries(at));
        (0..self.settings.handlers.len()).flat_map(doubts)
    }

    fn program_doubt(&self, at: usize) -> Option<String> {
        program::doubt(
            &self.settings.handlers[at].run[0],
            "run",
            &self.origin(&full_key(at, "run")),
        )
    }

    /// The queries of a handler that an earlier one answers.
    fn taken_queries(&self, at: usize) -> Vec<String> {
        let (earlier, on) = (&self.settings.handlers[..at], &self.settings.handlers[at].on);
        // Several handlers for `*` make sense, although only the first gets queries.
        let is_for_all = triggers("*").is_ok_and(|all| all == *on);
        let origin = |at| self.origin(&full_key(at, "on"));
        let taken = |query: &Trigger| {
            let first = earlier.iter().position(|handler| handler.on.contains(query))?;
            Some(format!(
                "{}: on = {:?} never runs, because the handler at {} answers first: remove one, \
                 or give each its own query name",
                origin(at),
                query.to_string(),
                origin(first)
            ))
        };
        let queries = on.iter().filter(|it| !is_for_all && matches!(it, Trigger::Query(_)));
        queries.filter_map(taken).collect()
    }
}

fn read_table(
    table: &DeTable<'_>,
    origin: &Origin,
    place: &dyn Fn(usize) -> Origin,
    failures: &mut Vec<Failure>,
) -> Option<SourcedHandler> {
    let mut handler = Handler {
        on: Vec::new(),
        watch: None,
        run: Vec::new(),
        timeout: Duration::from_secs(30),
        output_bytes: 1 << 20,
        concurrency: 1,
        queue: 1000,
    };
    let (mut origins, failures_before) = (Vec::<(String, Origin)>::new(), failures.len());
    let mut entries: Vec<_> = table.iter().collect();
    entries.sort_by_key(|(key, _)| key.span().start);
    for (key, value) in entries {
        let (origin, key) = (place(key.span().start), text::word(key.get_ref()));
        if origins.iter().any(|(earlier, _)| *earlier == key) {
            failures.push(Failure::Misuse(format!("{origin}: a second {key}: expected only one")));
        }
        failures.extend(set(&mut handler, &key, value.get_ref(), &origin).err());
        origins.push((key, origin));
    }
    let has = |key: &str| origins.iter().any(|(given, _)| given == key);
    for (key, example) in [("on", "query:load"), ("run", "uptime")] {
        if !(has(key) || key == "on" && has("watch")) {
            failures.push(Failure::Misuse(format!(
                "{origin}: [[handlers]] without {key}: expected a line such as {key} = [{example:?}]"
            )));
        }
    }
    for (key, origin) in
        origins.iter().filter(|it| has("watch") && NOT_WITH_WATCH.contains(&&*it.0))
    {
        failures.push(Failure::Misuse(format!(
            "{origin}: {key} beside watch: expected only run, timeout and output_bytes"
        )));
    }
    // Events keep their order by default. Queries have none.
    if !has("concurrency") && handler.on.iter().all(|it| matches!(it, Trigger::Query(_))) {
        handler.concurrency = 4;
    }
    (failures.len() == failures_before).then_some((handler, origins))
}

fn set(
    handler: &mut Handler,
    key: &str,
    value: &DeValue<'_>,
    origin: &Origin,
) -> Result<(), Failure> {
    let wrong = |value: &str, expected: &str| refuse(origin, key, value, expected);
    let number = |range: RangeInclusive<usize>| {
        let read = match value {
            DeValue::Integer(it) => usize::from_str_radix(it.as_str(), it.radix()).ok(),
            other => text::trim(&shown(other)).parse().ok(),
        };
        read.filter(|number| range.contains(number)).ok_or_else(|| {
            let expected = format!("a whole number from {} to {}", range.start(), range.end());
            wrong(&shown(value), &expected)
        })
    };
    match key {
        "on" => {
            let items = strings(value).map_err(|found| wrong(&found, ON_EXPECTED))?;
            let words = items.iter().flat_map(|item| item.split(',')).map(text::trim);
            for word in words.filter(|word| !word.is_empty()) {
                handler.on.extend(triggers(word).map_err(|expected| wrong(word, expected))?);
            }
            if handler.on.is_empty() {
                return Err(wrong("", ON_EXPECTED));
            }
        }
        "watch" => {
            let Value::Object(fields) = as_json(value) else {
                return Err(wrong(&shown(value), WATCH_EXPECTED));
            };
            let refused = |error| Failure::Misuse(format!("{origin}: watch: {error}"));
            handler.watch = Some(Watch::parse(&fields).map_err(refused)?);
        }
        "run" => handler.run = command(value).map_err(|found| wrong(&found, RUN_EXPECTED))?,
        "timeout" => {
            let read = duration::parse(&text::word(&shown(value)));
            handler.timeout = read.filter(|it| TIMEOUTS.contains(it)).ok_or_else(|| {
                wrong(&shown(value), "a duration from 1ms to 24h, such as \"30s\"")
            })?;
        }
        "output_bytes" => handler.output_bytes = number(1..=1 << 30)?,
        "concurrency" => handler.concurrency = number(1..=64)?,
        "queue" => handler.queue = number(1..=10_000)?,
        _ => {
            let advice = slips::advice(key, &KEYS.map(|(key, _)| key));
            return Err(Failure::Misuse(format!(
                "{origin}: unknown key {key:?} in [[handlers]]: {advice}"
            )));
        }
    }
    Ok(())
}

/// The triggers that one word stands for, or what was expected. Names keep their case.
fn triggers(word: &str) -> Result<Vec<Trigger>, &'static str> {
    let (kind, name) = match word.split_once(':') {
        Some((kind, name)) => (kind, Some(text::trim(name))),
        None => (word, None),
    };
    let members = MEMBER_CHANGES.into_iter().map(Trigger::Member);
    let is_event_name = |name: &str| {
        (1..=EVENT_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
    };
    match (text::word(kind).as_str(), name) {
        _ if word.contains('=') => Err("only the part before the =; the program belongs in run"),
        ("query" | "event" | "user", Some("*")) => triggers(kind),
        ("query" | "event" | "user", Some(name)) if name.contains('*') => {
            Err("a whole name, not a pattern: list each name, or leave the name out to get all")
        }
        ("query", Some(PING)) => Err("another name, because every agent answers ping itself"),
        ("query", Some(name)) if check_name(name).is_err() => {
            Err("a name of 1 to 128 bytes without spaces after query:")
        }
        ("query", name) => Ok(vec![Trigger::Query(name.map(str::to_owned))]),
        ("event" | "user", name) if name.is_none_or(is_event_name) => {
            Ok(vec![Trigger::Event(name.map(str::to_owned))])
        }
        ("event" | "user", _) => Err("a name of 1 to 128 bytes after the colon"),
        ("key" | "keyprefix" | "service" | "services" | "nodes" | "checks", _) => {
            Err(WATCH_EXPECTED)
        }
        ("*", None) => Ok(members.chain([Trigger::Event(None), Trigger::Query(None)]).collect()),
        ("member", None) => Ok(members.collect()),
        (kind, None) => {
            let found = Vec::from_iter(members.filter(|it| it.to_string() == kind));
            if found.is_empty() { Err(ON_EXPECTED) } else { Ok(found) }
        }
        (_, Some(_)) => Err(ON_EXPECTED),
    }
}

/// The program and its arguments, or the part that is wrong.
pub(super) fn command(value: &DeValue<'_>) -> Result<Vec<String>, String> {
    let mut words = strings(value)?;
    let Some(program) = words.first_mut() else { return Err(String::new()) };
    *program = text::path(&*program).to_string_lossy().into_owned();
    // One string with spaces is meant for a shell.
    let is_line = matches!(value, DeValue::String(_)) && program.contains(char::is_whitespace);
    if is_line || text::trim(program).is_empty() {
        return Err(program.clone());
    }
    match words.iter().find(|word| word.contains('\0')) {
        Some(word) => Err(word.clone()),
        None => Ok(words),
    }
}

/// A string or a list of strings, or the part that is neither.
fn strings(value: &DeValue<'_>) -> Result<Vec<String>, String> {
    let string = |value: &DeValue<'_>| match value {
        DeValue::String(text) => Ok(text.to_string()),
        other => Err(shown(other)),
    };
    match value {
        DeValue::Array(items) => items.iter().map(|item| string(item.get_ref())).collect(),
        other => Ok(vec![string(other)?]),
    }
}

/// No field of a watch is a number or a date, so these become null.
fn as_json(value: &DeValue<'_>) -> Value {
    match value {
        DeValue::String(text) => text.to_string().into(),
        DeValue::Boolean(flag) => (*flag).into(),
        DeValue::Array(items) => items.iter().map(|item| as_json(item.get_ref())).collect(),
        DeValue::Table(table) => table
            .iter()
            .map(|(key, it)| (key.get_ref().to_string(), as_json(it.get_ref())))
            .collect(),
        _ => Value::Null,
    }
}

fn shown(value: &DeValue<'_>) -> String {
    match value {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(number) => number.to_string(),
        DeValue::Float(number) => number.to_string(),
        other => other.type_str().to_owned(),
    }
}

/// The name of a key in `tidings config show`, where the first handler has the number 1.
fn full_key(at: usize, key: &str) -> String {
    format!("handlers.{}.{key}", at + 1)
}

/// A file with more handlers is refused.
const HANDLERS_MAX: usize = 256;
/// Each key with what the manual says about it.
pub(super) const KEYS: [(&str, &str); 7] = [
    (
        "on",
        "The queries, events or member changes for which the program runs. A handler needs \
         either `on` or `watch`.",
    ),
    (
        "run",
        "The program and its arguments, which no shell reads. A relative path starts at the \
         agent's working directory.",
    ),
    ("timeout", "A longer run is killed. The default is `30s`."),
    (
        "output_bytes",
        "A run that writes more than this to standard output, or to standard error, is killed. \
         The default is 1048576.",
    ),
    (
        "concurrency",
        "How many runs may be active at once. The default is 4 for a handler of queries only, \
         and otherwise 1.",
    ),
    ("queue", "How many runs may wait. The default is 1000."),
    (
        "watch",
        "The data whose changes run the program, in the fields of a Consul watch, such as `{ \
         type = \"key\", key = \"app/color\" }`.",
    ),
];
const NOT_WITH_WATCH: [&str; 3] = ["on", "concurrency", "queue"];
const WATCH_EXPECTED: &str = "a line such as watch = { type = \"key\", key = \"app/color\" }";
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(86_400);
const MEMBER_CHANGES: [MemberChange; 5] = [
    MemberChange::Join,
    MemberChange::Leave,
    MemberChange::Failed,
    MemberChange::Update,
    MemberChange::Reap,
];
const ON_EXPECTED: &str = "query, query:NAME, event, event:NAME, member, member-join, \
    member-leave, member-failed, member-update, member-reap or *";

#[cfg(test)]
mod tests {
    use super::*;

    fn shown_triggers(word: &str) -> Option<String> {
        Some(Vec::from_iter(triggers(word).ok()?.iter().map(Trigger::to_string)).join(" "))
    }

    #[test]
    fn kinds_ignore_case_and_names_keep_it() {
        for (typed, read) in [
            ("Query : Load", "query:Load"),
            ("query:*", "query"),
            ("USER:a:b c", "event:a:b c"),
            ("user", "event"),
            ("Member-Failed", "member-failed"),
            ("*", "member-join member-leave member-failed member-update member-reap event query"),
        ] {
            assert_eq!(shown_triggers(typed).as_deref(), Some(read));
        }
        for bad in ["query:", "query:a b", "query:ping", "event:", "member-join:a", "join", "*:a"] {
            assert_eq!(shown_triggers(bad), None, "{bad}");
        }
        for of_serf in ["user:deploy=deploy.sh", "query:load=uptime -p", "member-join=a.sh"] {
            assert!(triggers(of_serf).unwrap_err().contains("belongs in run"), "{of_serf}");
        }
        for pattern in ["event:deploy-*", "query:*.load", "user:.*"] {
            assert!(triggers(pattern).unwrap_err().contains("not a pattern"), "{pattern}");
        }
    }

    #[test]
    fn a_random_trigger_is_refused_or_reads_back_as_it_is_shown() {
        let pieces = ["query", "User", "member", "-join", ":", ":", "*", " ", "ü", "\n", "\0", ""];
        let mut random = blake3::Hasher::new().update(b"triggers").finalize_xof();
        let mut accepted = 0;
        for _ in 0..20_000 {
            let mut bytes = [0; 4];
            random.fill(&mut bytes);
            let word = bytes.map(|byte| pieces[usize::from(byte) % pieces.len()]).concat();
            for trigger in triggers(&word).unwrap_or_default() {
                assert_eq!(triggers(&trigger.to_string()), Ok(vec![trigger]), "{word:?}");
                accepted += 1;
            }
        }
        assert!(accepted > 500, "{accepted}");
    }
}
