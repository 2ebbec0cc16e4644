//! Generates three pages of the manual from the code, and fails if one of them is stale.
//!
//! The words of a page are in the text file beside its module.

mod limits;
mod metrics;
mod routes;
mod sources;
