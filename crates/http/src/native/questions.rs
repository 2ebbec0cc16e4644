//! Answers the questions of other agents.

use std::sync::Arc;

use tidings::questions::Question;
use tidings_server::key_locks::Coordinator;
use tokio::sync::{Semaphore, mpsc};

use super::reports::{self, encoded};
use super::verdict::own_problems;
use crate::server::reported::Inquiry;
use crate::server::{ApiError, App};

/// Further inquiries get no answer.
const INQUIRIES_MAX: usize = 16;

/// An agent of a later version may ask for something else, and gets no answer.
pub(crate) async fn answer(app: Arc<App>, mut questions: mpsc::Receiver<Question>) {
    let places = Arc::new(Semaphore::new(INQUIRIES_MAX));
    let coordinator = Arc::<Coordinator>::default();
    while let Some(question) = questions.recv().await {
        let Some(question) = coordinator.answer(question) else { continue };
        if let Some(answer) = reports::answer(&app, &question.text) {
            question.answer(answer);
        } else if let Ok(inquiry) = serde_json::from_slice(&question.text)
            && let Ok(place) = Arc::clone(&places).try_acquire_owned()
        {
            let app = Arc::clone(&app);
            tokio::spawn(async move {
                let _place = place;
                describe(&app, inquiry).await.map(|answer| question.answer(answer))
            });
        }
    }
}

/// It fails only if the node has stopped.
async fn describe(app: &App, inquiry: Inquiry) -> Result<Vec<u8>, ApiError> {
    Ok(match inquiry {
        Inquiry::UnreachableSites => {
            encoded(&crate::server::can_stop::gateways::unreachable_here(&app.node))
        }
        Inquiry::Problems => encoded(&own_problems(app, &*app.polls.latest().await).await?),
        Inquiry::Restart => encoded(&app.restart.outlook(&app.node).await),
        Inquiry::Files => {
            // Any member may ask, and could test guesses of a password against the other hashes.
            let mut files = app.restart.files.borrow().clone();
            files.retain(|key, _| !["http_tokens", "redis_users"].contains(&key.as_str()));
            encoded(&files)
        }
    })
}
