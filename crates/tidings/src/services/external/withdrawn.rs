//! Hides services and checks of a failed member until it returns.
//!
//! Only a member can sign changes of its own services. So another one writes a mark beside the
//! external services. The mark names the incarnation that has failed, and so has no effect later.

use std::sync::Arc;

use tidings_proto::base::hash::content_address;
use tidings_proto::io::{Member, Status};
use tidings_proto::{NodeId, View};

use super::format::Part;
use super::{EXTERNAL_KEYSPACE, Writes};
use crate::services::record::Service;

/// What remains of a record of this owner.
pub(in crate::services) fn remainder(
    view: &View<'_>,
    owner: NodeId,
    mut record: Service,
) -> Option<Service> {
    if view.is_live(owner) {
        return Some(record);
    }
    let Some(member) = view.member_by_id(owner) else { return Some(record) };

    let is_marked = |part: Part<'_>| {
        let mark = view.entry(EXTERNAL_KEYSPACE, &key(&member, part));
        mark.is_some_and(|mark| mark.value.is_some())
    };
    record.checks.retain(|check| !is_marked(Part::Check(&check.id)));
    (!is_marked(Part::Service(&record.id))).then_some(record)
}

/// The keys of the marks that [`remainder`] applies to the records of this owner.
pub(in crate::services) fn marks_in_effect(view: &View<'_>, owner: NodeId) -> Vec<Arc<[u8]>> {
    if view.is_live(owner) {
        return Vec::new();
    }
    let Some(member) = view.member_by_id(owner) else { return Vec::new() };

    let marks = view.entries(EXTERNAL_KEYSPACE, prefix(&member).as_bytes());
    marks.map(|mark| mark.key).collect()
}

/// The member that a key concerns, if it is that of a mark.
pub(in crate::services) fn member_in(key: &[u8]) -> Option<NodeId> {
    parse(key).map(|(member, _)| member)
}

/// The write that hides this part of a failed member.
pub(super) fn mark(member: &Member, part: Part<'_>) -> Writes {
    assert_eq!(member.status, Status::Failed, "a live member decides about its own services");
    vec![(key(member, part), Some(vec![VERSION]))]
}

/// The deletes of all marks whose members have returned or are forgotten.
pub(super) fn outdated(view: &View<'_>) -> Writes {
    let is_over = |(id, incarnation)| {
        view.member_by_id(id).is_none_or(|member| member.incarnation > incarnation)
    };

    let marks = view.entries(EXTERNAL_KEYSPACE, PREFIX.as_bytes());
    let outdated = marks.filter(|mark| parse(&mark.key).is_some_and(is_over));
    outdated.map(|mark| (mark.key.to_vec(), None)).collect()
}

/// The part is hashed, because a key with a tab would be that of an external node.
fn key(member: &Member, part: Part<'_>) -> Vec<u8> {
    let hash = content_address(&part.key(""));
    format!("{}{hash:x}", prefix(member)).into_bytes()
}

fn prefix(member: &Member) -> String {
    format!("{PREFIX}{}/{}/", member.id, member.incarnation)
}

/// The member and its incarnation.
fn parse(key: &[u8]) -> Option<(NodeId, u64)> {
    let key = std::str::from_utf8(key).ok().filter(|key| !key.contains('\t'))?;
    let (member, rest) = key.strip_prefix(PREFIX)?.split_once('/')?;
    let (incarnation, _) = rest.split_once('/')?;
    Some((member.parse().ok()?, incarnation.parse().ok()?))
}

const PREFIX: &str = "withdrawn/";
const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_external_node_is_taken_for_a_mark() {
        let member = NodeId([7; 16]);
        let name = format!("{PREFIX}{member}/3/ab");

        assert_eq!(parse(name.as_bytes()), Some((member, 3)));
        assert_eq!(parse(&Part::Node.key(&name)), None);
    }
}
