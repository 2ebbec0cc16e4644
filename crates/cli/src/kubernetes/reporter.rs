//! Compares the Nodes with the members again and again, and writes what a majority confirms.
//!
//! The list of members alone cannot show a partition: for a while, the minority still lists most of
//! the other side as alive, and after the repair it still lists them as failed. So the agent asks
//! the members directly before each write. That happens after the Node was read, and the write
//! names the version that was read, so no reporter overwrites a later view with an earlier one.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_server::failure::Failure;
use tokio::sync::Notify;
use tokio::sync::watch::Receiver;
use tokio::time::sleep;

use super::complaint::Complaint;
use super::decision::{self, Change, Nodes};
use super::gossip;
use super::server::Server;
use super::writer::Writer;
use crate::client::Client;

/// The least time between two rounds. It limits the cost of many changes.
const ROUND_GAP: Duration = Duration::from_millis(200);
/// The time to the next round if nothing happens: while a change waits, and otherwise.
const RETRY: Duration = Duration::from_secs(1);
const IDLE: Duration = Duration::from_secs(10);
/// How long members have to answer at first, and how much is added for each member.
const ANSWER_WAIT: Duration = Duration::from_millis(250);
const ANSWER_WAIT_EACH: Duration = Duration::from_micros(100);
/// The wait doubles this often for slow networks, and then starts over: in a cluster whose members
/// change all the time, only a short one ends with the view that it began with.
const WAITS: u32 = 4;

pub(super) async fn run(
    agent: &Client,
    server: &Server,
    nodes: Receiver<Option<Nodes>>,
    members_changed: &Notify,
) {
    let (writer, silence) = (Writer::default(), Complaint::default());
    let mut reporter = Reporter { agent, server, nodes, writer, silence, unconfirmed: 0 };
    loop {
        let pause = reporter.round().await.unwrap_or_else(|failure| {
            reporter.silence.raise(format!("reports nothing: {failure}"));
            IDLE
        });
        sleep(ROUND_GAP).await;
        tokio::select! {
            () = sleep(pause) => {}
            () = members_changed.notified() => {}
            Ok(()) = reporter.nodes.changed() => {}
        }
    }
}

struct Reporter<'a> {
    agent: &'a Client,
    server: &'a Server,
    nodes: Receiver<Option<Nodes>>,
    writer: Writer,
    silence: Complaint,
    /// Rounds in a row in which no majority has confirmed the view of the agent.
    unconfirmed: u32,
}

impl Reporter<'_> {
    /// Returns the time after which another round is needed.
    async fn round(&mut self) -> Result<Duration, Failure> {
        self.nodes.mark_unchanged();
        let members = gossip::members(self.agent).await?;
        let live = members.iter().filter(|member| decision::is_live(member));
        let compare = |nodes: &Nodes| {
            (decision::changes(nodes, &members), decision::is_majority(nodes, live))
        };
        let Some((needed, has_majority)) = self.with_nodes(compare) else { return Ok(IDLE) };
        if !has_majority {
            return Err(Failure::Failed(format!("{MINORITY} are alive; {SELECTOR}")));
        }
        let is_settled = needed.is_empty();
        let due = self.writer.due(needed);
        if is_settled {
            self.unconfirmed = 0;
            self.silence.end(RESUMED);
            return Ok(IDLE);
        }
        if due.is_empty() {
            return Ok(RETRY);
        }
        let Some(confirmed) = self.confirm(due, members.len()).await? else {
            self.unconfirmed = self.unconfirmed.saturating_add(1);
            if self.unconfirmed < WAITS {
                return Ok(Duration::ZERO); // the verdict is probably still spreading
            }
            self.silence.raise(format!("reports nothing: {MINORITY} confirm who is alive"));
            return Ok(RETRY);
        };
        self.unconfirmed = 0;
        self.silence.end(RESUMED);
        self.writer.write(self.server, confirmed).await;
        Ok(Duration::ZERO)
    }

    /// The changes that are still needed after a majority has answered; `None` without one.
    async fn confirm(
        &self,
        mut changes: Vec<Change>,
        members: usize,
    ) -> Result<Option<Vec<Change>>, Failure> {
        let wait = ANSWER_WAIT + ANSWER_WAIT_EACH * members as u32;
        let agreeing =
            gossip::agreeing(self.agent, wait * (1 << (self.unconfirmed % WAITS))).await?;
        // The members may have agreed with a later view than the one that led to the changes.
        let members = gossip::members(self.agent).await?;
        let confirmed = self.with_nodes(|nodes| {
            let still = decision::changes(nodes, &members);
            let still: BTreeMap<&String, &Change> = still.iter().map(|it| (&it.node, it)).collect();
            changes.retain(|change| still.get(&change.node) == Some(&change));
            let agreeing = members.iter().filter(|member| agreeing.contains(&member.id));
            decision::is_majority(nodes, agreeing).then_some(changes)
        });
        Ok(confirmed.flatten())
    }

    /// `None` until the Nodes have been listed.
    fn with_nodes<T>(&self, read: impl FnOnce(&Nodes) -> T) -> Option<T> {
        self.nodes.borrow().as_ref().map(read)
    }
}

const MINORITY: &str = "the agents of at most half of the Nodes";
const SELECTOR: &str = "if there is no partition, check their tag kubernetes.node and --selector";
const RESUMED: &str = "reports again";
