//! Watches the health of this agent and its cluster: gathers facts, ends alarms, announces problems.
//!
//! The whole verdict is made only when somebody asks. By itself, an agent looks at its own facts, in
//! `announcing`. One that votes or stores also asks the others that do, in `watching`.

mod access;
mod announcing;
pub mod can_stop;
mod causes;
mod free_space;
mod gathering;
pub mod log;
mod losses;
pub mod nodes;
mod polls;
mod questions;
mod quorums;
pub mod readiness;
pub mod reported;
pub mod reports;
pub mod ring;
pub mod room;
mod sites;
mod watching;
mod zones;

use std::sync::Arc;

use tidings::Stopped;

use self::free_space::FreeSpace;
use self::polls::Polls;
use self::reported::Reported;
use crate::agent::AgentState;
use crate::api::verdict::Verdict;
use crate::verdict::facts::{Facts, Services};
use crate::verdict::judge_with;

pub struct Monitor {
    agent: Arc<AgentState>,
    polls: Polls,
    reported: Reported,
    free_space: FreeSpace,
}

impl Monitor {
    pub fn new(agent: Arc<AgentState>) -> Arc<Monitor> {
        Arc::new(Monitor {
            polls: Polls::new(agent.about.is_voter || agent.about.offers_store),
            reported: Reported::default(),
            free_space: FreeSpace::new(agent.about.data_dir.clone()),
            agent,
        })
    }

    /// Its tasks end with the node. Do not call this on the thread of gossip, which they would delay.
    pub fn start(self: &Arc<Monitor>) {
        tokio::spawn(announcing::keep_announcing(Arc::clone(self)));
        tokio::spawn(watching::keep_watch(Arc::clone(self)));
        if let Some(questions) = self.agent.node.questions() {
            tokio::spawn(questions::answer(Arc::clone(self), questions));
        }
    }

    /// The verdict of this agent, with that of the cluster inside it.
    pub async fn verdict(&self, services: Services) -> Result<Verdict, Stopped> {
        let reports = self.reported.reports(&self.agent.node);
        let (facts, reports) = tokio::join!(self.facts(services), reports);
        Ok(judge_with(&facts?, &reports?))
    }

    /// This also ends the alarms whose cause is gone, so read those afterwards.
    pub async fn facts(&self, services: Services) -> Result<Facts, Stopped> {
        gathering::gather(self, services).await
    }
}
