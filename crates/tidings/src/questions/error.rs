//! Why a question has no answer.

use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::io::one_line;

use super::TEXT_BYTES_MAX;
use crate::errors::Stopped;

/// Why [`Node::ask_member`](crate::Node::ask_member) has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    /// This node lists no such member.
    #[error("no member has the id {member}")]
    UnknownMember {
        /// The id that was given.
        member: NodeId,
    },
    /// The question has more than 2 MiB.
    #[error("question of {bytes} bytes: expected at most {TEXT_BYTES_MAX}")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// No connection to the member could be opened, so the question was not sent.
    #[error("cannot reach {}: {reason}", one_line(name))]
    Unreachable {
        /// The name of the member.
        name: String,
        /// What went wrong.
        reason: String,
    },
    /// The program there has dropped the receiver of [`Node::questions`](crate::Node::questions), or
    /// its node is leaving.
    #[error("the program on {} takes no questions", one_line(name))]
    NotListening {
        /// The name of the member.
        name: String,
    },
    /// The program there has dropped the question without an answer.
    #[error("the program on {} has dropped the question", one_line(name))]
    Dropped {
        /// The name of the member.
        name: String,
    },
    /// The program there has answered with more than 2 MiB.
    #[error("answer of {bytes} bytes from {}: expected at most {TEXT_BYTES_MAX}", one_line(name))]
    AnswerTooLong {
        /// The name of the member.
        name: String,
        /// The length of its answer.
        bytes: usize,
    },
    /// The member has discarded the answer, because 256 MiB of others were waiting for this node.
    #[error("{} has too many unsent answers: ask for fewer long ones at once", one_line(name))]
    Congested {
        /// The name of the member.
        name: String,
    },
    /// The limit has passed: the member is slow or cut off, or its program reads no questions.
    #[error("no answer from {} within {limit:?}", one_line(name))]
    Timeout {
        /// The name of the member.
        name: String,
        /// The time that the caller allowed.
        limit: Duration,
    },
    /// The connection has ended, as when either node stops or the member is declared failed.
    #[error("the connection to {} has ended without an answer: {reason}", one_line(name))]
    Broken {
        /// The name of the member.
        name: String,
        /// What went wrong.
        reason: String,
    },
    /// This node had ended before the question was sent.
    #[error("the node has stopped")]
    Stopped,
}

impl AskError {
    /// Whether the other program may have got the question, or may still get it. If not, you can
    /// ask again or elsewhere without having its work done twice.
    ///
    /// This is true for `Dropped`, `AnswerTooLong`, `Congested`, `Timeout` and `Broken`. After
    /// those, repeat a question only if its work is idempotent.
    pub fn may_have_arrived(&self) -> bool {
        match self {
            AskError::UnknownMember { .. }
            | AskError::TooLong { .. }
            | AskError::Unreachable { .. }
            | AskError::NotListening { .. }
            | AskError::Stopped => false,
            AskError::Dropped { .. }
            | AskError::AnswerTooLong { .. }
            | AskError::Congested { .. }
            | AskError::Timeout { .. }
            | AskError::Broken { .. } => true,
        }
    }
}

impl From<Stopped> for AskError {
    fn from(_: Stopped) -> AskError {
        AskError::Stopped
    }
}
