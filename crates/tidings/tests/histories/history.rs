//! One history: clients work while faults happen, then all is healed, and the record is checked.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Once};
use std::time::Duration;

use tidings_consensus::model::{Role, Scope};
use tidings_consensus::service::Consistency;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::cluster::{Cluster, Planted};
use crate::faults;
use crate::model::{self, Event, Violation};
use crate::system::Rule;

/// How often each kind of thing has happened.
pub(crate) type Tally = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub(crate) struct History {
    pub(crate) events: Vec<Event>,
    pub(crate) tally: Tally,
}

pub(crate) enum Failure {
    Violation(Violation),
    /// A rule of the store, and the requests that break it.
    Store(Rule, String),
    /// Nodes on two sides of a split have owned at once.
    TwoOwners(String),
    /// The healed cluster did not get this far in time.
    Stuck(&'static str),
    /// Tokio would only end the task, but an agent ends as a whole.
    Panic(String),
}

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub(crate) fn run(seed: u64, planted: Planted) -> Result<History, Failure> {
    let ((history, reached), panic) = in_virtual_time(async {
        let cluster = Cluster::found(seed, planted).await;
        let reached = play(&cluster, seed).await;
        (cluster.end(), reached)
    });
    model::check(&history.events, Duration::from_secs(120)).map_err(Failure::Violation)?;
    panic.map_or(Ok(()), |panic| Err(Failure::Panic(panic)))?;
    reached.map_err(Failure::Stuck)?;
    Ok(history)
}

/// Also returns the first panic of a task.
pub(crate) fn in_virtual_time<T>(history: impl Future<Output = T>) -> (T, Option<String>) {
    watch_for_panics();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    let outcome = runtime.block_on(history);
    drop(runtime);
    (outcome, take_panic())
}

pub(crate) fn take_panic() -> Option<String> {
    PANIC.take()
}

async fn play(cluster: &Arc<Cluster>, seed: u64) -> Result<(), &'static str> {
    let (mut clients, mut readers) = (JoinSet::new(), JoinSet::new());
    for machine in 0..cluster.size() {
        clients.spawn(Client::new(cluster, machine, 0).work());
        readers.spawn(Client::new(cluster, machine, 0).watch());
    }
    within("ends its faults", faults::happen(cluster, faults::last_of(seed))).await?;
    cluster.dismiss_clients();
    let clients = within("answers all requests", clients.join_all()).await?;
    within("answers all reads", readers.join_all()).await?;
    let finishing = clients.into_iter().map(Client::finish).collect::<JoinSet<_>>();
    within("accepts writes through every node", finishing.join_all()).await?;
    within("has voters that all work and agree", async {
        while agreement(cluster).await.is_none() {
            cluster.trace("the voters do not agree yet");
            sleep(Duration::from_millis(500)).await;
        }
    })
    .await
}

/// Something, if each voter takes part and has the same keys as the leader.
pub(crate) async fn agreement(cluster: &Cluster) -> Option<()> {
    let read = async |machine, consistency| {
        let all = Scope { key: b"".as_slice().into(), is_prefix: true };
        Some(cluster.consensus(machine)?.read(all, consistency, None).await.ok()?.entries)
    };
    let status = cluster.consensus(0)?.status().await.ok()?;
    let expected = read(0, Consistency::Linearizable).await?;
    for voter in status.voters.iter().filter(|voter| voter.role != Role::Spare) {
        let copy = read(cluster.machine(&voter.voter.name), Consistency::Stale).await?;
        if voter.trouble.is_some() || voter.role == Role::Learner || copy != expected {
            return None;
        }
    }
    Some(())
}

pub(crate) async fn within<T>(
    goal: &'static str,
    work: impl Future<Output = T>,
) -> Result<T, &'static str> {
    timeout(Duration::from_secs(120), work).await.map_err(|_| goal)
}

/// Notes the first panic of each thread. All tasks of a history run on one.
fn watch_for_panics() {
    static WATCHING: Once = Once::new();
    WATCHING.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANIC.with_borrow_mut(|first| _ = first.get_or_insert_with(|| panic.to_string()));
            print(panic);
        }));
    });
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Violation(violation) => violation.fmt(f),
            Failure::Store(rule, requests) => write!(f, "the rule {rule:?} is broken:\n{requests}"),
            Failure::TwoOwners(nodes) => write!(f, "two sides own: {nodes}"),
            Failure::Stuck(goal) => write!(f, "the cluster never {goal}"),
            Failure::Panic(panic) => write!(f, "a task {panic}"),
        }
    }
}
