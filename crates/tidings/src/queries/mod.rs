//! Queries: ask the programs on many members at once, and get each answer as it arrives.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let network = tidings::testing::Network::seeded(1);
//! # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
//! # b.joined().await?;
//! use tidings::queries::{Query, Reason};
//!
//! let mut inbox = a.queries().listen().expect("nothing else listens");
//! tokio::spawn(async move {
//!     while let Some(request) = inbox.next().await {
//!         match request.name() {
//!             "version" => request.answer("1.4.2"),
//!             _ => request.decline(),
//!         }
//!     }
//! });
//!
//! let summary = b.queries().ask(Query::new("version"))?.collect().await;
//! assert_eq!(summary.answers[0].answer, b"1.4.2");
//! assert_eq!(summary.answers[0].members, ["a"]);
//! assert_eq!(summary.missing, [("b".to_owned(), Reason::NoHandler)]); // b does not listen
//! # Ok(()) }
//! ```
//!
//! The asker chooses the members from its own list, and opens a stream to each. It sends the query
//! once, so a query runs at most once on each member.

mod answering;
mod asking;
mod inbox;
mod message;
mod query;
mod responses;
#[cfg(all(test, feature = "testing"))]
pub(crate) mod tests;
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) mod trials;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use self::answering::Answering;
use self::asking::{Asking, Budget};
#[cfg(doc)]
use crate::Node;
use crate::driver::Handle;
use crate::services;
use crate::transport::lasting::{Handler, Protocol};

pub use inbox::{Inbox, Request};
pub use query::{Query, QueryError, check_name};
pub use responses::{Group, Reason, Response, Responses, Summary};

/// The query that every node answers itself, with `pong`. It never reaches an [`Inbox`].
pub const PING: &str = "ping";
/// The longest name of a query.
pub const NAME_BYTES_MAX: usize = 128;
/// The longest payload of a query.
pub const PAYLOAD_BYTES_MAX: usize = 16 * 1024;
/// The longest answer. The asker gets [`Reason::HandlerFailed`] in place of a longer one.
pub const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// The longest message of a failure. A longer one is cut.
pub const MESSAGE_BYTES_MAX: usize = 1024;
/// The longest timeout of a query.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// How many queries a node asks at once. Further ones fail with [`QueryError::TooManyOpen`].
pub const OPEN_MAX: usize = 32;

/// Asks queries and receives them; see [`Node::queries`].
#[derive(Clone, Debug)]
pub struct Queries {
    node: Handle,
}

impl Queries {
    pub(crate) fn new(node: Handle) -> Queries {
        Queries { node }
    }

    /// Starts a query. It runs until each chosen member has a [`Response`], or until the result is
    /// dropped.
    ///
    /// # Errors
    ///
    /// Fails if the query is invalid, if it chooses no member, or if too many are open: see
    /// [`QueryError`]. A member that does not answer is no error.
    pub fn ask(&self, query: Query) -> Result<Responses, QueryError> {
        let shared = self.node.shared();
        query.check()?;
        if shared.driver_requests.is_closed() {
            return Err(QueryError::Stopped);
        }
        let members = self.node.members();
        let chosen = query.choose(&members, services::catalog(shared))?;
        Asking::start(shared, query, chosen)
    }

    /// Takes the queries for this node, until the inbox is dropped. `None` while another inbox
    /// exists. A node without an inbox declines every query at once.
    pub fn listen(&self) -> Option<Inbox> {
        let shared = self.node.shared();
        Some(Inbox::new(shared.state::<State>().answering.listen()?, shared.ended.clone()))
    }
}

/// What a node keeps for queries. It has no task and no timer.
#[derive(Default)]
pub(crate) struct State {
    answering: Arc<Answering>,
    /// Set by the first query, because a program may raise its limit of files after the start.
    budget: OnceLock<Arc<Budget>>,
}

impl State {
    /// The protocol that the node has to serve.
    pub(crate) fn served(&self) -> (Protocol, Handler) {
        let answering = self.answering.clone();
        let handler: Handler = Arc::new(move |sender, receiver| {
            let answering = answering.clone();
            Box::pin(async move {
                if let Err(error) = answering.serve(sender, receiver).await {
                    tracing::debug!("a query ended without an answer: {error}");
                }
            })
        });
        (PROTOCOL, handler)
    }
}

/// Queries of other members that a node holds at once. Further askers get [`Reason::Busy`].
const HELD_MAX: usize = 256;
/// A lasting stream does not count among the connections that the core needs for probes and syncs.
const PROTOCOL: Protocol = Protocol {
    number: 2,
    budgets: &[HELD_MAX],
    roles: &[],
    message_bytes_max: ANSWER_BYTES_MAX + 1024,
};
