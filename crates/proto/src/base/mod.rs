//! Basic types that know nothing of messages: time, randomness, identity, hashes and clocks.

pub mod clocks;
pub mod context;
pub mod flag;
pub mod hash;
pub mod id;
pub mod limited;
pub mod operation;
pub mod policy;
pub mod rng;
pub mod searched;
pub mod session;
#[doc(hidden)]
pub mod shares;
pub mod shell;
pub mod slots;
pub mod time;
pub mod token;
pub mod writer;
