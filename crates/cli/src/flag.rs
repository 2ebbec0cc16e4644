//! `tidings flag`: changes and shows flags.

use std::time::Duration;

use clap::Subcommand;
use hyper::Method;
use hyper::body::Bytes;
use serde_json::{Value, json};
use tidings_server::api::flags::{self as api, AlarmRequest, SetRequest, Stage, StageRequest};
use tidings_server::failure::Failure;

use super::client::{Client, Known, Update, segment};
use super::flags::{how_many, timeout, word};
use super::input::read_json;
use super::output::{confirm, plain, print_json, print_line, table, to_json, warn};
use super::running::{block_on, follow};
use super::selector::Selector;

#[derive(Subcommand, Debug)]
pub(crate) enum Flag {
    /// Print the flag's value at the agent's node.
    Get {
        /// The name of the flag.
        name: String,
        /// Print the type, the base value and the stage too, as JSON.
        #[arg(long)]
        json: bool,
    },
    /// List all flags.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Give a flag one value on all nodes at once. This cancels any rollout.
    Set {
        /// The name of the flag.
        name: String,
        /// The new value.
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// bool, integer, number, text or json [default: the flag's type, text for a new flag].
        #[arg(long = "type", value_name = "TYPE", value_parser = word)]
        kind: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Roll out a new value to a percentage of the nodes. Run it again to change the percentage.
    ///
    /// The rollout stops by itself when a node that has the new value fails, unless --tolerate
    /// allows that.
    #[command(mut_arg("patterns", |it| it.help("Only zone=NAME, which is the same as --zone")))]
    Stage {
        /// The name of the flag.
        name: String,
        /// The new value.
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// Share of the nodes, which are selected by name.
        #[arg(long, value_name = "PERCENT", default_value_t = 100.0, value_parser = percent)]
        percent: f64,
        /// Continue until more than this share of the selected nodes have failed, at most 50
        /// [default: 0].
        #[arg(long, value_name = "PERCENT", value_parser = tolerance)]
        tolerate: Option<f64>,
        /// Stop when this service turns critical on the selected nodes. Only those that run it
        /// count.
        #[arg(long = "service", value_name = "NAME")]
        watched: Option<String>,
        #[command(flatten)]
        selector: Selector,
        #[command(flatten)]
        wait: Wait,
    },
    /// Give all nodes the staged value, and print the one that it replaces.
    Promote {
        /// The name of the flag.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// End the staged rollout: all nodes return to the old value.
    Rollback {
        /// The name of the flag.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Stop the staged rollout because of a fault: all nodes return to the old value.
    Alarm {
        /// The name of the flag.
        name: String,
        /// What is wrong. `flag list` shows it.
        reason: String,
    },
    /// Delete a flag.
    Delete {
        /// The name of the flag.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Print each change of a flag's value at the agent's node.
    Watch {
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
}

/// How long a change waits for other members.
#[derive(clap::Args, Debug, Default)]
pub(crate) struct Wait {
    /// Wait until this many members have the change: all, certified, quorum, a share such as 0.9,
    /// or a count.
    #[arg(long, value_name = "HOW_MANY", value_parser = how_many)]
    receipt: Option<String>,
    /// How long to wait for them, such as 5s [default: three times as long as an update takes to
    /// reach all nodes].
    #[arg(long, value_name = "DURATION", requires = "receipt", value_parser = timeout)]
    timeout: Option<Duration>,
}

pub(crate) fn run(agent: &Client, command: Flag) -> Result<(), Failure> {
    match command {
        Flag::Get { name, json } => get(agent, &name, json),
        Flag::List { json } => list(agent, json),
        Flag::Watch { json } => follow(watch(agent, json)),
        Flag::Set { name, value, kind, wait } => {
            let asked = to_json(&SetRequest { r#type: kind, value: value.into() })?;
            send_change(agent, (Method::PUT, &path(&name, "")), asked, &wait)
        }
        Flag::Stage { name, value, percent, tolerate, watched: service, selector, wait } => {
            if !(0.01..=100.0).contains(&percent) {
                let text = format!("--percent {percent}: expected 0.01 to 100");
                return Err(Failure::Misuse(text));
            }
            let zone = selector.only_zone()?;
            let asked =
                to_json(&StageRequest { value: value.into(), percent, zone, tolerate, service })?;
            send_change(agent, (Method::PUT, &path(&name, "/stage")), asked, &wait)?;
            report_stage(agent, &name)
        }
        Flag::Promote { name, wait } => {
            let old: api::Flag = read_json(&block_on(agent.get(&path(&name, "")))?)?;
            send_change(agent, (Method::PUT, &path(&name, "/promote")), Vec::new(), &wait)?;
            print_line(&format!("promoted; the value before was {}", shown(&old.base)))
        }
        Flag::Rollback { name, wait } => {
            send_change(agent, (Method::PUT, &path(&name, "/rollback")), Vec::new(), &wait)
        }
        Flag::Alarm { name, reason } => {
            let asked = to_json(&AlarmRequest { reason })?;
            send_change(agent, (Method::PUT, &path(&name, "/alarm")), asked, &Wait::default())
        }
        Flag::Delete { name, wait } => {
            send_change(agent, (Method::DELETE, &path(&name, "")), Vec::new(), &wait)
        }
    }
}

fn send_change(
    agent: &Client,
    (method, path): (Method, &str),
    body: Vec<u8>,
    wait: &Wait,
) -> Result<(), Failure> {
    let body = Bytes::from(body);
    match &wait.receipt {
        None => block_on(agent.call(method, path, body)).map(|_| ()),
        Some(receipt) => {
            let wanted = (receipt.as_str(), wait.timeout, false);
            super::receipt::write(agent, (method, path), body, wanted, false)
        }
    }
}

/// Says how many members the stage has chosen. A misspelt zone chooses none.
fn report_stage(agent: &Client, name: &str) -> Result<(), Failure> {
    let flag = block_on(agent.get(&path(name, ""))).and_then(|json| read_json::<api::Flag>(&json));
    match flag.map(|flag| flag.stage) {
        Ok(Some(stage)) if stage.members == Some(0) => warn(&format!(
            "staged {}, so no member has the new value yet: raise --percent, or if you have named \
             a zone, look it up in `tidings members`",
            describe_stage(&stage)
        )),
        Ok(Some(stage)) => confirm(&format!("staged {}", describe_stage(&stage)))?,
        Ok(None) => warn("another change has ended the stage already"),
        Err(failure) => warn(&format!("staged, but the members cannot be counted: {failure}")),
    }
    Ok(())
}

fn percent(typed: &str) -> Result<f64, &'static str> {
    let number = typed.strip_suffix('%').unwrap_or(typed);
    number.trim().parse().map_err(|_| "expected a percentage from 0.01 to 100")
}

fn tolerance(typed: &str) -> Result<f64, &'static str> {
    let share = percent(typed).ok().filter(|share| (0.0..=50.0).contains(share));
    share.ok_or("expected a percentage from 0 to 50")
}

fn get(agent: &Client, name: &str, json: bool) -> Result<(), Failure> {
    let answer = block_on(agent.get(&path(name, "")))?;
    if json {
        return print_json(&answer);
    }
    let record: api::Flag = read_json(&answer)?;
    print_line(&shown(&record.value))
}

fn list(agent: &Client, json: bool) -> Result<(), Failure> {
    let answer = block_on(agent.get("/v1/tidings/flags"))?;
    if json {
        return print_json(&answer);
    }
    let records: Vec<api::Flag> = read_json(&answer)?;
    let rows = records.iter().map(|record| {
        let stage = record.stage.as_ref().map_or(String::new(), describe_stage);
        vec![plain(&record.name), record.r#type.clone(), shown(&record.value), stage]
    });
    print_line(&table(&["NAME", "TYPE", "VALUE HERE", "STAGE"], rows.collect()))
}

async fn watch(agent: &Client, json: bool) -> Result<(), Failure> {
    let (mut lines, mut known) = (agent.watch("types=flag&synced").await?, Known::default());
    loop {
        let line = lines.next().await?;
        match known.take(read_json(&line)?) {
            Update::Nothing => {}
            Update::Changed(..) if json => print_json(&line)?,
            Update::Changed(name, value) => print_change(&name, value)?,
            Update::Gone(names) if json => {
                for name in names.iter().map(|name| String::from_utf8_lossy(name)) {
                    let line = json!({ "type": "flag", "name": name, "value": null,
                        "value_type": null, "typed": null, "at_ms": tidings_server::os::unix_ms() });
                    print_json(&to_json(&line)?)?;
                }
            }
            Update::Gone(names) => names.iter().try_for_each(|name| print_change(name, None))?,
        }
    }
}

fn print_change(name: &[u8], value: Option<String>) -> Result<(), Failure> {
    let name = String::from_utf8_lossy(name);
    print_line(&plain(&match value {
        Some(value) => format!("{name} = {value}"),
        None => format!("{name} deleted"),
    }))
}

fn describe_stage(stage: &Stage) -> String {
    let zone = stage.zone.as_ref().map_or(String::new(), |zone| format!(" of zone {zone}"));
    // No member has the value of a stage that was stopped.
    let counts = stage.members.zip(stage.members_total).filter(|_| stage.stopped.is_none());
    let members = counts.map_or(String::new(), |(some, all)| format!(" ({some} of {all} members)"));
    let tolerance =
        stage.tolerate.map_or(String::new(), |share| format!(", of which {share} % may fail"));
    let failures = match stage.failed {
        None | Some(0) => String::new(),
        Some(count) => format!(" ({count} failed so far)"),
    };
    let service = stage.service.as_ref().map_or(String::new(), |it| format!(", watching {it}"));
    let text = format!(
        "{} at {} %{zone}{members}{tolerance}{failures}{service}",
        shown(&stage.value),
        stage.percent
    );
    match &stage.stopped {
        Some(reasons) => plain(&format!("stopped ({}): {text}", reasons.join("; "))),
        None => plain(&text),
    }
}

fn shown(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), plain)
}

fn path(name: &str, end: &str) -> String {
    format!("/v1/tidings/flags/{}{end}", segment(name))
}
