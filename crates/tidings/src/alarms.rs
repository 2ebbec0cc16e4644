//! Reads from alarms what their public fields cannot say, for the log and for the agent.

use std::borrow::Borrow;

use tidings_proto::io::{Alarm, Member};
use tidings_proto::trust::Flaw;

pub(crate) const NO_LOGIN: &str =
    "it has no token: an agent needs acl_recheck, and a program `Builder::token`";

/// Makes a text about an alarm point at the right host: by its name, and by no other's address.
pub fn with_names<M: Borrow<Member>>(
    text: String,
    alarm: &Alarm,
    mut members: impl Iterator<Item = M>,
) -> String {
    match alarm {
        Alarm::ClockAhead { writer: id, .. }
        | Alarm::TwoValues { writer: id, .. }
        | Alarm::IncarnationJump { id, .. }
        | Alarm::StateFault { peer: id } => {
            match members.find(|member| member.borrow().id == *id) {
                Some(member) => {
                    text.replace(&id.to_string(), &format!("{:?}", member.borrow().name))
                }
                None => text,
            }
        }
        Alarm::Uncertified { name: Some(name), from, .. } => {
            // What an unknown authority has signed is reported with the address of whoever passed
            // it on, and a connection comes from any port. A new member may also reuse an address.
            let may_be_relayed = has_flaw(alarm, Flaw::Foreign);
            let is_bystander = |member: &Member| {
                let is_there = member.addr.ip().to_canonical() == from.ip().to_canonical()
                    && (may_be_relayed || member.addr.port() == from.port());
                is_there && member.name != *name && (may_be_relayed || member.status.is_live())
            };
            match members.any(|member| is_bystander(member.borrow())) {
                true => text.replace(&format!(" at {from}"), ""),
                false => text,
            }
        }
        _ => text,
    }
}

/// Whether the alarm is about a peer whose certificate has this flaw.
pub fn has_flaw(alarm: &Alarm, flaw: Flaw) -> bool {
    matches!(alarm, Alarm::Uncertified { reason, .. } if *reason == flaw.to_string())
}

/// Whether a voter or an owner has rejected a request only because it had no token.
pub fn lacks_token(alarm: &Alarm) -> bool {
    let reasons = [
        NO_LOGIN,
        #[cfg(feature = "consensus")]
        tidings_consensus::service::NO_TOKEN,
    ];
    matches!(alarm, Alarm::Rejected { reason, .. } if reasons.contains(&reason.as_str()))
}
