//! Seeded histories of strong requests under faults, checked for linearizability.

mod examples;
mod model;
