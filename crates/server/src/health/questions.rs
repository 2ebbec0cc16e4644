//! Answers the questions of other agents.

use std::sync::Arc;

use tidings::Stopped;
use tidings::questions::Question;
use tokio::sync::{Semaphore, mpsc};

use super::Monitor;
use super::announcing::own_problems;
use super::reports::{self, encoded};
use crate::health::reported::Inquiry;
use crate::key_locks::Coordinator;

/// Further inquiries get no answer.
const INQUIRIES_MAX: usize = 16;

/// An agent of a later version may ask for something else, and gets no answer.
pub(super) async fn answer(monitor: Arc<Monitor>, mut questions: mpsc::Receiver<Question>) {
    let places = Arc::new(Semaphore::new(INQUIRIES_MAX));
    let coordinator = Arc::<Coordinator>::default();
    while let Some(question) = questions.recv().await {
        let Some(question) = coordinator.answer(question) else { continue };
        if let Some(answer) = reports::answer(&monitor.agent, &question.text) {
            question.answer(answer);
        } else if let Ok(inquiry) = serde_json::from_slice(&question.text)
            && let Ok(place) = Arc::clone(&places).try_acquire_owned()
        {
            let monitor = Arc::clone(&monitor);
            tokio::spawn(async move {
                let _place = place;
                describe(&monitor, inquiry).await.map(|answer| question.answer(answer))
            });
        }
    }
}

/// It fails only if the node has stopped.
async fn describe(monitor: &Monitor, inquiry: Inquiry) -> Result<Vec<u8>, Stopped> {
    let agent = &monitor.agent;
    Ok(match inquiry {
        Inquiry::UnreachableSites => {
            encoded(&super::can_stop::gateways::unreachable_here(&agent.node))
        }
        Inquiry::Problems => encoded(&own_problems(monitor, &*monitor.polls.latest().await).await?),
        Inquiry::Restart => encoded(&agent.restart.outlook(&agent.node).await),
        Inquiry::Files => {
            // Any member may ask, and could test guesses of a password against the other hashes.
            let mut files = agent.restart.files.borrow().clone();
            files.retain(|key, _| !["http_tokens", "redis_users"].contains(&key.as_str()));
            encoded(&files)
        }
    })
}
