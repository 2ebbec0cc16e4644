//! Finds the way to a member, and asks it within a limit.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tidings_proto::NodeId;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::line::{LineOutcome, QuestionLine};
use super::verdicts::Verdicts;
use super::{AskError, TEXT_BYTES_MAX, single};
use crate::driver::Handle;
use crate::errors::Error;
use crate::mutex::locked;

/// The ways to the members that this node has asked lately.
#[derive(Default)]
pub(super) struct AskedMembers {
    lines: Mutex<BTreeMap<Addressee, Weak<QuestionLine>>>,
    single_places: Mutex<BTreeMap<NodeId, Weak<Semaphore>>>,
}

/// One run of a member. The line to an earlier one may be dead without a sign.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Addressee {
    id: NodeId,
    boot: u64,
    name: String,
    addr: SocketAddr,
}

pub(crate) async fn ask(
    node: &Handle,
    member: NodeId,
    text: Vec<u8>,
    limit: Duration,
) -> Result<Vec<u8>, AskError> {
    let to = find(node, member).await?;
    if text.len() > TEXT_BYTES_MAX {
        return Err(AskError::TooLong { bytes: text.len() });
    }
    within(node, limit, &to, ask_program(node, &to, &text)).await
}

/// Asks the attachment that claims this text, and so never waits behind the program's questions.
pub(crate) async fn ask_subsystem(
    node: &Handle,
    member: NodeId,
    text: Vec<u8>,
    limit: Duration,
) -> Result<Vec<u8>, Error> {
    let asking = async {
        let to = find(node, member).await?;
        within(node, limit, &to, single::ask(node, (&to.name, to.addr), &text)).await
    };
    asking.await.map_err(|error| error.without_cause(node, member))
}

impl AskError {
    pub(crate) fn without_cause(self, node: &Handle, asked: NodeId) -> Error {
        if self == AskError::Stopped {
            return Error::Stopped;
        }

        let members = node.members();
        let found = members.iter().find(|member| member.id == asked);
        let name = found.map_or_else(|| asked.to_string(), |member| member.name.clone());
        Error::NoAnswer { name }
    }
}

async fn find(node: &Handle, id: NodeId) -> Result<Addressee, AskError> {
    let found = node.query(move |view, _| {
        let member = view.member_by_id(id)?;
        let boot = view.facts(id).map_or(0, |facts| facts.boot);
        Some(Addressee { id, boot, name: member.name, addr: member.addr })
    });
    found.await?.ok_or(AskError::UnknownMember { member: id })
}

async fn within(
    node: &Handle,
    limit: Duration,
    to: &Addressee,
    asking: impl Future<Output = Result<Vec<u8>, AskError>>,
) -> Result<Vec<u8>, AskError> {
    let answer = node.hosted(async { timeout(limit, asking).await }).await;
    answer.unwrap_or_else(|_| Err(AskError::Timeout { name: to.name.clone(), limit }))
}

async fn ask_program(node: &Handle, to: &Addressee, text: &[u8]) -> Result<Vec<u8>, AskError> {
    let asked = node.shared().state::<AskedMembers>();

    let mut pause = PAUSE_MIN;
    loop {
        match asked.line_to(node, to).ask(|| [&node.id().0, text].concat()).await {
            LineOutcome::Ended(result) => return result,
            LineOutcome::Refused => break,
            LineOutcome::Again if node.shared().driver_requests.is_closed() => {
                return Err(AskError::Stopped);
            }
            LineOutcome::Again => sleep(pause).await,
        }
        pause = PAUSE_MAX.min(2 * pause);
    }

    let places = asked.single_places_at(to.id);
    let _place = places.acquire().await.expect("it is never closed");
    Box::pin(single::ask(node, (&to.name, to.addr), text)).await
}

impl AskedMembers {
    fn line_to(&self, node: &Handle, to: &Addressee) -> Arc<QuestionLine> {
        let mut lines = locked(&self.lines);
        if let Some(line) = lines.get(to).and_then(Weak::upgrade)
            && line.check_usable()
        {
            return line;
        }

        let (line, task) = QuestionLine::new(to.name.clone());
        lines.retain(|_, line| line.strong_count() > 0);
        lines.insert(to.clone(), Arc::downgrade(&line));

        let mut ended = node.shared().ended.clone();
        let stopped = async move { ended.wait_for(Option::is_some).await.map(drop) };
        let verdict = node.shared().state::<Verdicts>().on(to.id);
        let streams = Arc::clone(&node.shared().streams);
        node.runtime().spawn(task.run(streams, to.addr, stopped, verdict));
        line
    }

    fn single_places_at(&self, member: NodeId) -> Arc<Semaphore> {
        let mut all = locked(&self.single_places);
        if let Some(places) = all.get(&member).and_then(Weak::upgrade) {
            return places;
        }

        let places = Arc::new(Semaphore::new(SINGLE_AT_ONCE));
        all.retain(|_, places| places.strong_count() > 0);
        all.insert(member, Arc::downgrade(&places));
        places
    }
}

/// Each of these takes a connection of a member that has just refused a stream.
const SINGLE_AT_ONCE: usize = 16;
/// The pauses before a question is sent again that was not delivered.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
