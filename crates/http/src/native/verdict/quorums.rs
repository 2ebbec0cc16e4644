//! Asks the voters and the members of the store, and combines their answers with gossip.

use tidings_server::verdict::facts::Quorums;

use crate::server::polls::Poll;
use crate::server::{ApiError, App};

#[cfg(feature = "consensus")]
pub(super) async fn ask(app: &App) -> Poll {
    let began = Some(tokio::time::Instant::now());
    #[cfg(feature = "store")]
    let (log, ring) = tokio::join!(super::log::ask(app), crate::native::ring::health::ask(app));
    #[cfg(not(feature = "store"))]
    let log = super::log::ask(app).await;
    Poll {
        began,
        log,
        #[cfg(feature = "store")]
        ring,
    }
}

#[cfg(feature = "consensus")]
pub(super) async fn known(app: &App, poll: &Poll) -> Result<Quorums, ApiError> {
    let (log, wants_log) = (super::log::facts(app, poll.log.as_ref()), app.uses_consensus());
    let quorums = Quorums { log, wants_log, ..Quorums::default() };
    #[cfg(feature = "store")]
    let quorums = Quorums {
        ring: crate::native::ring::health::facts(app, poll.ring.as_ref()).await?,
        wants_ring: app.about.offers_store,
        ..quorums
    };
    Ok(quorums)
}

#[cfg(not(feature = "consensus"))]
pub(super) async fn ask(_: &App) -> Poll {
    Poll::default()
}

#[cfg(not(feature = "consensus"))]
pub(super) async fn known(_: &App, _: &Poll) -> Result<Quorums, ApiError> {
    Ok(Quorums::default())
}
