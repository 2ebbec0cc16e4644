//! Empty on purpose.
//!
//! `porcupine-rs` depends on `criterion`, although only its own benchmarks use it. This crate takes
//! its place, so that the tests build about twenty crates fewer. Remove it when that is corrected.
