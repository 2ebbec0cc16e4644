//! The actions of a scenario, and their keys in `[[at]]`.

use std::time::Duration;

use tidings_sim::network::Conditions;

use super::document::{Entry, Item, ScenarioError, Section, Value};
use super::keys::{self, Key, VERBS, Verb};
use super::network;
use super::selection::{Roster, Selection};
use super::value::{self, DURATION, PROBABILITY};

/// One `[[at]]` table.
#[derive(Clone, Debug)]
pub struct Action {
    pub line: usize,
    pub verb: &'static str,
    /// Time of the first occurrence, from the start.
    pub at: Duration,
    /// The action is undone after this time.
    pub lasts: Option<Duration>,
    /// Repeats at this interval, until `until` (inclusive).
    pub every: Option<Duration>,
    pub until: Duration,
    pub what: ActionKind,
}

#[derive(Clone, Debug)]
pub enum ActionKind {
    Write {
        by: Actor,
        keyspace: String,
        key: String,
        value: Fill,
    },
    Delete {
        by: Actor,
        keyspace: String,
        key: String,
    },
    Read {
        by: Actor,
        keyspace: String,
        key: String,
    },
    Event {
        by: Actor,
        name: String,
        payload: String,
    },
    Tag {
        by: Actor,
        set: Vec<(String, String)>,
    },
    /// Gives each of the nodes this many more instances of services.
    Offer {
        who: Selection,
        instances: usize,
    },
    /// Changes this many instances of one node.
    Deploy {
        by: Actor,
        instances: usize,
    },
    /// New machines with new names and addresses take the places of the nodes.
    Replace {
        who: Selection,
        farewell: Farewell,
    },
    /// The nodes pass on no signed document but their own.
    Withhold(Selection),
    /// The process dies, and its disk remains.
    Crash(Selection),
    /// The machine is lost with its disk.
    Destroy(Selection),
    Restart(Selection),
    Leave(Selection),
    /// Starts nodes that are marked `later`, and lets them join.
    Join(Selection),
    /// Like SIGSTOP.
    Pause(Selection),
    /// The machine stops, including its monotonic clock.
    Suspend(Selection),
    Resume(Selection),
    /// Each input takes this long.
    Slow {
        who: Selection,
        service: Duration,
    },
    Clock {
        who: Selection,
        change: Clock,
    },
    /// Writes to disk fail.
    Disk(Selection),
    /// Separates the sides from each other. Nodes that are not named form another side.
    Split(Vec<Selection>),
    Cut {
        from: Selection,
        to: Selection,
        both: bool,
        datagrams: bool,
        streams: bool,
    },
    Lossy {
        who: Selection,
        sent: f64,
        received: f64,
    },
    /// Changes the conditions for all nodes.
    Network(Conditions),
    /// Ends all partitions and cuts.
    Heal,
    /// Crashes this many of the nodes per second, and restarts them later.
    Churn {
        who: Selection,
        rate: f64,
        down: Duration,
    },
    Lie {
        who: Selection,
        lie: Lie,
        rate: f64,
        victims: Selection,
    },
}

/// How a node ends that is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Farewell {
    Leave,
    /// It stops answering without a word.
    Vanish,
}

/// The node that acts, or any running node if none is named.
pub type Actor = Option<Selection>;

#[derive(Clone, Debug, PartialEq)]
pub enum Fill {
    Text(String),
    Bytes(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Clock {
    /// Changes the wall clock by this many milliseconds.
    Step(i64),
    /// Changes each clock by a random amount of at most this many milliseconds.
    Skew(i64),
    /// Makes clocks run faster by this many parts per million.
    Drift(i64),
}

/// What a malicious member does in addition to its normal work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lie {
    /// Sends random bytes, some of them with a valid checksum of the cluster.
    Garbage,
    /// Sends packets that it has received again, to any node.
    Replay,
    /// Sends pings, and requests to ping nodes that do not exist.
    Flood,
    /// Claims that victims do not answer, in its own name and in that of others.
    Accuse,
    /// Announces victims with incarnations that they never had.
    Incarnations,
}

const COMMON: [&str; keys::TIMING.len()] = keys::names(&keys::TIMING);

/// The maximum number of repetitions. More are probably a wrong unit.
const FIRINGS_MAX: u128 = 100_000;

const INSTANCES_MAX: u64 = 1000;

/// The context for reading actions.
pub struct ActionContext<'a> {
    pub roster: &'a Roster,
    pub duration: Duration,
    pub conditions: Conditions,
}

/// Reads one `[[at]]` table.
pub fn read(
    top: &Section<'_>,
    item: &Item,
    context: &ActionContext<'_>,
) -> Result<Action, ScenarioError> {
    let refuse = |line: usize, what: String| Err(top.document.refuse(line, what));
    let Value::Table(entries) = &item.value else {
        return refuse(item.line, "at: expected [[at]] tables".to_owned());
    };
    let mut said = entries.iter().filter_map(|e| VERBS.iter().find(|v| v.key.name == e.key));
    let Some(&Verb { key: Key { name: verb, .. }, options, can_be_undone }) = said.next() else {
        let known = VERBS.map(|v| v.key.name).join(", ");
        let found = entries.iter().find(|e| !COMMON.contains(&e.key.as_str()));
        let (line, found) = match found {
            Some(e) => (e.line, format!("unknown key {:?} in [[at]]", e.key)),
            None => (item.line, "[[at]] does nothing".to_owned()),
        };
        return refuse(line, format!("{found}: expected t and one of {known}"));
    };
    if let Some(second) = said.next().map(|v| v.key.name) {
        return refuse(
            item.line,
            format!("{verb} and {second} in one [[at]]: expected one of them"),
        );
    }
    let options = options.iter().map(|key| key.name);
    let keys: Vec<&str> = COMMON.into_iter().chain([verb]).chain(options).collect();
    let section = Section::new(top.document, item, "at.", &keys)?;
    let action = Action {
        line: item.line,
        verb,
        at: section.required("t", DURATION, value::duration)?,
        lasts: section.optional("for", DURATION, value::span)?,
        every: section.optional("every", DURATION, value::span)?,
        until: section.optional("until", DURATION, value::duration)?.unwrap_or(context.duration),
        what: what(&section, verb, context)?,
    };
    check_times(&section, &action, can_be_undone, context.duration)?;
    Ok(action)
}

impl Action {
    /// The time of the last occurrence.
    pub fn last(&self) -> Duration {
        match self.every {
            None => self.at,
            Some(every) => {
                let times = self.until.saturating_sub(self.at).as_nanos() / every.as_nanos();
                self.at + Duration::from_nanos((times * every.as_nanos()) as u64)
            }
        }
    }

    /// The time when the action is undone for the last time.
    pub fn over(&self) -> Duration {
        self.last().saturating_add(self.lasts.unwrap_or_default())
    }
}

fn check_times(
    section: &Section<'_>,
    action: &Action,
    undone: bool,
    duration: Duration,
) -> Result<(), ScenarioError> {
    let line = |key: &str| section.item(key).map_or(section.line, |item| item.line);
    let show = tidings_settings::duration::show;
    let refuse = |key: &str, what: String| Err(section.document.refuse(line(key), what));
    let end = show(duration);
    if action.at > duration {
        let at = show(action.at);
        return refuse("t", format!("at.t = \"{at}\": expected at most the duration of {end}"));
    }
    if action.lasts.is_some() && !undone {
        let verb = action.verb;
        return refuse("for", format!("at.for with {verb}: expected no `for`: it does not end"));
    }
    if section.item("until").is_some() && action.every.is_none() {
        return refuse("until", "at.until without every: expected both".to_owned());
    }
    if action.until < action.at || action.until > duration {
        let (until, at) = (show(action.until), show(action.at));
        return refuse(
            "until",
            format!("at.until = \"{until}\": expected {at} (t) to {end} (the duration)"),
        );
    }
    if action.over() > duration {
        let (over, last) = (show(action.over()), show(action.last()));
        let what = format!(
            "at.for: what begins at {last} ends at {over}: expected at most the duration of {end}"
        );
        return refuse("for", what);
    }
    if let Some(every) = action.every {
        if (action.until - action.at).as_nanos() / every.as_nanos() > FIRINGS_MAX {
            let every = show(every);
            return refuse(
                "every",
                format!("at.every = \"{every}\": expected at most {FIRINGS_MAX} times"),
            );
        }
        if action.lasts.is_some_and(|lasts| lasts > every) {
            let every = show(every);
            return refuse("for", format!("at.for: expected at most every = {every}"));
        }
    }
    Ok(())
}

fn what(
    section: &Section<'_>,
    verb: &str,
    context: &ActionContext<'_>,
) -> Result<ActionKind, ScenarioError> {
    let who = || Selection::read(section, verb, context.roster);
    Ok(match verb {
        "write" | "delete" | "read" | "event" | "tag" | "deploy" => {
            return by_user(section, verb, context);
        }
        "offer" => ActionKind::Offer { who: who()?, instances: instances(section, "instances")? },
        "replace" => ActionKind::Replace { who: who()?, farewell: farewell(section)? },
        "withhold" => ActionKind::Withhold(who()?),
        "crash" => ActionKind::Crash(who()?),
        "destroy" => ActionKind::Destroy(who()?),
        "restart" => ActionKind::Restart(who()?),
        "leave" => ActionKind::Leave(who()?),
        "join" => ActionKind::Join(who()?),
        "pause" => ActionKind::Pause(who()?),
        "suspend" => ActionKind::Suspend(who()?),
        "resume" => ActionKind::Resume(who()?),
        "slow" => ActionKind::Slow {
            who: who()?,
            service: section.required("service", DURATION, value::span)?,
        },
        "clock" => ActionKind::Clock { who: who()?, change: clock(section)? },
        "disk_fails" => ActionKind::Disk(who()?),
        "split" => ActionKind::Split(split(section, context)?),
        "cut" => cut(section, context)?,
        "lossy" => {
            let p = |key| section.optional(key, PROBABILITY, value::probability);
            let (sent, received) = (p("sent")?.unwrap_or(0.0), p("received")?.unwrap_or(0.0));
            ActionKind::Lossy { who: who()?, sent, received }
        }
        "network" => {
            let inner = section.table("network", "at.network.", &network::CONDITIONS)?;
            let inner = inner.expect("the verb was found");
            ActionKind::Network(network::conditions(&inner, context.conditions)?)
        }
        "heal" => {
            section.required("heal", "true", |v| value::flag(v).filter(|f| *f))?;
            ActionKind::Heal
        }
        "churn" => ActionKind::Churn {
            who: who()?,
            rate: section.required("rate", "crashes a second, above 0 to 1000", |v| {
                value::positive(v).filter(|r| *r <= 1000.0)
            })?,
            down: section.required("down", DURATION, value::span)?,
        },
        _ => lie(section, context)?,
    })
}

fn by_user(
    section: &Section<'_>,
    verb: &str,
    context: &ActionContext<'_>,
) -> Result<ActionKind, ScenarioError> {
    let by = match section.item("by") {
        Some(_) => Some(Selection::read(section, "by", context.roster)?),
        None => None,
    };
    if verb == "deploy" {
        return Ok(ActionKind::Deploy { by, instances: instances(section, verb)? });
    }
    let named = |what| section.required(verb, what, |v| value::text(v).filter(|t| !t.is_empty()));
    if verb == "tag" {
        let item = section.item("tag").expect("the verb was found");
        let expected = "a table of texts, as in { role = \"web\" }";
        let Value::Table(entries) = &item.value else {
            return Err(section.refuse_value("tag", item, expected));
        };
        let pair = |e: &Entry| Some((e.key.clone(), value::text(&e.item.value)?));
        let set: Option<Vec<(String, String)>> = entries.iter().map(pair).collect();
        let set = set.filter(|s| !s.is_empty());
        return Ok(ActionKind::Tag {
            by,
            set: set.ok_or_else(|| section.refuse_value("tag", item, expected))?,
        });
    }
    if verb == "event" {
        let payload = section.optional("payload", "a text", value::text)?.unwrap_or_default();
        return Ok(ActionKind::Event { by, name: named("the name of an event")?, payload });
    }
    let key = named("a key")?;
    let keyspace = section.optional("keyspace", "the name of a keyspace", value::text)?;
    let keyspace = keyspace.unwrap_or_else(|| "kv".to_owned());
    if verb == "delete" {
        return Ok(ActionKind::Delete { by, keyspace, key });
    }
    if verb == "read" {
        return Ok(ActionKind::Read { by, keyspace, key });
    }
    let text = section.optional("value", "a text", value::text)?;
    let most = tidings_proto::limits::VALUE_BYTES_MAX as u64;
    let bytes = section.optional("bytes", &format!("0 to {most}"), value::whole(0, most))?;
    let value = match (text, bytes) {
        (Some(_), Some(_)) => {
            let what = "at.value and at.bytes: expected one of them".to_owned();
            return Err(section.document.refuse(section.line, what));
        }
        (Some(text), None) => Fill::Text(text),
        (None, bytes) => Fill::Bytes(bytes.unwrap_or(16) as usize),
    };
    Ok(ActionKind::Write { by, keyspace, key, value })
}

fn instances(section: &Section<'_>, key: &str) -> Result<usize, ScenarioError> {
    let expected = format!("a number of instances from 1 to {INSTANCES_MAX}");
    Ok(section.required(key, &expected, value::whole(1, INSTANCES_MAX))? as usize)
}

fn farewell(section: &Section<'_>) -> Result<Farewell, ScenarioError> {
    let read = |word: &Value| match value::text(word)?.as_str() {
        "leave" => Some(Farewell::Leave),
        "vanish" => Some(Farewell::Vanish),
        _ => None,
    };
    Ok(section.optional("ends", "\"leave\" or \"vanish\"", read)?.unwrap_or(Farewell::Leave))
}

fn clock(section: &Section<'_>) -> Result<Clock, ScenarioError> {
    const SIGNED: &str = "a duration such as \"5s\" or \"-10m\"";
    const PPM: &str = "a whole number from -100000 to 100000";
    let ppm = |v: &Value| match v {
        Value::Whole(n) => Some(*n).filter(|n| n.abs() <= 100_000),
        _ => None,
    };
    let step = section.optional("step", SIGNED, value::signed_ms)?;
    let skew = section.optional("skew", DURATION, value::signed_ms)?;
    let drift = section.optional("drift_ppm", PPM, ppm)?;
    match (step, skew, drift) {
        (Some(ms), None, None) => Ok(Clock::Step(ms)),
        (None, Some(ms), None) => Ok(Clock::Skew(ms.abs())),
        (None, None, Some(ppm)) => Ok(Clock::Drift(ppm)),
        _ => {
            let what = "at.clock: expected one of step, skew, drift_ppm".to_owned();
            Err(section.document.refuse(section.line, what))
        }
    }
}

/// A list of sides. A single text is one side, and all other nodes are the other.
fn split(
    section: &Section<'_>,
    context: &ActionContext<'_>,
) -> Result<Vec<Selection>, ScenarioError> {
    let item = section.item("split").expect("the verb was found");
    let refuse = |line, why: String| section.document.refuse(line, format!("at.split: {why}"));
    match &item.value {
        Value::List(sides) if sides.len() <= 1000 => sides
            .iter()
            .map(|side| {
                Selection::of_item(side, context.roster).map_err(|why| refuse(side.line, why))
            })
            .collect(),
        Value::List(_) => Err(refuse(item.line, "expected at most 1000 sides".to_owned())),
        _ => Ok(vec![Selection::read(section, "split", context.roster)?]),
    }
}

fn cut(section: &Section<'_>, context: &ActionContext<'_>) -> Result<ActionKind, ScenarioError> {
    const ONLY: &str = "\"datagrams\" or \"streams\"";
    let shapes = |v: &Value| match value::text(v)?.as_str() {
        "datagrams" => Some((true, false)),
        "streams" => Some((false, true)),
        _ => None,
    };
    let (datagrams, streams) = section.optional("only", ONLY, shapes)?.unwrap_or((true, true));
    let to = match section.item("to") {
        Some(_) => Selection::read(section, "to", context.roster)?,
        None => Selection::all(context.roster),
    };
    let both = section.optional("both", "true or false", value::flag)?.unwrap_or(false);
    let from = Selection::read(section, "cut", context.roster)?;
    Ok(ActionKind::Cut { from, to, both, datagrams, streams })
}

fn lie(section: &Section<'_>, context: &ActionContext<'_>) -> Result<ActionKind, ScenarioError> {
    const DOES: &str = "\"garbage\", \"replay\", \"flood\", \"accuse\" or \"incarnations\"";
    let kind = |v: &Value| match value::text(v)?.as_str() {
        "garbage" => Some(Lie::Garbage),
        "replay" => Some(Lie::Replay),
        "flood" => Some(Lie::Flood),
        "accuse" => Some(Lie::Accuse),
        "incarnations" => Some(Lie::Incarnations),
        _ => None,
    };
    let rate = section.optional("rate", "packets a second, above 0 to 100000", |v| {
        value::positive(v).filter(|r| *r <= 100_000.0)
    })?;
    let victims = match section.item("victims") {
        Some(_) => Selection::read(section, "victims", context.roster)?,
        None => Selection::all(context.roster),
    };
    Ok(ActionKind::Lie {
        who: Selection::read(section, "liar", context.roster)?,
        lie: section.required("does", DOES, kind)?,
        rate: rate.unwrap_or(10.0),
        victims,
    })
}

pub(super) fn first_offer(actions: &[Action]) -> Option<Duration> {
    let offers = actions.iter().filter(|action| matches!(action.what, ActionKind::Offer { .. }));
    offers.map(|action| action.at).min()
}

/// Refuses actions that could have no effect, so that no scenario passes without having tried them.
pub(super) fn check_needs(
    top: &Section<'_>,
    actions: &[Action],
    signs: bool,
) -> Result<(), ScenarioError> {
    let offered_at = first_offer(actions);
    for action in actions {
        let needed = match action.what {
            ActionKind::Withhold(_) if !signs => "signatures = \"require\"",
            ActionKind::Deploy { .. } if offered_at.is_none_or(|at| at >= action.last()) => {
                "an earlier at.offer"
            }
            _ => continue,
        };
        let what = format!("at.{} without {needed}: expected both", action.verb);
        return Err(top.document.refuse(action.line, what));
    }
    Ok(())
}

/// Refuses a scenario in which more nodes die than exist.
pub fn check_deaths(
    top: &Section<'_>,
    actions: &[Action],
    nodes: usize,
) -> Result<(), ScenarioError> {
    let mut dead = 0;
    for action in actions {
        match &action.what {
            ActionKind::Crash(who) | ActionKind::Destroy(who) | ActionKind::Leave(who)
                if action.lasts.is_none() =>
            {
                let times = action.every.map_or(1, |every| {
                    ((action.until - action.at).as_nanos() / every.as_nanos()) as usize + 1
                });
                dead += who.most() * times;
                if dead > nodes {
                    let what = format!(
                        "at.{}: {dead} nodes are dead by then: expected at most the {nodes} there \
                         are",
                        action.verb
                    );
                    return Err(top.document.refuse(action.line, what));
                }
            }
            ActionKind::Restart(who) | ActionKind::Join(who) => {
                dead = dead.saturating_sub(who.most());
            }
            _ => {}
        }
    }
    Ok(())
}
