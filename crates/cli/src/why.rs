//! `tidings why`: explains the state of a member or of a service.

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use tidings_server::api::members::{Details, ExternalNode, Hosted, Offer, PastSuspicion, Why};
use tidings_server::api::services::{
    Check, CheckResult, Checker, Departure, Instance, ServiceSummary,
};
use tidings_server::failure::Failure;

use super::client::{Client, segment};
use super::input::read_json;
use super::output::{counted, plain, print_json, print_line, timestamp};
use super::running::block_on;

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Name or id of a member, or name of a service or of an external node.
    #[arg(value_name = "MEMBER|SERVICE")]
    node: String,
    /// Explain the service, also if a member has the same name.
    #[arg(long)]
    service: bool,
    /// For a service: show all checks, each with its last changes of status.
    #[arg(long)]
    history: bool,
    /// For a service: only instances with this text in their node, id, address or a tag.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    search: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The latest round trips that are printed one by one.
const ROUND_TRIPS_SHOWN: usize = 10;
/// The latest instances that have left the catalog.
const DEPARTURES_SHOWN: usize = 10;
const HELD_BACK: &str = "it fails again and again, or loses most of its packets, so lookups prefer \
                         other instances until it is steady";
const AVOIDED: &str = "several members cannot reach it, so lookups prefer other instances until it \
                       answers (gossip.avoid_suspects)";

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    if flags.service {
        let unknown = || Failure::Failed(format!("no service is named {:?}", flags.node));
        return service(agent, flags)?.then_some(()).ok_or_else(unknown);
    }
    // A member and a service can have the same name. The flags for services decide then.
    let found = match flags.history || flags.search.is_some() {
        true => service(agent, flags)? || member(agent, flags)?,
        false => member(agent, flags)? || service(agent, flags)?,
    };
    let unknown = || {
        let advice = "`tidings members` and `tidings services` list them";
        Failure::Failed(format!("no member and no service is named {:?}; {advice}", flags.node))
    };
    (found || external_node(agent, flags)?).then_some(()).ok_or_else(unknown)
}

/// Returns false if there is no such node.
fn external_node(agent: &Client, flags: &Flags) -> Result<bool, Failure> {
    let path = format!("/v1/tidings/why/{}?external", segment(&flags.node));
    let Some(json) = find(agent, &path)? else { return Ok(false) };
    if flags.json {
        return print_json(&json).map(|()| true);
    }
    let ExternalNode { name, addr, hosted, .. } = read_json(&json)?;
    let mut lines = vec![format!("{name} is an external node at {addr}, without an agent")];
    lines.extend(hosted.iter().flat_map(describe_hosted));
    print_line(&Vec::from_iter(lines.iter().map(|line| plain(line))).join("\n")).map(|()| true)
}

/// Returns false if there is no such member.
fn member(agent: &Client, flags: &Flags) -> Result<bool, Failure> {
    let path = format!("/v1/tidings/why/{}", segment(&flags.node));
    let Some(json) = find(agent, &path)? else { return Ok(false) };
    if flags.json {
        return print_json(&json).map(|()| true);
    }
    let why: Why = read_json(&json)?;
    let lines = [vec![describe(&why)], describe_details(&why.details)].concat();
    print_line(&lines.join("\n"))?;
    if is_service(agent, &flags.node)? {
        print_line("a service has this name too: add --service to see it")?;
    }
    Ok(true)
}

/// Reads the list of services, because the route of one service waits for other agents.
fn is_service(agent: &Client, name: &str) -> Result<bool, Failure> {
    let path = format!("/v1/tidings/services?search={}", segment(name));
    let Some(json) = find(agent, &path)? else { return Ok(false) };
    Ok(read_json::<Vec<ServiceSummary>>(&json)?.iter().any(|service| service.name == name))
}

/// Returns false if there is no such service, and the agent remembers none.
fn service(agent: &Client, flags: &Flags) -> Result<bool, Failure> {
    let search = segment(flags.search.as_deref().unwrap_or(""));
    let history = if flags.history { "&history" } else { "" };
    let path = format!("/v1/tidings/services/{}?search={search}{history}", segment(&flags.node));
    let json = find(agent, &path)?;
    if flags.json {
        return json.map_or(Ok(false), |json| print_json(&json).map(|()| true));
    }

    let departures =
        departures(agent, &format!("service={}&search={search}", segment(&flags.node)))?;
    let present = match json {
        Some(json) => describe_service(&read_json::<Vec<Instance>>(&json)?, flags.history),
        None if departures.is_empty() => return Ok(false),
        None => format!("no node offers {:?} now", flags.node),
    };
    print_line(&[vec![present], departures].concat().join("\n")).map(|()| true)
}

/// A line for each of the last instances that have left the catalog.
fn departures(agent: &Client, query: &str) -> Result<Vec<String>, Failure> {
    let path = format!("/v1/tidings/departures?{query}&limit={}", DEPARTURES_SHOWN + 1);
    let all: Vec<Departure> = find(agent, &path)?.map_or(Ok(Vec::new()), |it| read_json(&it))?;
    let shown = all.iter().take(DEPARTURES_SHOWN).map(|it| {
        let (Departure { id, node, status, cause, .. }, at) = (it, timestamp(it.at_ms));
        plain(&format!("{id} on {node} is gone since {at:.3}, last {status}: {cause}"))
    });
    let more = (all.len() > DEPARTURES_SHOWN).then(|| "more are gone: add --search".to_owned());
    Ok(shown.chain(more).collect())
}

fn find(agent: &Client, path: &str) -> Result<Option<Bytes>, Failure> {
    let answer = block_on(agent.answer(Method::GET, path, Bytes::new()))?;
    match answer.status {
        StatusCode::NOT_FOUND => Ok(None),
        status if status.is_success() => Ok(Some(answer.body)),
        _ => Err(answer.refusal()),
    }
}

/// The instances, and the output of the checks that do not pass or belong to an external node.
/// With `history`, that of all checks.
fn describe_service(instances: &[Instance], history: bool) -> String {
    let mut lines = Vec::new();
    for Instance { node, alive, avoided, last_known, id, status, checks, error, .. } in instances {
        let reason = match (alive, avoided) {
            (false, _) if *last_known => {
                ": its node has failed or is isolated, so lookups may offer it as last known"
            }
            (false, _) => ": its node has failed",
            (true, true) => {
                ", but its node is unresponsive or flaps, so lookups may leave it out if another \
                 one passes"
            }
            (true, false) => "",
        };
        lines.push(format!("{} on {} is {status}{reason}", plain(id), plain(node)));
        // The checks of a failed node do not run, and their output is out of reach.
        let is_external = |check: &Check| check.advice.is_some() || !check.checkers.is_empty();
        let is_shown =
            |it: &&Check| (history && *alive) || it.status != "passing" || is_external(it);
        for check in checks.iter().filter(is_shown) {
            let output = match plain(check.output.trim()) {
                output if !output.is_empty() => format!(": {output}"),
                _ if *alive && !is_external(check) => ": no output".to_owned(),
                _ => String::new(),
            };
            lines.push(format!("  {} is {}{output}", plain(&check.name), check.status));
            lines.extend(check.advice.iter().map(|advice| format!("    {}", plain(advice))));
            for Checker { node, status, output } in &check.checkers {
                let line = format!("    from {node}: {status:<8}  {}", output.trim());
                lines.push(plain(line.trim_end()));
            }
            for CheckResult { at_ms, status, output } in check.history.iter().flatten() {
                let line = format!("    {:.3}  {status:<8}  {}", timestamp(*at_ms), output.trim());
                lines.push(plain(line.trim_end()));
            }
        }
        lines
            .extend(error.iter().map(|error| format!("  the output is missing: {}", plain(error))));
    }
    if lines.is_empty() {
        "no present instance matches the search".to_owned()
    } else {
        lines.join("\n")
    }
}

/// Round trips, checks, services, and a time line of suspicions and changes.
fn describe_details(details: &Details) -> Vec<String> {
    let mut lines = Vec::from_iter(details.uncertified.clone());
    lines.extend(details.avoided.then(|| AVOIDED.to_owned()));
    lines.extend(details.held_back.then(|| HELD_BACK.to_owned()));
    let latest =
        &details.round_trips[details.round_trips.len().saturating_sub(ROUND_TRIPS_SHOWN)..];
    if !latest.is_empty() {
        let each = Vec::from_iter(latest.iter().map(|it| format!("{:.2}", it.ms))).join(" ");
        lines.push(format!("last round trips: {each} ms"));
    }
    lines.extend(details.estimate_ms.map(|ms| format!("estimated from coordinates: {ms:.2} ms")));
    lines.extend(describe_hosted(&details.hosted));
    let changes = details.changes.iter().map(|it| (it.at_ms, it.change.clone()));
    let suspicions = details.suspicions.iter().map(|it| (it.at_ms, describe_suspicion(it)));
    let mut past: Vec<_> = suspicions.chain(changes).collect();
    past.sort_by_key(|(at_ms, _)| *at_ms);
    lines.extend(past.iter().map(|(at_ms, text)| format!("{:.3}  {text}", timestamp(*at_ms))));
    lines.iter().map(|line| plain(line)).collect()
}

fn describe_hosted(hosted: &Hosted) -> Vec<String> {
    let mut lines = Vec::new();
    for Check { name, status, output, .. } in &hosted.checks {
        lines.push(match output.trim() {
            output if output.is_empty() || status == "passing" => {
                format!("check {name} is {status}")
            }
            output => format!("check {name} is {status}: {output}"),
        });
    }
    lines.extend(hosted.checks_error.iter().map(|error| format!("the output is missing: {error}")));
    for Offer { name, id, status } in &hosted.services {
        let id = if id == name { String::new() } else { format!(" ({id})") };
        lines.push(format!("service {name}{id} is {status}"));
    }
    let more = hosted.services_total.saturating_sub(hosted.services.len());
    lines.extend((more > 0).then(|| format!("and {}", counted(more, "more service"))));
    lines
}

fn describe_suspicion(past: &PastSuspicion) -> String {
    let after = |at_ms: u64| at_ms.saturating_sub(past.at_ms);
    let accusers = past.accusers.iter().map(|it| match it.at_ms.map(after) {
        None | Some(0) => format!("{} ({})", it.name, it.how),
        Some(ms) => format!("{} ({}, after {ms} ms)", it.name, it.how),
    });
    let accusers = Vec::from_iter(accusers).join(", ");
    let accusers = if accusers.is_empty() { "others" } else { &accusers };
    let end = past.ended_ms.map_or(String::new(), |at_ms| format!(" after {} ms", after(at_ms)));
    let refutation = match (past.refuted_incarnation, past.outcome.as_str()) {
        (None, _) => String::new(),
        (Some(incarnation), "refuted") => format!(" with incarnation {incarnation}"),
        (Some(incarnation), _) => format!(", then refuted with incarnation {incarnation}"),
    };
    let (incarnation, outcome) = (past.incarnation, &past.outcome);
    format!("suspected at incarnation {incarnation} by {accusers}: {outcome}{end}{refutation}")
}

pub(super) fn describe(why: &Why) -> String {
    let member = &why.member;
    let unconfirmed =
        if member.confirmed || member.status != "failed" { "" } else { " (unconfirmed)" };
    let mut lines = vec![format!(
        "{} is {}{unconfirmed}: id {}, {}, incarnation {}",
        plain(&member.name),
        member.status,
        member.id,
        member.addr,
        member.incarnation
    )];
    if let Some(rtt) = why.rtt_ms {
        lines.push(format!("round trip {rtt:.1} ms"));
    }
    if let Some(s) = &why.suspicion {
        lines.push(format!(
            "{} level {:.2} of {}, unresponsive for {:.0} ms",
            s.detector, s.level, s.threshold, s.silent_ms
        ));
    }
    let Some(evidence) = &why.evidence else {
        if why.details.suspicions.is_empty() {
            lines.push("this agent knows of no accusation".to_owned());
        }
        return lines.join("\n");
    };
    let accusers: Vec<String> =
        evidence.accusers.iter().map(|a| format!("{} ({})", plain(&a.name), a.how)).collect();
    lines.push(format!(
        "accused at incarnation {} by {}",
        evidence.incarnation,
        if accusers.is_empty() { "others".to_owned() } else { accusers.join(", ") }
    ));
    if let Some(silent) = evidence.silent_before_ms {
        lines.push(format!("last heard {silent:.0} ms before the first accusation"));
    }
    lines.push(match evidence.decided_after_ms {
        Some(after) => format!("{} {after:.0} ms after the first accusation", evidence.outcome),
        None => format!("outcome: {}", evidence.outcome),
    });
    lines.join("\n")
}
