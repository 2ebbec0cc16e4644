//! The settings for an agent that stops: whether it leaves, and when a spare replaces a voter.

use std::time::Duration;

use tidings_settings::duration;

use super::table::{BOOLEAN_EXPECTED, Setting, setting};

/// How long a voter that is gone keeps its place before a spare takes it.
#[derive(Clone, Copy, Debug)]
pub struct ReplaceAfter {
    pub failed: Duration,
    pub left: Duration,
}

impl Default for ReplaceAfter {
    fn default() -> ReplaceAfter {
        ReplaceAfter { failed: Duration::from_secs(600), left: Duration::from_secs(60) }
    }
}

pub(super) fn rows() -> [Setting; 3] {
    let expected = "a duration such as 90s or 10m";
    [
        setting(
            "leave_on_terminate",
            None,
            BOOLEAN_EXPECTED,
            |s, text| text.parse().ok().map(|leaves| s.leave_on_terminate = leaves),
            |s| s.leave_on_terminate.to_string(),
        ),
        setting(
            "replace_failed_voter_after",
            None,
            expected,
            |s, text| duration::parse(text).map(|wait| s.replace_after.failed = wait),
            |s| duration::show(s.replace_after.failed),
        ),
        setting(
            "replace_left_voter_after",
            None,
            expected,
            |s, text| duration::parse(text).map(|wait| s.replace_after.left = wait),
            |s| duration::show(s.replace_after.left),
        ),
    ]
}
