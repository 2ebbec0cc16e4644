//! No acknowledged write is lost: once the owners are equal, they have it or a later one.

use super::cells::Sight;
use super::deleted;

pub(super) fn is_broken(sight: &Sight<'_>) -> bool {
    sight.is_final() && sight.is_outdated() && !deleted::is_broken(sight)
}
