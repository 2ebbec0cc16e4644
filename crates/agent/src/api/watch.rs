//! What clients of `/v1/tidings/watch` can select.

/// The types of events that a watcher can select.
pub(crate) const TYPES: [&str; 8] =
    ["member", "cut", "owning", "event", "key", "flag", "conflict", "alarm"];
