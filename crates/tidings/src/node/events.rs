//! The method with which a program sends events.

use std::sync::Arc;

use tidings_proto::io::{Command, Reply};
use tokio::sync::{Semaphore, oneshot};

use super::Node;
use crate::driver::DriverRequest;
use crate::errors::Error;

/// Keeps waiting events from taking all of the loop's places for commands.
pub(crate) struct EmitPlaces(Arc<Semaphore>);

impl Default for EmitPlaces {
    fn default() -> EmitPlaces {
        EmitPlaces(Arc::new(Semaphore::new(EMITS_AT_ONCE)))
    }
}

impl Node {
    /// Sends an event to all members, and returns its number. Each member receives it once, in the
    /// order of its sender. The name has at most 128 bytes and the payload 8 KiB.
    ///
    /// This waits while a member is 512 events or 512 KiB behind, so a loop goes at the pace of the
    /// cluster. It stops waiting for a member that is silent for 2 s, or lags that far behind most
    /// others. A call that is cancelled while it waits may still send its event.
    ///
    /// Such a member, or one that is cut off, gets only the last `events_per_origin` events of each
    /// sender (512, or 1 MiB), and none that are older than `event_window` (5 min). It then raises
    /// [`Alarm::EventsMissed`](crate::watch::Alarm::EventsMissed), which its watchers see.
    ///
    /// Events are only in memory. [`Node::leave`] hands them over, and [`Node::stop`] does not.
    ///
    /// A crash of the sender can therefore leave some members without its last events. Such a
    /// member raises the alarm when the sender restarts with its data directory and emits again,
    /// unless it can reach none of the members that have those events. A program that restarts
    /// should rebuild its state from keys or from a peer, and not from events.
    ///
    /// A node keeps at most 131,072 events and 128 MiB from all senders together, and beyond that
    /// it drops the oldest quarter. So if about 190 senders are as far ahead as they can be at the
    /// same time, even a connected member can miss events. If a sender is isolated for more than
    /// 2 s, it goes on alone, and the others later get only its last `events_per_origin` events.
    ///
    /// One slow member cannot keep a sender below about 250 small events a second, unless it is the
    /// only other member. The counter `events_delayed` shows how often this method has waited, and
    /// `event_stragglers` how often it went on without a member. It never waits for the programs on
    /// other nodes, so a watcher that reads too slowly gets an
    /// [`EventGap`](crate::watch::EventGap).
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Refused`] if the name or the payload is too long or the node has left, and
    /// with [`Error::Stopped`] if it has ended. Success does not mean that a member has the event yet.
    pub async fn emit(
        &self,
        name: impl Into<String>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<u64, Error> {
        let command = Command::Emit { name: name.into(), payload: payload.into() };
        let places = &self.shared().state::<EmitPlaces>().0;
        let place = Arc::clone(places).acquire_owned().await.expect("it is never closed");

        let (reply, replied) = oneshot::channel();
        self.handle.send_request(DriverRequest::CommandHolding { place, command, reply }).await?;
        match replied.await.map_err(|_| Error::Stopped)?.map_err(Error::Refused)? {
            Reply::Sent { seq } => Ok(seq),
            other => unreachable!("an event is answered by its number, not {other:?}"),
        }
    }
}

const EMITS_AT_ONCE: usize = 1024;
