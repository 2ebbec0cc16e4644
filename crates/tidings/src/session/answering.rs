//! Tells other members the last writes of this node.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::View;
use tidings_proto::base::clocks::Dot;
use tokio::time::timeout;

use super::message::encode_answer;
use crate::driver::WeakHandle;
use crate::transport::lasting::{Handler, Receiver, Sender};

/// The asker closes an idle stream much sooner, unless its host has died.
const IDLE_LIMIT: Duration = Duration::from_secs(30);

pub(super) fn handler(node: WeakHandle) -> Handler {
    Arc::new(move |sender, receiver| {
        let node = node.clone();
        Box::pin(async move {
            let Err(end) = serve(&node, sender, receiver).await;
            tracing::trace!("a stream for consistent reads has ended: {end}");
        })
    })
}

async fn serve(
    node: &WeakHandle,
    mut sender: Sender,
    mut receiver: Receiver,
) -> io::Result<Infallible> {
    loop {
        timeout(IDLE_LIMIT, receiver.receive()).await??;
        let writes = node.query(last_writes).await.map_err(io::Error::other)?;
        timeout(IDLE_LIMIT, sender.send(&[encode_answer(&writes)])).await??;
    }
}

/// One for each run of this member, because a crash may have kept the writes of an earlier run from
/// spreading. Writes that wait for the disk are left out: nobody has been told that they succeeded.
fn last_writes(view: &View<'_>) -> Vec<Dot> {
    let me = view.me().id;
    let all = view.vector().into_iter().map(|(origin, seq)| Dot { origin, seq });
    all.filter(|dot| dot.seq > 0 && dot.is_from(me)).collect()
}
