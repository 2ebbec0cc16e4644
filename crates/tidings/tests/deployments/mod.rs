//! A program that embeds the library starts, hands its work over and leaves without a lost request.

mod fleet;
mod handover;
mod leaving;
mod recovery;
#[path = "../../examples/handover/rules.rs"]
mod rules;
mod stalls;
mod starting;
mod warnings;
#[path = "../../examples/handover/watchdog.rs"]
mod watchdog;
#[path = "../../examples/handover/worker.rs"]
mod worker;
