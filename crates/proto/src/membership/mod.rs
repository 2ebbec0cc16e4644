//! Cluster membership: records of members, the member table, names, the roll and network splits.

pub mod call;
pub mod charge;
pub mod facts;
pub mod flaps;
pub mod introduction;
pub mod known;
pub mod names;
pub mod record;
pub mod retention;
pub mod roll;
pub mod seed_history;
pub mod split;
pub mod table;
