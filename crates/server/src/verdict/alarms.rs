//! Turns an open alarm into a problem.

use tidings::watch::Alarm;
use tidings_proto::state::room::MEMORY;

use super::gaps::TOKENLESS_COST;
use super::words::problem;
use crate::api::remedies::remedy;
use crate::api::verdict::{Level, Problem};

/// `None` if the other facts tell the same, and are more recent.
pub(super) fn problem_of(alarm: &Alarm) -> Option<Problem> {
    let name = alarm.name();
    let level = match name {
        "disk_failed"
        | "certificate_expires"
        | "consensus_no_quorum"
        | "store_no_quorum"
        | "store_copies_missing" => return None,
        "rejected"
        | "full"
        | "consensus_storage"
        | "consensus_foreign_log"
        | "store_deletes_lost"
        | "store_disk"
        | "store_full" => Level::Critical,
        _ => Level::Warning,
    };
    let (cost, next) = match alarm {
        // A forgotten setting is the usual cause, and no reason to revoke the host.
        Alarm::Rejected { reason, .. } if reason.starts_with("it has no token") => (
            TOKENLESS_COST,
            "give that member what the alarm names, and restart it. If it has that, examine its host",
        ),
        _ => (cost(name), remedy(name)),
    };
    let what = match alarm {
        // `memory_low` stands beside this, and has the figures.
        Alarm::Full { what: MEMORY, .. } => "the memory for entries is full".to_owned(),
        _ => format!("alarm: {alarm}"),
    };
    Some(problem(name, level, &what, cost, next))
}

fn cost(alarm: &str) -> &'static str {
    match alarm {
        "no_seed" | "too_few_seeds" | "join_command_failed" | "certificate_refused" => {
            "this agent may be unable to join its cluster"
        }
        "alone" | "started_alone" => "clients of this agent may see only a part of the data",
        "name_conflict" | "older_release" | "stranger" | "foreign_cluster" | "unknown_key"
        | "uncertified" | "network_refused" | "revoked" => {
            "if that node is refused, clients see neither its services nor its writes"
        }
        "datagrams_blocked" | "streams_blocked" | "unreachable_address" | "flapping" | "flood" => {
            "updates to and from that member may be late"
        }
        "transfer_slow" => "joins, large values and repairs over that link are late or fail",
        "packet_loss" => "requests over that link may be slow or fail",
        "link_cut" => "lookups give instances that clients on this side may be unable to reach",
        "events_missed" => "handlers and watchers at this agent never get those events",
        "diverged" => "clients of this agent may read old values",
        "value_oversized" => {
            "writes that do not shrink it fail, and members before 0.6 may lack it"
        }
        "paused" => "requests to this agent have waited as long",
        "clock_ahead" => "the writes of that host may be late, or replace newer ones",
        "unreadable" | "state_fault" | "two_values" | "bit_rot" | "merge_hook"
        | "policy_conflict" => "agents may give different answers for some keys",
        "full" => "additions fail, and agents may give different answers",
        "consensus_voter_silent" | "consensus_storage" => "the Raft log survives fewer failures",
        "consensus_voter_rolled_back" => "the latest writes of strong keys may be lost",
        "consensus_foreign_log" => "two clients may hold the same lock",
        "consensus_nearly_full" => "additions of strong keys will fail at the limit",
        "consensus_hidden_key" => "clients do not see that key",
        "store_disk" | "store_damaged" | "store_outdated" | "store_full" | "store_waiting" => {
            "the keys of this member depend on their other owners"
        }
        "store_deletes_lost" => "clients may read old values and deleted keys",
        "store_conflicts" => "clients may read older values of those keys",
        "store_clock" => "keys may expire at the wrong time",
        "store_foreign_ring" => "agents that follow different rings have different keys",
        "redis_refused" => "the client has got an error, which its framework may hide",
        "pubsub_lost" | "pubsub_slow_subscriber" => "missed messages are not sent again",
        "watch_failed" => "the handler does not run for changes",
        _ => "clients notice nothing so far",
    }
}
