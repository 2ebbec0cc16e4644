//! Only after `Error::Unknown` may something have changed.
//!
//! A refused delete that takes effect breaks the rules `kept` and `fresh`, which ignore it.

use super::cells::Sight;

pub(super) fn is_broken(sight: &Sight<'_>) -> bool {
    let mut sources = sight.sources().peekable();
    sight.content.is_some() && sources.peek().is_some() && sources.all(|it| it.call.was_refused())
}
