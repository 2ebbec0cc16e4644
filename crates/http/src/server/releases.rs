//! Reads the releases that agents announce in a reserved tag.

use tidings::{Member, Node};
use tidings_proto::base::policy::RELEASE_TAG;

/// In the order of the members. `None` for programs on the library.
pub(crate) fn announced(node: &Node, members: &[&Member]) -> Vec<Option<String>> {
    node.with_tag_groups(|groups| {
        let release = |member: &&Member| Some(groups.of(member)?.tag(RELEASE_TAG)?.to_owned());
        members.iter().map(release).collect()
    })
}

/// For a member that comes from the core, and so still has its reserved tags.
pub(crate) fn take(member: &mut Member) -> Option<String> {
    member.tags.remove(RELEASE_TAG)
}
