//! The commands of the feature `lab`: they simulate, calculate and advise.

pub(super) mod advise;
pub(super) mod plan;
pub(super) mod sim;
