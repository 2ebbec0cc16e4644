//! Writes the changes of members to the log.

use tidings_proto::View;
use tidings_proto::io::{Member, MemberChange};

/// A node that joins a larger cluster writes one line, instead of one for each member.
const LISTED_MAX: usize = 20;

pub(super) fn log_event(change: MemberChange, member: &Member, view: &View<'_>) {
    let (name, addr, text) = (&member.name, member.addr, change.as_str());
    match change {
        MemberChange::Failed => tracing::warn!(name, %addr, "{text}"),
        // Most updates concern reserved tags. The others get a line from `log_update`.
        MemberChange::Update => tracing::debug!(name, %addr, "{text}"),
        MemberChange::Join if !view.synced() && view.alive() > LISTED_MAX => {
            tracing::debug!(name, %addr, "{text}");
        }
        _ => tracing::info!(name, %addr, "{text}"),
    }
}

pub(super) fn log_joined(view: &View<'_>) {
    if view.alive() > LISTED_MAX {
        tracing::info!(alive = view.alive(), failed = view.failed(), "joined the cluster");
    }
}

pub(super) fn log_update(old: &Member, new: &Member) {
    let mut changes = Vec::new();
    if old.addr != new.addr {
        changes.push(format!("moved from {}", old.addr));
    }
    if old.protocol != new.protocol {
        changes.push(format!("speaks protocol {}", new.protocol));
    }
    if old.suppressed != new.suppressed {
        changes.push(if new.suppressed { "restarts often" } else { "is stable again" }.to_owned());
    }
    if !changes.is_empty() {
        tracing::info!(name = new.name, addr = %new.addr, "update: {}", changes.join(", "));
    }

    // A tag may carry a load, which changes all the time on every member.
    if old.tags != new.tags {
        tracing::debug!(name = new.name, addr = %new.addr, "update: {}", tag_changes(old, new));
    }
}

fn tag_changes(old: &Member, new: &Member) -> String {
    let set = new.tags.iter().filter(|(key, value)| old.tags.get(*key) != Some(value));
    let mut changes = Vec::from_iter(set.map(|(key, value)| format!("tag {key:?} is {value:?}")));
    let removed = old.tags.keys().filter(|key| !new.tags.contains_key(*key));
    changes.extend(removed.map(|key| format!("tag {key:?} is removed")));
    changes.join(", ")
}
