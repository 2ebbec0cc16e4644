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
use std::sync::Mutex;
use std::time::Duration;

use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::packet;
use tidings_proto::{NodeId, View};
use tokio::sync::{mpsc, oneshot};

use crate::driver::{Attachment, DriverRequest, Handle, Launch};
use crate::errors::Error;
use crate::mutex::locked;
use crate::transport::stream::Incoming;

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

/// The loop's side.
struct Recipient(mpsc::Sender<Question>);

/// The handles' side, until the program takes it.
struct Untaken(Mutex<Option<mpsc::Receiver<Question>>>);

impl Attachment for Recipient {
    fn claim(&self, view: &View<'_>, request: &[u8]) -> Option<Vec<u8>> {
        open(request, &view.settings().cluster)
    }

    fn serve(&self, Incoming { message, answer }: Incoming) {
        // If the program does not take questions, the connection closes without an answer.
        let _ = self.0.try_send(Question { from: message.from, text: message.bytes, answer });
    }
}

pub(crate) fn attach(launch: &mut Launch) {
    let (sender, questions) = mpsc::channel(WAITING_MAX);
    launch.attach(Recipient(sender));
    launch.keep(Untaken(Mutex::new(Some(questions))));
}

pub(crate) fn take(node: &Handle) -> Option<mpsc::Receiver<Question>> {
    locked(&node.shared().state::<Untaken>().0).take()
}

pub(crate) async fn ask(
    node: &Handle,
    member: NodeId,
    text: Vec<u8>,
    limit: Duration,
) -> Result<Vec<u8>, Error> {
    let found =
        node.query(move |view, _| (view.member_by_id(member), view.settings().cluster.clone()));
    let (found, cluster) = found.await?;
    let name = found.as_ref().map_or_else(|| member.to_string(), |member| member.name.clone());
    let no_answer = || Error::NoAnswer { name };
    let Some(to) = found.map(|member| (member.name, member.addr)) else {
        return Err(no_answer());
    };
    let (reply, replied) = oneshot::channel();
    let message = seal(&text, &cluster, node.id());
    node.send_request(DriverRequest::Ask { to, message, limit, reply }).await?;
    replied.await.map_err(|_| no_answer())
}

/// Marks a question as one of this cluster. No packet of the core begins with this byte.
fn seal(text: &[u8], cluster: &str, me: NodeId) -> Vec<u8> {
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
const WAITING_MAX: usize = 16;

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
