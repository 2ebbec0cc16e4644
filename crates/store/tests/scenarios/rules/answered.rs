//! Every command gets its reply within the timeout, unless its node crashes or is paused then.
//!
//! The world itself refuses a second reply.

use crate::history::{Call, History};
use crate::world::World;

pub(super) fn check(world: &World, history: &History) -> impl Iterator<Item = String> {
    let is_in_time = |call: &Call| match call.reply {
        Some((at, _)) => {
            at <= call.start + world.config.timeout || history.pauses.contains(&(call.node, at))
        }
        None => history.crashes.iter().any(|&(node, at)| node == call.node && at >= call.start),
    };
    let late = history.calls.values().filter(move |call| !is_in_time(call));
    late.map(|call| format!("no reply in time: {call}"))
}
