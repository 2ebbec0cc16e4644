//! Lets the tasks of a node reach it without keeping it running.

use tidings_proto::View;
use tidings_proto::io::Command;
use tokio::sync::{mpsc, oneshot};

use crate::driver::DriverRequest;
use crate::errors::{Error, Stopped};

#[derive(Clone)]
pub(crate) struct WeakHandle(pub(crate) mpsc::WeakSender<DriverRequest>);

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

    pub(crate) async fn send_request(&self, order: DriverRequest) -> Result<(), Stopped> {
        let driver_requests = self.0.upgrade().ok_or(Stopped)?;
        driver_requests.send(order).await.map_err(|_| Stopped)
    }
}
