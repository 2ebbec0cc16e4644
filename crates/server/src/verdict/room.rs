//! The problems of an agent that runs out of room for entries or tags.

use tidings_proto::base::limited;
use tidings_proto::state::memory::ProcessMemory;
use tidings_proto::state::room::Occupancy;

use super::facts::{Crowding, Room};
use super::rows;
use super::words::listed;
use crate::api::verdict::Problem;
use crate::memory::in_units;

pub(super) fn problems(room: &Room) -> [Option<Problem>; 3] {
    [room.state.as_ref().map(nearly_full), memory_low(room), tags_full(&room.refused_tags)]
}

fn nearly_full(crowding: &Crowding) -> Problem {
    let Occupancy { what, used, max } = crowding.limit;
    let otherwise = match what {
        limited::STATE_BYTES | limited::KEYSPACE_BYTES => {
            ", or raise `state_bytes_max` and `keyspace_bytes_max` on all agents"
        }
        _ => "",
    };

    let what = format!("{used} of {max} {what} are in use. {}", largest(crowding));
    rows::NEARLY_FULL.problem(&what).advising(&format!("{}{otherwise}", rows::NEARLY_FULL.remedy))
}

fn memory_low(room: &Room) -> Option<Problem> {
    let of_process = room.process.map(|ProcessMemory { limit, used, .. }| {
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
    Some(rows::MEMORY_LOW.problem(&what))
}

fn tags_full(refused: &[String]) -> Option<Problem> {
    (!refused.is_empty()).then(|| {
        let what = format!("the tags of this agent leave no room for {}", listed(refused));
        rows::TAGS_FULL.problem(&what)
    })
}

fn largest(Crowding { keyspace, usage, .. }: &Crowding) -> String {
    let memory = in_units(usage.memory_bytes);
    format!("The keyspace {keyspace} takes {memory} of memory, written by {}", usage.busiest())
}
