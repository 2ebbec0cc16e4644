//! Writes the keys of this node's run. A write applies here at once, and the writes of a few
//! milliseconds leave as one version.

use std::sync::Arc;
use std::time::Duration;

use crate::base::time::Time;
use crate::io::CommandError;
use crate::membership::table::ME;
use crate::node::signed::SignedCx;
use crate::node::signed::holding::Learned;
use crate::node::signed::writing::{KeyWrites, check_sizes};
use crate::signed::collection::Collection;
use crate::signed::content::{Content, Edits, SignedItem};
use crate::signed::root::SignedRoot;
use crate::signed::run::MemberRun;
use crate::signed::{Authorship, SignedDocument};

#[derive(Default)]
pub(super) struct OwnKeys {
    is_unpublished: bool,
    /// No version leaves before this time.
    rest_until: Time,
}

impl OwnKeys {
    pub(super) fn next_deadline(&self) -> Time {
        if self.is_unpublished { self.rest_until } else { Time::NEVER }
    }

    pub(super) fn is_published(&self) -> bool {
        !self.is_unpublished
    }

    pub(super) fn publish_soon(&mut self) {
        self.is_unpublished = true;
    }
}

impl SignedCx<'_> {
    /// Applies all of the writes, or none.
    pub(crate) fn write_own_keys(&mut self, writes: KeyWrites) -> Result<(), CommandError> {
        if self.signed.last_keys.is_some() {
            return Err(CommandError::Left);
        }
        check_sizes(writes.iter().map(|(key, value)| (&key[..], value.as_deref())))?;

        let mut edits = Edits::new();
        for (key, value) in writes {
            // Without a time, a write of the same value changes nothing, and so costs nothing.
            let item = value.map(|value| SignedItem { written_ms: 0, value: Some(value.into()) });
            edits.insert(key.into(), item);
        }

        let before = self.own_keys().map_or(Content::empty(), |keys| keys);
        edits.retain(|key, edit| before.get(key) != edit.as_ref());
        if edits.is_empty() {
            return Ok(());
        }

        let keys = before.edited(&edits);
        let (keys_max, bytes_max) = Authorship::Runs.limits();
        if keys.key_count() > keys_max {
            return Err(CommandError::Full { what: "keys of one member", max: keys_max });
        }
        if keys.bytes() > bytes_max {
            let what = "bytes in the keys of one member";
            return Err(CommandError::Full { what, max: bytes_max });
        }

        self.replace_own_keys(Arc::new(keys));
        Ok(())
    }

    pub(crate) fn replace_own_keys(&mut self, keys: Arc<Content>) {
        self.signed.runs.show(ME, MemberRun::of(self.swim.me()), keys);
        self.signed.own_keys.publish_soon();
    }

    pub(super) fn run_own_keys(&mut self) {
        let now = self.env.now;
        if self.signed.own_keys.next_deadline() > now.mono {
            return;
        }

        // A version that left before the join would reach nobody, and peers would have to find it.
        if !self.swim.is_synced() && self.swim.table().live().is_empty() {
            self.signed.own_keys.rest_until = now.mono + self.env.requested.tick;
            return;
        }
        self.signed.own_keys =
            OwnKeys { is_unpublished: false, rest_until: now.mono + VERSION_INTERVAL };

        let run = MemberRun::of(self.swim.me());
        let content = Arc::clone(self.own_keys().expect("only a node with keys publishes them"));
        let last = self.signed.document(&run.subject()).map_or(0, |last| last.root.version);
        let version = (last + 1).max(now.wall_ms.min(CLOCK_MS_MAX));

        let signing = self.env.guard.as_ref().map(|guard| (&guard.trust, &*guard.verifier));
        let root = run.root(version, &content.hash, signing);
        let root = SignedRoot::decode_in(Collection::MemberKeys, &root).expect("its own root");
        assert_eq!(root.run(), Some(run), "a node signs with the key in its record");
        self.install(SignedDocument { root: Arc::new(root), content }, Learned::Own);
    }

    pub(super) fn own_keys(&self) -> Option<&Arc<Content>> {
        self.signed.keys_of(ME, MemberRun::of(self.swim.me()))
    }
}

const VERSION_INTERVAL: Duration = Duration::from_millis(10);
/// The year 2527. A clock far beyond it would make versions that nobody can read.
const CLOCK_MS_MAX: u64 = 1 << 44;
