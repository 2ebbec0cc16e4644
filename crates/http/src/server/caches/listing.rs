//! Takes the entries of a snapshot from the node, all at one moment.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tidings::kv::EntryView;
use tidings::{Node, Stopped};
use tidings_proto::View;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// After a listing that took the node longer than this, the next one waits.
const CHEAP: Duration = Duration::from_micros(500);

pub(crate) type Entries = Arc<Vec<EntryView>>;

/// Gives the node one listing after another.
#[derive(Default)]
pub(crate) struct Listings(Arc<Mutex<InUse>>);

/// The listings that readers still hold, by signature. Readers of the same entries share one.
#[derive(Default)]
pub(crate) struct InUse(BTreeMap<u64, Weak<Vec<EntryView>>>);

impl Listings {
    /// Runs `list` on the node. The next one waits at least as long as this one took, so the node
    /// keeps half of its time, however many clients ask.
    pub(crate) async fn in_turn<T: Send + 'static>(
        &self,
        node: &Node,
        list: impl FnOnce(&View<'_>, &mut InUse) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        let mut turn = Arc::clone(&self.0).lock_owned().await;
        let question = move |view: &View<'_>, _: &_| {
            let began = Instant::now();
            (list(view, &mut turn), began.elapsed(), turn)
        };
        let (listed, cost, turn) = node.query(question).await?;
        if cost > CHEAP {
            tokio::spawn(async move {
                tokio::time::sleep(cost).await;
                drop(turn);
            });
        }
        Ok(listed)
    }
}

impl InUse {
    /// The live entries under a prefix, and a signature that changes whenever they do.
    pub(crate) fn list(
        &mut self,
        view: &View<'_>,
        keyspace: &str,
        prefix: &[u8],
    ) -> (Entries, u64) {
        let (mut hasher, mut count) = (DefaultHasher::new(), 0);
        for entry in view.entries(keyspace, prefix) {
            (entry.applied_index, entry.timestamp.0).hash(&mut hasher);
            count += 1;
        }
        let signature = hasher.finish();
        if let Some(entries) = self.0.get(&signature).and_then(Weak::upgrade) {
            return (entries, signature);
        }
        let mut entries = Vec::with_capacity(count);
        entries.extend(view.entries(keyspace, prefix));
        let entries = Arc::new(entries);
        self.0.retain(|_, entries| entries.strong_count() > 0);
        self.0.insert(signature, Arc::downgrade(&entries));
        (entries, signature)
    }
}
