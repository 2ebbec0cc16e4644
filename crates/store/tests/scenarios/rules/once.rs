//! A read shows only what a client has written. So no increment counts twice.

use super::cells::Sight;

pub(super) fn is_broken(sight: &Sight<'_>) -> bool {
    sight.content.is_some() && sight.sources().next().is_none()
}
