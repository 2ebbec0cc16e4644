//! The problems of an agent that runs out of room for entries or tags.

use tidings_proto::state::memory::ProcessMemory;
use tidings_proto::state::room::Occupancy;

use super::facts::{Crowding, Room};
use super::words::{listed, problem};
use crate::api::verdict::Level::Warning;
use crate::api::verdict::Problem;
use crate::memory::in_units;

pub(super) fn problems(room: &Room) -> [Option<Problem>; 3] {
    [room.state.as_ref().map(nearly_full), memory_low(room), tags_full(&room.refused_tags)]
}

fn nearly_full(crowding: &Crowding) -> Problem {
    let Occupancy { what, used, max } = crowding.limit;
    let otherwise = match what {
        "state bytes" | "keyspace bytes" => {
            ", or raise `state_bytes_max` and `keyspace_bytes_max` on all agents"
        }
        _ => "",
    };

    let what = format!("{used} of {max} {what} are in use. {}", largest(crowding));
    let cost = "additions fail at the limit, but keys cannot take the room of services";
    problem("nearly_full", Warning, &what, cost, &format!("{MAKE_ROOM}{otherwise}"))
}

fn memory_low(room: &Room) -> Option<Problem> {
    let of_process = room.process.map(|ProcessMemory { limit, used }| {
        format!("This agent uses {} of its {} of memory", in_units(used), in_units(limit))
    });
    let of_entries = room.memory.as_ref().map(|crowding| {
        let [used, max] = [crowding.limit.used, crowding.limit.max].map(in_units);
        format!(
            "Entries take {used} of the {max} that this agent has for them. {}",
            largest(crowding)
        )
    });

    let what =
        of_process.into_iter().chain(of_entries).reduce(|first, second| first + ". " + &second)?;
    let cost = "at the limit it refuses additions, also those that other members accept";
    Some(problem(
        "memory_low",
        Warning,
        &what,
        cost,
        &format!("{MAKE_ROOM}, or give the agent more memory"),
    ))
}

fn tags_full(refused: &[String]) -> Option<Problem> {
    (!refused.is_empty()).then(|| {
        let what = format!("the tags of this agent leave no room for {}", listed(refused));
        let cost = "the other members do not learn of that role, port or key";
        problem("tags_full", Warning, &what, cost, "shorten its tags, and restart it")
    })
}

fn largest(Crowding { keyspace, usage, .. }: &Crowding) -> String {
    let memory = in_units(usage.memory_bytes);
    format!("The keyspace {keyspace} takes {memory} of memory, written by {}", usage.busiest())
}

const MAKE_ROOM: &str =
    "find the writers with `tidings keyspace list`, and delete what you do not need";
