//! `tidings why`: explains the state of a member or of a service.

use hyper::body::Bytes;
use hyper::{Method, StatusCode};

use super::client::{Client, segment};
use super::{block_on, plain, print_json, print_line, read_json};
use crate::api::members::Why;
use crate::api::services::Instance;
use crate::failure::Failure;

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Name or id of a member, or name of a service.
    #[arg(value_name = "MEMBER|SERVICE")]
    node: String,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    let name = segment(&flags.node);
    let path = format!("/v1/tidings/why/{name}");
    let member = block_on(agent.answer(Method::GET, &path, Bytes::new()))?;
    if member.status == StatusCode::NOT_FOUND {
        let path = format!("/v1/tidings/services/{name}");
        let service = block_on(agent.answer(Method::GET, &path, Bytes::new()))?;
        if service.status.is_success() {
            return match flags.json {
                true => print_json(&service.body),
                false => print_line(&describe_service(&read_json::<Vec<Instance>>(&service.body)?)),
            };
        }
        let text = format!("no member and no service is named {:?}", flags.node);
        return Err(Failure::Failed(text));
    }
    let json = block_on(agent.get(&path))?;
    if flags.json {
        return print_json(&json);
    }
    print_line(&describe(&read_json(&json)?))
}

/// The instances, and the output of all checks that do not pass.
fn describe_service(instances: &[Instance]) -> String {
    let mut lines = Vec::new();
    for Instance { node, alive, id, status, checks, error, .. } in instances {
        let reason = if *alive { "" } else { ": its node has failed" };
        lines.push(format!("{} on {} is {status}{reason}", plain(id), plain(node)));
        for check in checks.iter().filter(|check| check.status != "passing") {
            let output = plain(check.output.trim());
            let output = if output.is_empty() { "no output".to_owned() } else { output };
            lines.push(format!("  {} is {}: {output}", plain(&check.name), check.status));
        }
        lines
            .extend(error.iter().map(|error| format!("  the output is missing: {}", plain(error))));
    }
    lines.join("\n")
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
            "{} level {:.2} of {}, silent for {:.0} ms",
            s.detector, s.level, s.threshold, s.silent_ms
        ));
    }
    let Some(evidence) = &why.evidence else {
        lines.push("this agent knows of no accusation".to_owned());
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
