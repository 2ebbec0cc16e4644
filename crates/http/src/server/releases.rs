//! Reads the releases that agents announce in a reserved tag.

use tidings::{Member, Node, NodeId, Stopped};
use tidings_proto::base::policy::RELEASE_TAG;

/// In the order of the members. `None` for programs on the library.
pub(crate) async fn announced(
    node: &Node,
    members: &[&Member],
) -> Result<Vec<Option<String>>, Stopped> {
    let ids: Vec<NodeId> = members.iter().map(|member| member.id).collect();
    let records =
        node.query(move |view, _| Vec::from_iter(ids.into_iter().map(|id| view.facts(id)))).await?;
    Ok(records.into_iter().map(|facts| Some(facts?.tags.get(RELEASE_TAG)?.to_string())).collect())
}

/// For a member that comes from the core, and so still has its reserved tags.
pub(crate) fn take(member: &mut Member) -> Option<String> {
    member.tags.remove(RELEASE_TAG)
}
