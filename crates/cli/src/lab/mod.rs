//! The commands that simulate, calculate and advise.

pub(super) mod advise;
pub(super) mod plan;
mod prose;
pub(super) mod sim;
