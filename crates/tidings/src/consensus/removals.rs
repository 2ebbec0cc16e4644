//! Tells the voters and replicas that an operator has removed from those that were only stopped.
//!
//! Gossip lists both as left. So the node that has removed one says so in a reserved tag, for as
//! long as it runs.

use std::collections::VecDeque;

use tidings_proto::View;
use tokio::sync::Mutex;

use crate::driver::WeakHandle;
use crate::driver::mirror::Mirror;
use crate::errors::Error;
use crate::signatures::Role;

/// The marks in this node's tag, oldest first.
#[derive(Default)]
pub(super) struct Removals(Mutex<VecDeque<String>>);

impl Removals {
    pub(super) async fn announce(&self, link: &WeakHandle, name: &str) -> Result<(), Error> {
        let name = name.to_owned();
        let mark = link.query(move |view| mark(view, &name)).await?;

        let mut marks = self.0.lock().await;
        marks.retain(|known| *known != mark);
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back(mark);

        let value = marks.make_contiguous().join(" ");
        link.announce(TAG, Some(value)).await
    }
}

/// With signatures, only the word of an administrator counts, as for the removal itself.
pub(super) async fn is_announced(link: &WeakHandle, mirror: &Mirror, name: &str) -> bool {
    let name = name.to_owned();
    let announcers = link.query(move |view| {
        let mark = mark(view, &name);
        let has_mark = |marks: &str| marks.split(' ').any(|known| known == mark);
        let tagged = view.tag(TAG).filter(|(_, _, marks)| marks.is_some_and(has_mark));
        Vec::from_iter(tagged.filter_map(|(announcer, ..)| Some(view.member(announcer)?.id)))
    });

    // A node that has stopped knows of no removal.
    let announcers = announcers.await.unwrap_or_default();
    announcers.into_iter().any(|id| mirror.member_has(id, Role::Administrator))
}

/// It changes when the member runs again, because each start raises the incarnation.
fn mark(view: &View<'_>, name: &str) -> String {
    let state = match view.member(name) {
        Some(member) => format!("{} {} {name}", member.id, member.incarnation),
        None => format!("pruned {name}"),
    };
    blake3::hash(state.as_bytes()).to_hex()[..MARK_DIGITS].to_owned()
}

const TAG: &str = ".removed";
const MARK_DIGITS: usize = 8;
/// The record of a member has to fit into a datagram.
const MARKS_MAX: usize = 16;
