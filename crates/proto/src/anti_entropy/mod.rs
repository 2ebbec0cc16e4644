//! Anti-entropy: how two nodes find and repair differences between their states.
//!
//! Fingerprints detect a difference. Sketches, hash trees or version vectors find the entries that
//! differ, which the nodes then exchange. All requests are bounded.

pub mod bloom;
pub mod compare;
pub mod difference;
pub mod digest;
pub mod estimate;
pub mod live;
pub mod merkle;
pub mod mismatch;
pub mod ranges;
pub mod sketch;
