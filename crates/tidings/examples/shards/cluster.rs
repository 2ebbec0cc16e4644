//! Decides which shards this node holds, and routes each request to a node that holds its shard.
//!
//! A node publishes the key `shard/N` for each shard that it has loaded, and then `ready`. Each side
//! of a partition loads all shards, which is safe because requests only read.
//! Before it leaves, a node takes `ready` back, and serves its shards until their new owners have them.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings::{Error, Node, Owners};
use tokio::sync::Mutex;

use crate::shard::{SHARDS, Shard, shard_of};

pub(crate) const COPIES: usize = 2;
const ANSWER_LIMIT: Duration = Duration::from_millis(500);
const ROUNDS: u32 = 3;
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// How long the others may take to see that a shard is withdrawn.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(1);

type Loaded = Mutex<BTreeMap<u16, Shard>>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Intent {
    Work,
    Drain,
}

/// Runs until `shutdown` completes and the shards are handed over. Call it once the node has joined.
pub(crate) async fn hold_shards(
    node: &Node,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Error> {
    let loaded = Loaded::default();
    let holding = async {
        tokio::select! {
            biased;
            () = shutdown => drain(node, &loaded).await,
            stopped = follow_members(node, &loaded) => stopped,
        }
    };

    tokio::select! {
        biased;
        drained = holding => drained,
        () = answer_requests(node, &loaded) => Ok(()),
    }
}

/// Both copies can move between a look at the keys and the questions, so this looks several times.
pub(crate) async fn route(node: &Node, number: u16) -> Result<String, String> {
    for _ in 1..ROUNDS {
        match ask_holders(node, number).await {
            Ok(answer) => return Ok(answer),
            Err(_) => tokio::time::sleep(ROUND_PAUSE).await,
        }
    }
    ask_holders(node, number).await
}

/// Asks one holder of the shard after the other. The error is that of the last one.
async fn ask_holders(node: &Node, number: u16) -> Result<String, String> {
    let key = key_of(shard_of(number));
    let keys = node.member_keys().snapshot();
    let holders = Owners::among(keys.having(&key).map(|(member, _)| member)).copies(usize::MAX);

    let mut cause = format!("no node holds {key}");
    for holder in holders.of(&key) {
        match node.ask_member(holder.id, number.to_be_bytes(), ANSWER_LIMIT).await {
            Ok(answer) => return Ok(String::from_utf8_lossy(&answer).into_owned()),
            Err(error) => cause = format!("{}: {error}", holder.name),
        }
    }
    Err(cause)
}

pub(crate) fn key_of(shard: u16) -> String {
    format!("shard/{shard}")
}

async fn follow_members(node: &Node, loaded: &Loaded) -> Result<(), Error> {
    let own_keys = node.member_keys();
    let mut changes = own_keys.watch("");
    while changes.next().await.is_some() {
        for shard in 0..SHARDS {
            rebalance(node, shard, Intent::Work, loaded).await?;
        }

        // Whoever sees this key also sees the shards that were published before it.
        own_keys.set("ready", "yes").await?;
        unload_withdrawn(node, loaded).await;
    }
    Ok(())
}

async fn drain(node: &Node, loaded: &Loaded) -> Result<(), Error> {
    node.member_keys().delete("ready").await?;

    let mut changes = node.member_keys().watch("");
    while !loaded.lock().await.is_empty() && changes.next().await.is_some() {
        for shard in 0..SHARDS {
            rebalance(node, shard, Intent::Drain, loaded).await?;
        }
        unload_withdrawn(node, loaded).await;
    }
    Ok(())
}

/// Takes a new snapshot, because members may have failed while the last shard was loading.
async fn rebalance(node: &Node, shard: u16, intent: Intent, loaded: &Loaded) -> Result<(), Error> {
    let keys = node.member_keys().snapshot();
    let members = node.members();

    // A new node counts itself, so it loads its share before the others count on it.
    let ready = keys.having("ready").map(|(member, _)| member);
    let candidates = ready.chain(members.get(node.name()).filter(|_| intent == Intent::Work));
    let placement = Owners::among(candidates).copies(COPIES).zones("zone");

    let key = key_of(shard);
    let owners = placement.of(&key);
    let holds = |name: &str| keys.get(name, &key).is_some();
    let is_owner = owners.iter().any(|owner| owner.name == node.name());
    // Without a ready member there are no owners to wait for. Else the last node could never leave.
    let is_handed_over = !is_owner && owners.iter().all(|owner| holds(&owner.name));

    if is_owner && !holds(node.name()) {
        let data = Shard::load(shard).await;
        loaded.lock().await.insert(shard, data);
        node.member_keys().set(&key, "loaded").await?;
    } else if is_handed_over && holds(node.name()) {
        node.member_keys().delete(&key).await?;
    }
    Ok(())
}

async fn unload_withdrawn(node: &Node, loaded: &Loaded) {
    let keys = node.member_keys().snapshot();
    let is_published = |shard: &u16| keys.get(node.name(), key_of(*shard)).is_some();
    if loaded.lock().await.keys().all(is_published) {
        return;
    }

    tokio::time::sleep(WITHDRAWAL_TIME).await;
    loaded.lock().await.retain(|shard, _| is_published(shard));
}

/// A question that is dropped fails at once, and its sender asks the next holder.
async fn answer_requests(node: &Node, loaded: &Loaded) {
    let mut questions = node.questions().expect("only this function takes the questions");
    while let Some(question) = questions.recv().await {
        let Ok(number) = question.text[..].try_into().map(u16::from_be_bytes) else { continue };
        if let Some(shard) = loaded.lock().await.get(&shard_of(number)) {
            question.answer(shard.look_up(number).into_bytes());
        }
    }
}
