//! One program for all tests: it builds and runs in half the time of a program per file.

mod eager;
mod epidemic;
mod experiments;
mod fleet;
#[allow(dead_code)] // only the bytes that are held matter here
#[path = "../../proto/tests/meter/mod.rs"]
mod meter;
mod old_fleet;
mod phi;
mod questions;
mod scenario;
mod scuttlebutt;
mod sites;
mod swim_papers;
mod tree;
