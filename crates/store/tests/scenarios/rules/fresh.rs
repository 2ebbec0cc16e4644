//! A strict read is never stale: it shows the last acknowledged write, or a concurrent or later one.

use super::cells::Sight;

pub(super) fn is_broken(sight: &Sight<'_>) -> bool {
    !sight.is_final() && sight.is_outdated()
}
