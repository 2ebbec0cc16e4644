//! What the members announce about their checks of tokens.

use crate::members::{STORE_TAG, TagGroups, VOTER_TAG};

/// The tag in which an agent announces how it checks tokens.
pub const TAG: &str = ".tokens";

/// A member that has neither failed nor left.
#[derive(Clone, Copy, Debug)]
pub struct Announced<'a> {
    /// Its name.
    pub name: &'a str,
    /// Whether it is a voter or a spare, or offers a store.
    pub keeps_data: bool,
    /// The value of its [`TAG`].
    pub tag: Option<&'a str>,
}

/// The live members by name, this one included, but at most `alike_max` with the same tags.
pub fn announced(groups: &TagGroups, alike_max: usize) -> Vec<Announced<'_>> {
    let mut members = Vec::from_iter(groups.live().flat_map(|group| {
        let (tag, keeps_data) =
            (group.tag(TAG), group.tag(VOTER_TAG).or(group.tag(STORE_TAG)).is_some());
        group.names().rev().take(alike_max).map(move |name| Announced { name, keeps_data, tag })
    }));
    members.sort_by_key(|member| member.name);
    members
}
