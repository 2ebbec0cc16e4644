//! Who is in the cluster: the member list, and the changes that happen to it.

mod tag_groups;

use std::sync::Arc;

pub use tidings_proto::base::id::InvalidNodeId;
pub use tidings_proto::detection::coordinates::RoundTrip;
pub use tidings_proto::io::{
    FreeMember, Member, MemberChange, Ownership, Partition, Status, TakeOver,
};
use tidings_proto::membership::facts::PROTOCOL;
pub use tidings_proto::{ConnectionState, NodeId};

#[doc(hidden)]
pub use self::tag_groups::{TagGroup, TagGroups};

/// The members that a node knew at one moment, itself included, sorted by name. Members that have
/// failed or left stay in the list for [`Config::member_retention`](crate::Config).
///
/// The list never changes, and it is cheap to clone. [`Node::members`](crate::Node::members)
/// returns the current one.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let network = tidings::testing::Network::seeded(1);
/// # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
/// # b.joined().await?;
/// b.set_tag("load", 0.25).await?;
///
/// let members = b.members();
/// assert_eq!(members.healthy().count(), 2);
/// assert_eq!(members.get("b").and_then(|member| member.tag("load")), Some("0.25"));
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Members(Arc<Vec<Arc<Member>>>);

impl Members {
    /// All members, whatever their status.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Member> + DoubleEndedIterator + Clone {
        self.into_iter()
    }

    /// The members that are alive and not suspected: the ones to send requests to.
    pub fn healthy(&self) -> impl DoubleEndedIterator<Item = &Member> + Clone {
        self.iter().filter(|member| member.status == Status::Alive)
    }

    /// The member with this name. If several have had the name, a live one is preferred.
    pub fn get(&self, name: &str) -> Option<&Member> {
        self.shared(name).map(|member| &**member)
    }

    pub(crate) fn shared(&self, name: &str) -> Option<&Arc<Member>> {
        let first = self.0.partition_point(|member| *member.name < *name);
        let namesakes = self.0[first..].iter().take_while(|member| member.name == name);
        namesakes.min_by_key(|member| member.status)
    }

    /// The number of members, whatever their status.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the list is empty. The list of a running node never is.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The newest version of the protocol that all members understand. Failed members count,
    /// because they may return; members that have left do not.
    pub fn protocol(&self) -> u8 {
        let present = self.iter().filter(|member| member.status != Status::Left);
        present.map(|member| member.protocol).fold(PROTOCOL, u8::min)
    }

    /// Replaces, adds or removes one member. Copies the list only if a reader still holds it.
    pub(crate) fn replace(&mut self, old: Option<&Arc<Member>>, new: Option<Arc<Member>>) {
        let list = Arc::make_mut(&mut self.0);
        let place = |list: &[Arc<Member>], member: &Member| {
            list.partition_point(|other| (&other.name, other.id) < (&member.name, member.id))
        };
        if let Some(old) = old {
            // A member that has moved to another slot is listed twice for a moment.
            let at = (place(list, old)..list.len()).find(|&at| Arc::ptr_eq(&list[at], old));
            list.remove(at.expect("the member of each slot is listed"));
        }
        if let Some(new) = new {
            list.insert(place(list, &new), new);
        }
    }
}

/// The iterator of `for member in &members`.
#[derive(Clone, Debug)]
pub struct Iter<'a>(std::slice::Iter<'a, Arc<Member>>);

impl<'a> IntoIterator for &'a Members {
    type Item = &'a Member;
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        Iter(self.0.iter())
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a Member;

    #[inline]
    fn next(&mut self) -> Option<&'a Member> {
        self.0.next().map(Arc::as_ref)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl DoubleEndedIterator for Iter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.next_back().map(Arc::as_ref)
    }
}

impl ExactSizeIterator for Iter<'_> {}

#[cfg(feature = "serde")]
impl serde::Serialize for Members {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

/// The tag in which a node that can be a voter announces the id of its file, in hexadecimal.
pub(crate) const VOTER_TAG: &str = ".voter";
/// The tag in which a node offers its store: the id in hexadecimal, and the weight.
pub(crate) const STORE_TAG: &str = ".store";

/// Tags with a leading dot belong to this library. Users can neither set nor see them.
pub(crate) fn is_reserved_tag(name: &str) -> bool {
    name.starts_with('.')
}

pub(crate) fn hide_reserved_tags(member: &mut Member) {
    // A new map allocates nothing if it stays empty.
    let tags = std::mem::take(&mut member.tags).into_iter();
    member.tags = tags.filter(|(name, _)| !is_reserved_tag(name)).collect();
}
