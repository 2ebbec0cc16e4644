//! What the members announce about their checks of tokens.

use tidings_proto::View;
use tidings_proto::io::Status;

use crate::members::{STORE_TAG, VOTER_TAG};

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

/// All live members, this one included.
pub fn announced<'a>(view: &View<'a>) -> impl Iterator<Item = Announced<'a>> {
    let offers = view.tag(VOTER_TAG).zip(view.tag(STORE_TAG));
    view.tag(TAG).zip(offers).filter_map(|((name, status, tag), (voter, store))| {
        let keeps_data = voter.2.or(store.2).is_some();
        let is_live = matches!(status, Status::Alive | Status::Suspect);
        is_live.then_some(Announced { name, keeps_data, tag })
    })
}
