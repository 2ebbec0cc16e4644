//! Nothing deleted returns: no value, increment, element or field that an acknowledged write removed.

use super::cells::{Sight, Write};

pub(super) fn is_broken(sight: &Sight<'_>) -> bool {
    let is_deleted = |it: &Write<'_>| sight.overrider(it).is_some_and(|it| it.content.is_none());
    sight.content.is_some() && sight.is_outdated() && sight.sources().any(is_deleted)
}
