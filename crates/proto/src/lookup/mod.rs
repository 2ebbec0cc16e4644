//! Decides which instances a lookup returns. The library applies these rules to its catalog, and
//! the simulator checks them against what has really happened to the hosts.

mod grace;
mod rules;
mod witnesses;

pub use self::grace::{Company, CutMark, CutMarks, GRACE_DEFAULT, Grace, GracePeriods, GraceTerms};
pub use self::rules::{
    CutOff, Doubt, Fitness, Freshness, HostState, Listed, LookupCandidate, decide,
};
pub use self::witnesses::{SeedAnswers, Witness, seed_to_probe};
