//! Lets the tasks of a node reach it without keeping it running.

use std::time::Duration;

use tidings_proto::View;
use tidings_proto::io::{Command, CommandError};
use tokio::sync::{mpsc, oneshot};

use super::DriverRequest;
use crate::errors::{Error, Stopped};

#[derive(Clone)]
pub(crate) struct WeakHandle(pub(super) mpsc::WeakSender<DriverRequest>);

impl WeakHandle {
    pub(crate) async fn query<R: Send + 'static>(
        &self,
        question: impl FnOnce(&View<'_>) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        let (answer, answered) = oneshot::channel();
        self.send_request(DriverRequest::Query(Box::new(move |view, _| {
            let _ = answer.send(question(view)); // the task has ended
        })))
        .await?;
        answered.await.map_err(|_| Stopped)
    }

    /// Hands a command to the node, and returns the future of its result.
    pub(crate) async fn submit(
        &self,
        command: Command,
    ) -> Result<impl Future<Output = Result<(), Error>> + use<>, Stopped> {
        let (reply, replied) = oneshot::channel();
        self.send_request(DriverRequest::Command { command, reply }).await?;
        Ok(async { replied.await.map_err(|_| Error::Stopped)?.map(drop).map_err(Error::Refused) })
    }

    /// Sets or removes a reserved tag. A node takes no commands while it stores a new identity,
    /// which can last as long as its disk fails, so this tries again until then.
    pub(crate) async fn announce(&self, tag: &str, value: Option<String>) -> Result<(), Error> {
        let command = set_tag(tag, value);
        loop {
            let result = self.submit(command.clone()).await?.await;
            if !is_renewing(&result) {
                return result;
            }
            tokio::time::sleep(RENEWAL_PAUSE).await;
        }
    }

    pub(crate) async fn send_request(&self, order: DriverRequest) -> Result<(), Stopped> {
        let driver_requests = self.0.upgrade().ok_or(Stopped)?;
        driver_requests.send(order).await.map_err(|_| Stopped)
    }
}

pub(super) fn set_tag(tag: &str, value: Option<String>) -> Command {
    match value {
        Some(value) => Command::SetTags { set: vec![(tag.into(), value)], unset: vec![] },
        None => Command::SetTags { set: vec![], unset: vec![tag.into()] },
    }
}

pub(super) fn is_renewing(result: &Result<(), Error>) -> bool {
    matches!(result, Err(Error::Refused(CommandError::NotSynced)))
}

pub(super) const RENEWAL_PAUSE: Duration = Duration::from_millis(100);
