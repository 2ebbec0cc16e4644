//! Everything that waits for the driver. It takes all of it at once, which makes few and large
//! packets and commits.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tidings_store::io::{Command, Error, Fetch, Reply, Rights, Room};
use tidings_store::ring::Ring;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::files::Opened;
use super::links::Link;
use crate::mutex::locked;
use crate::transport::lasting::{Receiver, Sender};

pub(super) type Replier = oneshot::Sender<Result<Reply, Error>>;

pub(super) enum Arrival {
    Command(Command, Replier),
    /// With the rights of its sender, and its share of the bytes that may wait here.
    Packet(Vec<u8>, Rights, OwnedSemaphorePermit),
    #[cfg_attr(not(any(feature = "disk", feature = "testing")), expect(dead_code))]
    Persisted(Result<(), String>),
    #[cfg_attr(not(feature = "disk"), expect(dead_code))]
    Room(Room),
    #[cfg_attr(not(feature = "disk"), expect(dead_code))]
    Fetched(Fetch),
    /// The files were opened, or were closed for this reason.
    Files(Result<Opened, String>),
    Ring(Arc<Ring>),
    /// Gossip has changed something about the members.
    Members,
    RoundTrips(Vec<(Arc<str>, Option<Duration>)>),
    /// Another node has opened a stream.
    Stream(Box<(Sender, Receiver)>),
    /// The first packet of that stream has named its peer.
    Linked(Arc<str>, Link),
    /// A slow packet of this peer has made progress.
    Progress(Arc<str>),
    /// Packets were lost, with the link of this number or for want of one.
    Broken(Arc<str>, Option<u64>),
}

#[derive(Default)]
pub(super) struct Inbox(Mutex<State>);

#[derive(Default)]
struct State {
    arrivals: Vec<Arrival>,
    driver: Option<Waker>,
    is_closed: bool,
}

/// The result of a command that was submitted.
#[derive(Debug)]
pub struct Pending(oneshot::Receiver<Result<Reply, Error>>);

impl Inbox {
    pub(super) fn submit(&self, command: Command) -> Pending {
        let (replier, reply) = oneshot::channel();
        self.push(Arrival::Command(command, replier));
        Pending(reply)
    }

    pub(super) fn push(&self, arrival: Arrival) {
        let mut state = locked(&self.0);
        if state.is_closed {
            drop(state);
            return refuse(arrival);
        }
        // Gossip reports members one by one, and one look sees them all.
        if !matches!((&arrival, state.arrivals.last()), (Arrival::Members, Some(Arrival::Members)))
        {
            state.arrivals.push(arrival);
        }
        let driver = state.driver.take();
        drop(state);
        driver.into_iter().for_each(Waker::wake);
    }

    /// Moves all arrivals to `taken`. Returns false once the inbox is closed.
    pub(super) fn take(&self, cx: &Context<'_>, taken: &mut Vec<Arrival>) -> bool {
        let mut state = locked(&self.0);
        taken.append(&mut state.arrivals);
        state.driver = Some(cx.waker().clone());
        !state.is_closed
    }

    pub(super) fn close(&self) {
        let closed = State { is_closed: true, ..State::default() };
        let State { arrivals, driver, .. } = std::mem::replace(&mut *locked(&self.0), closed);
        arrivals.into_iter().for_each(refuse);
        driver.into_iter().for_each(Waker::wake);
    }
}

impl Future for Pending {
    type Output = Result<Reply, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // The node has stopped while the command was under way.
        Pin::new(&mut self.0).poll(cx).map(|reply| reply.unwrap_or(Err(Error::Unknown(Vec::new()))))
    }
}

fn refuse(arrival: Arrival) {
    if let Arrival::Command(_, replier) = arrival {
        let _ = replier.send(Err(Error::Stopped)); // the caller gave up
    }
}
