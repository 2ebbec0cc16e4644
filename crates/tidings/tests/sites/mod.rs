//! Sites on the network in memory: gateways, copies, identities and faults, in virtual time.

mod copies;
mod identity;
mod kept;
mod losses;
mod seeded;
mod world;
