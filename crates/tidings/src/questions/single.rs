//! A question on a connection of its own, for access control and after a refused stream.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;

use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::packet;
use tidings_proto::{NodeId, View};
use tokio::sync::{Semaphore, oneshot};

use super::backlog::{Backlog, Outcome};
use super::{AskError, Question};
use crate::driver::{Attachment, Handle};
use crate::transport::stream::{CONNECTIONS_MAX, Incoming};

/// The loop's side.
pub(super) struct Recipient {
    backlog: Arc<Backlog>,
    waiting: Arc<Semaphore>,
}

impl Recipient {
    pub(super) fn new(backlog: Arc<Backlog>) -> Recipient {
        Recipient { backlog, waiting: Arc::new(Semaphore::new(WAITING_MAX)) }
    }
}

impl Attachment for Recipient {
    fn claim(&self, view: &View<'_>, request: &[u8]) -> Option<Vec<u8>> {
        open(request, &view.settings().cluster, b"")
    }

    fn serve(&self, request: Incoming) {
        let Some(mut question) = question_in(request) else { return };
        let Ok(room) = Arc::clone(&self.waiting).try_acquire_owned() else { return };

        let (answer, answered) = oneshot::channel();
        let mut connection = std::mem::replace(&mut question.answer, answer);
        let mut ticket = self.backlog.submit(question, None, room);

        tokio::spawn(async move {
            let outcome = tokio::select! {
                biased;
                () = connection.closed() => return,
                outcome = ticket.outcome(answered) => outcome,
            };
            // In all other cases, the connection closes without an answer.
            if let Outcome::Answered(text) = outcome {
                let _ = connection.send(text); // the other node no longer waits
            }
        });
    }
}

impl Drop for Recipient {
    fn drop(&mut self) {
        self.backlog.end();
    }
}

pub(super) async fn ask(
    node: &Handle,
    to: (&str, SocketAddr),
    text: &[u8],
) -> Result<Vec<u8>, AskError> {
    let cluster = node.query(|view, _| view.settings().cluster.clone()).await?;
    let message = seal(text, &cluster, node.id());

    let answer = tokio::select! {
        biased;
        _ = node.stopped() => Err(io::Error::other("this node has stopped")),
        answer = node.shared().streams.exchange(to, &message) => answer,
    };
    answer.map_err(|error| {
        let name = to.0.to_owned();
        let reason = error.to_string();
        match error.kind() {
            ErrorKind::ConnectionRefused | ErrorKind::NotFound | ErrorKind::TimedOut => {
                AskError::Unreachable { name, reason }
            }
            _ => AskError::Broken { name, reason },
        }
    })
}

/// The content for [`question_in`], if the message is a question whose text has this prefix.
pub(crate) fn open(message: &[u8], cluster: &str, prefix: &[u8]) -> Option<Vec<u8>> {
    let sealed = message.strip_prefix(&[MARK])?;
    let (sender, text) = packet::open(sealed, &HashKey::for_cluster(cluster)).ok()?;
    Some([&sender.0, text.strip_prefix(prefix)?].concat())
}

/// `None` if the sender claims to be another member.
pub(crate) fn question_in(Incoming { message, answer }: Incoming) -> Option<Question> {
    let proven = message.peer.as_ref().map(|peer| peer.certificate.name());
    Question::read(message.bytes, message.from, proven, answer)
}

/// Marks a question as one of this cluster. No packet of the core begins with this byte.
fn seal(text: &[u8], cluster: &str, me: NodeId) -> Vec<u8> {
    let (key, mut message) = (HashKey::for_cluster(cluster), vec![MARK]);
    let start = packet::begin(&mut message, &key, me);
    message.extend_from_slice(text);
    packet::seal(&mut message, start, &key);
    message
}

const MARK: u8 = b'?';
/// Questions that wait for the program's channel. Each holds one of the connections that joins and
/// syncs need too, so that of a further one is closed.
const WAITING_MAX: usize = CONNECTIONS_MAX / 4;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::Network;

    #[tokio::test(start_paused = true)]
    async fn waiting_questions_hold_only_some_connections() {
        let network = Network::seeded(1);
        let b = network.node("b").start().await.unwrap();
        let _questions = b.questions().unwrap();

        let mut asked = Vec::new();
        for name in ["c", "d", "e", "f"] {
            let asker = network.node(name).start().await.unwrap();
            asker.joined().await.unwrap();
            asked.extend((0..16).map(|_| {
                let (asker, addr) = (asker.clone(), b.addr());
                tokio::spawn(async move { ask(&asker.handle, ("b", addr), b"").await })
            }));
        }

        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(asked.iter().filter(|answer| !answer.is_finished()).count(), 48);
    }

    #[test]
    fn questions_of_other_clusters_are_not_read() {
        let message = seal(b"how are you?", "one", NodeId::from_u128(1));
        assert!(open(&message, "one", b"").unwrap().ends_with(b"how are you?"));
        assert_eq!(open(&message, "two", b""), None);
        assert_eq!(open(&message[1..], "one", b""), None);
    }

    #[test]
    fn a_member_with_a_certificate_cannot_ask_as_another() {
        let member = NodeId::from_u128(1);
        let body = open(&seal(b"", "one", member), "one", b"").unwrap();
        let from = SocketAddr::from(([10, 0, 0, 1], 7946));
        let read = |proven| Question::read(body.clone(), from, proven, oneshot::channel().0);

        assert_eq!(read(None).unwrap().member, member);
        assert!(read(Some("other")).is_none());
    }
}
