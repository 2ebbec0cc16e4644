//! Convergence: which members have applied a write, which have the same state, and how long updates
//! take.
//!
//! | file | contents |
//! |---|---|
//! | `message` | wire format of requests to members and their answers |
//! | `survey` | one request to all members: whom to ask, which answers count, which are missing |
//! | `signed` | how such a request compares signed state |
//! | `receipt` | how many members a receipt needs, how long it waits, how fast it asks |
//! | `pending` | requests that this node will answer when it has applied a write |
//! | `delay` | statistics of how updates reached this node |
//! | `held` | how many members have which state |
//! | `quiet` | how likely all members have everything after a quiet period |
//! | `certificate` | proof that all members have applied a write |

pub mod certificate;
pub mod delay;
pub mod held;
pub mod message;
pub mod pending;
pub mod quiet;
pub mod receipt;
pub mod signed;
pub mod survey;
