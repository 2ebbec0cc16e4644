//! Experiments on the virtual network and on models of gossip: scenario files, experiments from
//! papers, questions, forecasts and reports.
//!
//! | module | contains |
//! |---|---|
//! | [`scenario`] | scenario files: reading and running them |
//! | [`epidemic`] | models of epidemics without packets, for 10^3 to 10^8 nodes |
//! | [`tree`] | a model of the broadcast tree, without packets |
//! | [`paper`] | experiments from papers, checked against their values or our own |
//! | [`question`] | experiments that answer common questions about gossip |
//! | [`reconcile`] | the cost of syncing two replicas |
//! | [`plan`] | how long an update takes to reach all nodes |
//! | [`report`] | charts and reports |

pub mod epidemic;
pub mod paper;
pub mod plan;
pub mod question;
pub mod reconcile;
pub mod report;
pub mod scenario;
pub mod tree;
