//! Joins and leaves a cluster. Both involve members and data, so the router coordinates `swim` and
//! `replica` here.
//!
//! | file | what it does |
//! |---|---|
//! | `searching` | contacts seeds until one answers, or starts a new cluster |
//! | `joining` | sends join requests, and handles the responses |
//! | `arriving` | learns of nodes that have joined at the same time |
//! | `moving` | announces a new address |
//! | `leaving` | hands data over before the node leaves |

pub(super) mod arriving;
pub(super) mod joining;
pub(super) mod leaving;
mod moving;
pub(super) mod searching;
