//! Names the tags in which a member reports its condition.

use crate::base::policy::{
    CORRECTIONS_TAG, PLANNED_TAG, PROBLEMS_TAG, RELEASE_TAG, RETIRES_TAG, SETTINGS_TAG,
};
use crate::detection::loss::LOSSY_TAG;

/// In the order in which they get room.
pub(crate) const STATUS_TAGS: [&str; 7] =
    [CORRECTIONS_TAG, RETIRES_TAG, LOSSY_TAG, PROBLEMS_TAG, SETTINGS_TAG, RELEASE_TAG, PLANNED_TAG];

pub(crate) fn is_status_tag(name: &str) -> bool {
    STATUS_TAGS.contains(&name)
}
