//! Names that settings had in earlier releases. They are still read, but never shown.

/// The former name of a setting, and its name today.
pub const RENAMED: [(&str, &str); 5] = [
    ("rumours", "gossip"),
    ("rumours_max", "queue_max"),
    ("forget_after", "member_retention"),
    ("forget_every", "gc_interval"),
    ("sessions_max", "syncs_max"),
];

/// Returns any other name as it is.
pub fn current_name(name: &str) -> &str {
    RENAMED.iter().find(|(former, _)| *former == name).map_or(name, |(_, current)| current)
}

/// The same for a value of the setting with this current name.
pub(crate) fn current_value<'a>(name: &str, value: &'a str) -> &'a str {
    if (name, value) == ("broadcast", "rumours") { "gossip" } else { value }
}
