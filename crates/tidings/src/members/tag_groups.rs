//! Groups the members by their status, their zone and their reserved tags. Even a large cluster has
//! few such groups, so a question about those tags need not read every member.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Member, NodeId, Status, is_reserved_tag};

/// This exists for the agent, so any release may change it.
#[derive(Debug, Default)]
pub struct TagGroups {
    groups: BTreeMap<Arc<Traits>, BTreeMap<Place, NodeId>>,
    /// What the member in each slot of the core's table is filed under.
    filed: Vec<Option<(Arc<Traits>, Arc<str>)>>,
}

/// The members that have the same status and tags.
#[derive(Clone, Copy, Debug)]
pub struct TagGroup<'a> {
    traits: &'a Traits,
    members: &'a BTreeMap<Place, NodeId>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Traits {
    status: Status,
    tags: BTreeMap<String, String>,
}

/// A name and a slot.
type Place = (Arc<str>, usize);

impl TagGroups {
    /// All groups.
    pub fn iter(&self) -> impl Iterator<Item = TagGroup<'_>> {
        self.groups.iter().map(|(traits, members)| TagGroup { traits, members })
    }

    /// The groups of the members that are alive or suspected.
    pub fn live(&self) -> impl Iterator<Item = TagGroup<'_>> {
        self.iter().filter(|group| group.status() == Status::Alive)
    }

    /// The name of each such member that has this tag, and its value.
    pub fn live_tags<'a>(&'a self, tag: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let tagged = self.live().filter_map(|group| Some((group, group.tag(tag)?)));
        tagged.flat_map(|(group, value)| group.names().map(move |name| (name, value)))
    }

    /// The member must still have its reserved tags.
    pub(crate) fn set(&mut self, slot: usize, member: Option<&Member>) {
        self.filed.resize(self.filed.len().max(slot + 1), None);
        if let Some((traits, name)) = self.filed[slot].take() {
            let members = self.groups.get_mut(&traits).expect("it was filed");
            members.remove(&(name, slot));
            if members.is_empty() {
                self.groups.remove(&traits);
            }
        }

        let Some(member) = member else { return };
        let (group, name) =
            (self.groups.entry(Arc::new(Traits::of(member))), member.name[..].into());
        self.filed[slot] = Some((Arc::clone(group.key()), Arc::clone(&name)));
        group.or_default().insert((name, slot), member.id);
    }
}

impl<'a> TagGroup<'a> {
    /// Suspects count as alive.
    pub fn status(self) -> Status {
        self.traits.status
    }

    /// The value of `zone`, or of a reserved tag.
    pub fn tag(self, tag: &str) -> Option<&'a str> {
        self.traits.tags.get(tag).map(String::as_str)
    }

    /// The names of its members, in order.
    pub fn names(self) -> impl DoubleEndedIterator<Item = &'a str> + ExactSizeIterator {
        self.members.keys().map(|(name, _)| &**name)
    }

    /// Their identities, in the same order.
    pub fn ids(self) -> impl Iterator<Item = NodeId> {
        self.members.values().copied()
    }
}

impl Traits {
    fn of(member: &Member) -> Traits {
        let tags = member.tags.iter().filter(|(tag, _)| is_reserved_tag(tag) || *tag == "zone");
        Traits {
            status: if member.status == Status::Suspect { Status::Alive } else { member.status },
            tags: tags.map(|(tag, value)| (tag.clone(), value.clone())).collect(),
        }
    }
}
