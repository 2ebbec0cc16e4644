//! The limits of the keyspace, and the way to make room in it.

use std::collections::HashSet;
use std::time::Duration;

use super::records::DELETED;
use super::turns::AT_ONCE_MAX;
use super::validating::invalid;
use super::{Acl, AclError, KEYSPACE, Kind};

impl Acl {
    /// How much of the nearer limit the records take.
    pub fn percent_used(&self, is_signed: bool) -> usize {
        let (state, (records_max, bytes_max)) = (self.state(), limits(is_signed));
        // No record fills the last byte, so room for less than a small one counts as none.
        let bytes = state.bytes.saturating_add(SMALL_RECORD_BYTES);
        (state.values.len() / (records_max / 100)).max(bytes / (bytes_max / 100))
    }

    /// Whether a record of this size is sure to fit, whatever other changes are under way. Each of
    /// those has passed the same test.
    pub(super) async fn fits_beside_others(&self, bytes: usize) -> Result<bool, AclError> {
        let is_signed = self.node.query(|view, _| view.is_signed(KEYSPACE)).await?;
        let (state, (records_max, bytes_max)) = (self.state(), limits(is_signed));
        let others = AT_ONCE_MAX as usize;
        Ok(bytes <= USUAL_RECORD_BYTES_MAX
            && state.values.len() + others <= records_max
            && state.bytes + others * USUAL_RECORD_BYTES_MAX <= bytes_max)
    }

    /// Returns how many deletes it has removed.
    pub(super) async fn forget_deletes(&self, older_than: Duration) -> Result<usize, AclError> {
        if older_than < AGE_MIN {
            return invalid("younger deletes may still be needed: expected an age of at least 1d");
        }
        let _turn = self.turns.alone().await;
        let now_ms = self.now_ms();
        let old = self.node.query(move |view, _| {
            let age = |ms| Duration::from_millis(now_ms.saturating_sub(ms));
            let deletes = view.entries(KEYSPACE, DELETED.as_bytes());
            let old =
                deletes.filter(|it| it.value.is_some() && age(it.timestamp.wall_ms()) > older_than);
            Vec::from_iter(old.map(|it| it.key))
        });
        let mut old = old.await?;
        self.refresh();
        let linked = self.linked();
        old.retain(|key| {
            let record = String::from_utf8_lossy(&key[DELETED.len()..]);
            // An update that has raced with the delete may have written the record again.
            let hides = self.state().values.contains_key(record.as_bytes());
            Kind::of(&record).is_some() && !hides && !linked.contains(&*record)
        });
        if !old.is_empty() {
            self.write_within_limits(old.iter().map(|key| (key.to_vec(), None)).collect()).await?;
        }
        Ok(old.len())
    }

    /// The keys of the policies and roles that are in use. Without their deletes they would count as
    /// missing, and their tokens would be refused.
    fn linked(&self) -> HashSet<String> {
        let state = self.state();
        let tokens = || state.tokens.values().map(|known| &known.token);
        let grants = tokens().map(|it| &it.grants).chain(state.roles.values().map(|it| &it.grants));
        let policies = grants.flat_map(|it| &it.policies).map(|it| Kind::Policy.key(&it.id));
        let roles = tokens().flat_map(|it| &it.roles).map(|it| Kind::Role.key(&it.id));
        policies.chain(roles).collect()
    }
}

/// Records and bytes beyond which only deletes are accepted. A signed document has room for those.
pub(super) fn limits(is_signed: bool) -> (usize, usize) {
    let bytes = crate::memory::ACL_RECORDS.bytes();
    if is_signed { (45_000, bytes.min(12 << 20)) } else { (1_000_000, bytes) }
}

const SMALL_RECORD_BYTES: usize = 1024;
const USUAL_RECORD_BYTES_MAX: usize = 8192;
/// A signed document keeps the removal of a key for so long. With a shorter age, it would have to
/// hold that of a record and that of its delete at once, and could run out of room for deletes.
const AGE_MIN: Duration = Duration::from_secs(24 * 3600);
