//! Reads the releases that agents announce in a reserved tag.

use std::collections::HashMap;

use tidings::{Member, Node, NodeId};
use tidings_proto::base::policy::RELEASE_TAG;

/// In the order of the members. `None` for programs on the library.
pub(crate) fn announced(node: &Node, members: &[&Member]) -> Vec<Option<String>> {
    // The node waits meanwhile, so this only copies.
    let groups: Vec<(String, Vec<NodeId>)> = node.with_tag_groups(|groups| {
        let all = groups.iter();
        all.filter_map(|it| Some((it.tag(RELEASE_TAG)?.to_owned(), it.ids().collect()))).collect()
    });

    let pairs = groups.iter().flat_map(|(release, ids)| ids.iter().map(move |id| (id, release)));
    let releases: HashMap<&NodeId, &String> = pairs.collect();
    members.iter().map(|member| releases.get(&member.id).copied().cloned()).collect()
}

/// For a member that comes from the core, and so still has its reserved tags.
pub(crate) fn take(member: &mut Member) -> Option<String> {
    member.tags.remove(RELEASE_TAG)
}
