//! Questions between the programs on two nodes: one message each way, of at most 2 MiB.
//!
//! All questions to a member share one connection, and each is answered in its own time. A question
//! waits until the program there takes it, or until its limit has passed. It is never delivered
//! twice, and questions that are open at the same time arrive in any order. An overloaded program
//! gets the newest first.
//!
//! The program's channel holds up to 16 questions, so a handler can take a batch with `recv_many`.
//! For a handler that takes one at a time it holds fewer, because a question in the channel can no
//! longer be withdrawn. Larger batches need a queue of the program's own.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let network = tidings::testing::Network::seeded(1);
//! # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
//! # b.joined().await?;
//! let mut questions = a.questions().expect("this is the first call");
//! tokio::spawn(async move {
//!     while let Some(question) = questions.recv().await {
//!         question.answer(b"pong".to_vec());
//!     }
//! });
//! let limit = std::time::Duration::from_secs(1);
//! assert_eq!(b.ask_member(a.id(), "ping", limit).await?, b"pong");
//! # Ok(()) }
//! ```
//!
//! # Timeouts and overload
//!
//! A question is withdrawn when its timeout passes or its future is dropped. The other program then
//! never gets it, unless it is in that program's channel already. A handler that has taken the
//! question can await [`Question::abandoned`] to learn of the withdrawal.
//!
//! Ordinarily, the members that ask take turns, each with its oldest question. Withdrawals are a
//! sign of overload, in which the oldest questions would expire before they are answered. So while
//! withdrawals go on, the handler gets each member's newest question, and some older ones time out.
//! The exception is a question that has waited twice as long as the withdrawn ones, which comes
//! first. Short timeouts therefore do not starve questions with long ones, but if one node uses
//! both, its questions with short timeouts may all expire.
//!
//! Choose a timeout of at least twice the usual time of an answer, including its wait for the
//! handler. With less, callers that ask again at once can keep up an overload after its cause has
//! gone. Under overload, the timeout should also exceed twice the round trip plus eight times the
//! work on one batch, or on one question if the handler takes them singly. At 120 % load, about
//! nine tenths of the handler's answers then come in time.
//!
//! [`Node::leave`](crate::Node::leave) refuses new questions, and waits up to 5 s for the answers
//! to the open ones. So keep your handler running until it returns.
//!
//! # Limits
//!
//! - At most 4,096 questions to one member are open. Further ones wait at the member that asks,
//!   oldest first. If they keep coming faster than they are answered, all can time out, so let the
//!   callers limit their open questions.
//! - A node holds 32 MiB of questions up to 16 KiB for its program, and 32 MiB of longer ones.
//!   Further questions wait at the members that ask.
//! - A short question or answer overtakes long ones, and waits behind at most 256 KiB of them.
//! - While 16 MiB of answers to one member are unsent, further questions from that member wait.
//!   Beyond 256 MiB, answers above 16 KiB fail with [`AskError::Congested`].
//! - If the transfer of a question or an answer makes no progress for 30 s, the connection ends,
//!   and its questions fail with [`AskError::Broken`].

mod answering;
mod asking;
mod backlog;
mod error;
mod line;
mod message;
mod outgoing;
pub(crate) mod single;
#[cfg(all(feature = "encryption", feature = "_trials"))]
pub(crate) mod trials;
mod verdicts;
mod window;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::limits::STREAM_BYTES_MAX;
use tidings_proto::trust::is_bound;
use tokio::sync::{mpsc, oneshot};

pub(crate) use self::asking::{ask, ask_subsystem};
use self::backlog::Backlog;
pub use self::error::AskError;
use self::verdicts::Verdicts;
use crate::driver::{Handle, Launch};
use crate::transport::lasting::{Protocol, QUESTIONS};

/// A question that another node has asked this program.
#[derive(Debug)]
pub struct Question {
    /// The member that asks. It has proven this only if this node requires signatures.
    pub member: NodeId,
    /// The address of the sender's connection.
    pub from: SocketAddr,
    /// The question, in any encoding that the two programs share.
    pub text: Vec<u8>,
    pub(crate) answer: oneshot::Sender<Vec<u8>>,
}

impl Question {
    /// Sends the answer, from any thread. If the question is dropped instead, the other node gets
    /// [`AskError::Dropped`].
    pub fn answer(self, text: Vec<u8>) {
        let _ = self.answer.send(text); // the other node no longer waits
    }

    /// Completes when an answer is of no use any more: the asker's limit has passed, or it has gone.
    pub async fn abandoned(&mut self) {
        self.answer.closed().await;
    }

    /// `body` is the id of the member and its text. `None` if the id is missing, or does not belong
    /// to the name that the sender has proven.
    fn read(
        mut body: Vec<u8>,
        from: SocketAddr,
        proven: Option<&str>,
        answer: oneshot::Sender<Vec<u8>>,
    ) -> Option<Question> {
        let member = NodeId(*body.first_chunk()?);
        body.drain(..size_of::<NodeId>());

        let is_genuine = proven.is_none_or(|name| is_bound(member, name));
        is_genuine.then_some(Question { member, from, text: body, answer })
    }
}

pub(crate) fn attach(launch: &mut Launch) {
    let backlog = Arc::new(Backlog::default());
    let handler = answering::handler(Arc::clone(&backlog), launch.shared().host.clone());
    launch.shared().streams.accept_at_once(PROTOCOL, handler);
    launch.attach(single::Recipient::new(Arc::clone(&backlog)));
    launch.keep(backlog);

    let verdicts = Verdicts::default();
    launch.attach(verdicts.clone());
    launch.keep(verdicts);
    launch.keep(asking::AskedMembers::default());
}

pub(crate) fn take(node: &Handle) -> Option<mpsc::Receiver<Question>> {
    let (questions, feeding) = node.shared().state::<Arc<Backlog>>().listen()?;
    node.runtime().spawn(node.shared().host.clone().gated(feeding));
    Some(questions)
}

/// Refuses new questions, and lets the program answer the others.
pub(crate) async fn finish(node: &Handle) {
    node.shared().state::<Arc<Backlog>>().finish(FINISH_LIMIT).await;
}

const PROTOCOL: Protocol = Protocol {
    number: QUESTIONS,
    budgets: &[4096],
    roles: &[],
    message_bytes_max: message::PIECE_BYTES + 64,
};
/// Bytes of a question or an answer.
const TEXT_BYTES_MAX: usize = STREAM_BYTES_MAX;
/// How long a leave waits for open questions.
const FINISH_LIMIT: Duration = Duration::from_secs(5);
/// Unanswered questions on one stream. Further ones wait at the asker.
const OPEN_MAX: usize = 4096;
/// A stream ends if a text stands still for this long, so that a frozen peer holds no memory.
const STALL_LIMIT: Duration = Duration::from_secs(30);
