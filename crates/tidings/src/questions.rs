//! Questions between the programs on two nodes: one message each way, over a stream of the cluster.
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
//! assert_eq!(b.ask(a.id(), b"ping".to_vec(), limit).await?, b"pong");
//! # Ok(()) }
//! ```

use std::net::SocketAddr;
use std::time::Duration;

use tidings_proto::NodeId;
use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::packet;
use tokio::sync::{mpsc, oneshot};

use crate::driver::DriverRequest;
use crate::errors::Error;
use crate::node::Node;

/// A question that another node has asked this program.
#[derive(Debug)]
pub struct Question {
    /// The address of the sender.
    pub from: SocketAddr,
    /// The question, in any encoding that the two programs share.
    pub text: Vec<u8>,
    pub(crate) answer: oneshot::Sender<Vec<u8>>,
}

impl Question {
    /// Sends the answer. Without one, the other node gets an error.
    pub fn answer(self, text: Vec<u8>) {
        let _ = self.answer.send(text); // the other node no longer waits
    }
}

impl Node {
    /// Asks the program on another node and waits for its answer, for `limit` but at most for 10 s.
    pub async fn ask(
        &self,
        member: NodeId,
        text: Vec<u8>,
        limit: Duration,
    ) -> Result<Vec<u8>, Error> {
        let found = self.query(move |view, _| view.member_by_id(member)).await?;
        let name = found.as_ref().map_or_else(|| member.to_string(), |member| member.name.clone());
        let no_answer = || Error::NoAnswer { name };
        let Some(to) = found.map(|member| (member.name, member.addr)) else {
            return Err(no_answer());
        };
        let (reply, replied) = oneshot::channel();
        self.send_request(DriverRequest::Ask { to, text, limit, reply }).await?;
        replied.await.map_err(|_| no_answer())
    }

    /// The questions that other nodes ask this program. Only the first call returns them.
    pub fn questions(&self) -> Option<mpsc::Receiver<Question>> {
        crate::mutex::locked(&self.shared().questions).take()
    }
}

/// Marks a question as one of this cluster. No packet of the core begins with this byte.
pub(crate) fn seal(text: &[u8], cluster: &str, me: NodeId) -> Vec<u8> {
    let (key, mut message) = (HashKey::for_cluster(cluster), vec![MARK]);
    let start = packet::begin(&mut message, &key, me);
    message.extend_from_slice(text);
    packet::seal(&mut message, start, &key);
    message
}

/// The text of a question; `None` for messages to the core.
pub(crate) fn open(message: &[u8], cluster: &str) -> Option<Vec<u8>> {
    let sealed = message.strip_prefix(&[MARK])?;
    let (_, text) = packet::open(sealed, &HashKey::for_cluster(cluster)).ok()?;
    Some(text.to_vec())
}

const MARK: u8 = b'?';
/// Questions that wait for the program. Further ones get no answer.
pub(crate) const WAITING_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_of_other_clusters_are_not_read() {
        let message = seal(b"how are you?", "one", NodeId::from_u128(1));
        assert_eq!(open(&message, "one").as_deref(), Some(&b"how are you?"[..]));
        assert_eq!(open(&message, "two"), None);
        assert_eq!(open(&message[1..], "one"), None);
    }
}
