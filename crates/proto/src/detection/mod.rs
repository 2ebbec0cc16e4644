//! Failure detection: SWIM probes, heartbeats and phi as alternatives, suspicions with a deadline,
//! and a node's confidence in its own observations (Lifeguard).
//!
//! ```text
//! prober          helper          target
//!   | --- ping -------------------> |      no answer until timeout_at
//!   | --- ping-req --> | -- ping -> |      k helpers and one stream probe in parallel
//!   | <-- nack ------- |            |      sent after 80 % of the helper's time without an answer
//!   | <-- indirect-ack |            |      any success ends the probe
//! ```

pub mod connection;
pub mod connectivity;
pub mod coordinates;
pub(crate) mod detours;
pub(crate) mod freezes;
pub mod heartbeat;
pub(crate) mod judge;
pub mod local_health;
pub(crate) mod loss;
pub mod message;
pub mod pairing;
pub mod phi;
pub mod probe;
pub(crate) mod reach;
pub mod suspicion;
pub(crate) mod warm_up;
