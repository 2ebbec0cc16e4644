//! The status of the log as text.

use crate::api::consensus::{Prefix, Status, Voter};
use crate::cli::{counted, plain, table};

pub(super) fn status(status: &Status) -> String {
    let Status { log, term, index, keys, sessions, .. } = status;
    let leader = status.leader.as_deref().unwrap_or("NONE: there is no quorum");
    let mib = status.bytes as f64 / f64::from(1024 * 1024);
    let (keys, sessions) = (counted(keys, "key"), counted(sessions, "session"));
    let prefix = |it: &Prefix| format!("{}{}", it.prefix, if it.open { "" } else { " (closing)" });
    let prefixes: Vec<String> = status.prefixes.iter().map(prefix).collect();
    let mut lines = vec![
        ("leader", leader.to_owned()),
        ("log", format!("{log}  term {term}  index {index}")),
        ("state", format!("{keys}  {sessions}  {mib:.1} MiB")),
        ("prefixes", if prefixes.is_empty() { "-".to_owned() } else { prefixes.join("  ") }),
    ];
    if !status.predecessors.is_empty() {
        lines.push(("replaces", status.predecessors.join("  ")));
    }
    if status.withholds_locks {
        lines.push(("locks", "withheld, because the log was recovered recently".to_owned()));
    }
    let line = |(label, text): (&str, String)| format!("{label:<10}{}\n", plain(&text));
    format!("{}\n{}", lines.into_iter().map(line).collect::<String>(), voters(status))
}

pub(super) fn voters(status: &Status) -> String {
    let row = |voter: &Voter| {
        let (last, applied) = (voter.last.to_string(), voter.applied.to_string());
        let state = plain(voter.trouble.as_deref().unwrap_or("ok"));
        vec![plain(&voter.name), plain(&voter.role), plain(&voter.id), last, applied, state]
    };
    let header = ["NAME", "ROLE", "ID", "LAST", "APPLIED", "STATE"];
    table(&header, status.voters.iter().map(row).collect())
}

pub(super) fn prefixes(status: &Status) -> String {
    let row = |it: &Prefix| {
        let state = if it.open { "open" } else { "closing: repeat `prefix add`, or cancel it" };
        vec![plain(&it.prefix), state.to_owned()]
    };
    table(&["PREFIX", "STATE"], status.prefixes.iter().map(row).collect())
}

pub(super) fn why_no_quorum(status: &Status) -> Option<String> {
    if status.leader.is_some() {
        return None;
    }
    let voting = status.voters.iter().filter(|it| !["spare", "learner"].contains(&&*it.role));
    let trouble = |it: &Voter| Some(format!("{:?} {}", it.name, plain(it.trouble.as_deref()?)));
    let troubles: Vec<String> = voting.filter_map(trouble).collect();
    Some(match troubles.is_empty() {
        true => "no quorum: the voters answer, but no leader has a majority yet".to_owned(),
        false => format!("no quorum: {}", troubles.join("; ")),
    })
}
