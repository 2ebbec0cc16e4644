//! Makes new versions of this node's own documents. Writes that arrive together make one version.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::base::limited;
use crate::base::policy::{ACL, EXTERNALS, LOGS, REMOVALS, RINGS, SERVICES};
use crate::base::time::Time;
use crate::io::{CommandError, CommandId, Reply};
use crate::limits::{KEY_BYTES_MAX, PENDING_WRITES_MAX, VALUE_BYTES_MAX};
use crate::membership::table::Slot;
use crate::node::signed::ahead::latest_version;
use crate::node::signed::holding::Learned;
use crate::node::signed::lineage::marks_of;
use crate::node::signed::shown::{dot_of, removal};
use crate::node::signed::{HOUR, SignedCx};
use crate::signed::content::{Content, Edits, Items, SignedItem};
use crate::signed::root::SignedRoot;
use crate::signed::{Authorship, SignedDocument};
use crate::trust::certificate::Role;

/// Keys with their new values; `None` deletes.
pub(crate) type KeyWrites = Vec<(Vec<u8>, Option<Vec<u8>>)>;

#[derive(Default)]
pub(super) struct OwnWrites {
    /// By keyspace.
    waiting: BTreeMap<String, Vec<(CommandId, KeyWrites)>>,
    /// No version is signed before this time.
    rest_until: Time,
    /// By keyspace, the key at which the search for items without effect goes on.
    swept_to: BTreeMap<String, Arc<[u8]>>,
}

impl OwnWrites {
    pub(super) fn next_deadline(&self) -> Time {
        if self.waiting.is_empty() { Time::NEVER } else { self.rest_until }
    }
}

impl SignedCx<'_> {
    /// Writes keys of a keyspace that each author has a document of.
    pub(crate) fn write(&mut self, command: CommandId, keyspace: &str, writes: KeyWrites) {
        let pairs = writes.iter().map(|(key, value)| (&key[..], value.as_deref()));
        let waiting = self.signed.writes.waiting.get(keyspace).map_or(0, Vec::len);
        let may = self.may_sign(keyspace).and_then(|()| check_sizes(pairs));
        match may {
            Err(error) => self.refuse(command, error),
            Ok(()) if writes.is_empty() => {
                self.refuse(command, CommandError::TooManyWrites { writes: 0 });
            }
            Ok(()) if waiting >= PENDING_WRITES_MAX => self.refuse(command, CommandError::Busy),
            Ok(()) => {
                let waiting = self.signed.writes.waiting.entry(keyspace.to_owned()).or_default();
                waiting.push((command, writes));
            }
        }
    }

    /// Replaces all keys of a protected keyspace.
    pub(crate) fn publish(&mut self, command: CommandId, keyspace: &str, keys: KeyWrites) {
        let is_protected = self.guard().trust.protected.iter().any(|name| name == keyspace);
        if !is_protected {
            return self.refuse(command, CommandError::NotProtected { keyspace: keyspace.into() });
        }
        let pairs = keys.iter().map(|(key, value)| (&key[..], value.as_deref()));
        let may = self.may_sign(keyspace).and_then(|()| check_sizes(pairs));
        match may.and_then(|()| self.sign_publication(keyspace, keys)) {
            Ok(version) => self.reply_when_stored(command, written(keyspace, &[], version)),
            Err(error) => self.refuse(command, error),
        }
    }

    fn sign_publication(&mut self, keyspace: &str, keys: KeyWrites) -> Result<u64, CommandError> {
        // The clock may have been corrected a moment ago.
        self.review_documents();
        let (now, latest) = (self.env.now.wall_ms, latest_version(self.env.now.wall_ms));
        let version = match self.signed.documents.get(&self.own_subject(keyspace)) {
            Some(held) if self.signed.is_stray(held) => {
                let taken = marks_of(&held.document).map(|it| it.1).filter(|&it| it < latest);
                taken.fold(now, |version, taken| version.max(taken + 1))
            }
            _ => self.next_version(keyspace),
        };
        if version > latest {
            return Err(CommandError::TimestampAhead { by: Duration::from_millis(version - now) });
        }
        let before = self.own_content(keyspace);
        let item = |(key, value): (Vec<u8>, Option<Vec<u8>>)| {
            let value: Option<Arc<[u8]>> = Some(value?.into());
            // An item that stays the same keeps its time, so that its leaf stays the same.
            let same =
                before.get(&key[..]).filter(|it| it.value == value && it.written_ms <= latest);
            Some((key.into(), same.cloned().unwrap_or(SignedItem { written_ms: version, value })))
        };
        let items: Items = keys.into_iter().filter_map(item).collect();
        let mut marked = self.next_marks(keyspace, version, latest);
        marked.extend(items.clone());
        // The marks must not take the room of keys.
        let content = within_limits(Content::new(marked), Authorship::Publishers)
            .or_else(|_| within_limits(Content::new(items), Authorship::Publishers))?;
        self.sign_version(keyspace, version, Arc::new(content))
    }

    /// Signs that the identities of a name have left or are retired, as this node has them now.
    pub(crate) fn sign_removal(&mut self, command: CommandId, name: &str) {
        let (table, mut named) = (self.swim.table(), Vec::new());
        table.each_named(name, |slot| named.push(slot));
        let write = |slot: Slot| {
            let value = removal(table.incarnation(slot), table.standing(slot));
            (table.id(slot).0.to_vec(), Some(value))
        };
        let writes = named.into_iter().filter(|&it| !table.standing(it).is_live()).map(write);
        self.write(command, REMOVALS, writes.collect());
    }

    pub(crate) fn may_sign(&self, keyspace: &str) -> Result<(), CommandError> {
        let to = match keyspace {
            EXTERNALS => "change external services",
            ACL => "change policies, roles and tokens",
            REMOVALS => "remove a member",
            LOGS | RINGS => "announce a Raft log or a ring",
            _ => "publish",
        };
        let role: Option<Role> = Authorship::of(keyspace).and_then(Authorship::role);
        role.map_or(Ok(()), |role| self.env.check_role(role, to))?;
        // A service must leave the rotation even if the disk has failed.
        if self.replica.has_disk_failed() && keyspace != SERVICES {
            return Err(CommandError::DiskFailed);
        }
        if keyspace == ACL && self.signed.acl_obstacle(self.swim, self.majority).is_some() {
            return Err(CommandError::NotSynced);
        }
        // The document of an earlier process with this name may still be on its way.
        let is_synced = self.swim.is_synced() && self.signed.is_synced();
        if is_synced { Ok(()) } else { Err(self.swim.not_synced_error()) }
    }

    fn refuse(&mut self, command: CommandId, error: CommandError) {
        self.replica().count_refusal(&error);
        self.env.reply(command, Err(error));
    }

    pub(super) fn run_writes(&mut self) {
        if self.signed.writes.next_deadline() > self.env.now.mono {
            return;
        }
        self.signed.writes.rest_until = self.env.now.mono + VERSION_INTERVAL;
        for (keyspace, commands) in std::mem::take(&mut self.signed.writes.waiting) {
            // If they do not fit together, some may fit alone.
            if self.apply(&keyspace, &commands).is_err() {
                for command in commands.chunks(1) {
                    if let Err(error) = self.apply(&keyspace, command) {
                        self.refuse(command[0].0, error);
                    }
                }
            }
        }
    }

    fn apply(
        &mut self,
        keyspace: &str,
        all: &[(CommandId, KeyWrites)],
    ) -> Result<(), CommandError> {
        let version = self.next_version(keyspace);
        let mut edits = Edits::new();
        for (key, value) in all.iter().flat_map(|(_, writes)| writes) {
            let replaced = self.signed.item(keyspace, key).map_or(0, |it| it.1.item.written_ms);
            let (written_ms, value) = (version.max(replaced + 1), value.as_deref().map(Arc::from));
            edits.insert(key[..].into(), Some(SignedItem { written_ms, value }));
        }
        self.check_room(keyspace, &edits)?;
        self.sign(keyspace, edits)?;
        for (command, writes) in all {
            let reply = match keyspace {
                REMOVALS => Reply::Done,
                _ => written(keyspace, &writes[0].0, version),
            };
            self.env.stats.writes += writes.len() as u64;
            self.reply_when_stored(*command, reply);
        }
        Ok(())
    }

    pub(super) fn next_version(&self, keyspace: &str) -> u64 {
        let own = self.signed.document(&self.own_subject(keyspace));
        own.map_or(0, |document| document.root.version + 1).max(self.env.now.wall_ms)
    }

    /// Signs the next version of this node's document, unless the edits change nothing.
    pub(super) fn sign(&mut self, keyspace: &str, mut edits: Edits) -> Result<(), CommandError> {
        let Some(authorship) = Authorship::of(keyspace) else {
            return Err(CommandError::Reserved { keyspace: keyspace.to_owned() });
        };
        for (key, edit) in &mut edits {
            edit.take_if(|item| !self.is_needed(keyspace, authorship, key, item));
        }

        // The services of an earlier identity all go at once.
        let is_inherited = |key: &Arc<[u8]>| !key.starts_with(&self.env.id.0);
        let first_key = self.own_content(keyspace).keys().next();
        let count = match authorship {
            Authorship::Owners if first_key.is_some_and(is_inherited) => usize::MAX,
            _ => SWEPT_ITEMS + 2 * edits.len(),
        };

        let mut swept = |count| {
            self.sweep(keyspace, authorship, count, &mut edits);
            within_limits(self.own_content(keyspace).edited(&edits), authorship)
        };
        let content = swept(count).or_else(|_| swept(usize::MAX))?;
        if content.hash == self.own_content(keyspace).hash {
            return Ok(());
        }
        self.sign_version(keyspace, self.next_version(keyspace), Arc::new(content)).map(drop)
    }

    /// Examines the next items of this node's document, and takes out those that have no effect.
    fn sweep(&mut self, keyspace: &str, of: Authorship, count: usize, edits: &mut Edits) {
        let first = self.signed.writes.swept_to.remove(keyspace).unwrap_or_default();
        let content = self.own_content(keyspace);
        let mut items = content.iter_from(&first).chain(content.iter()).take(content.key_count());
        for (key, item) in items.by_ref().take(count) {
            if !self.is_needed(keyspace, of, key, item) {
                edits.entry(Arc::clone(key)).or_insert(None);
            }
        }

        let next = items.map(|(key, _)| (keyspace.to_owned(), Arc::clone(key))).next();
        self.signed.writes.swept_to.extend(next);
    }

    fn sign_version(
        &mut self,
        keyspace: &str,
        version: u64,
        content: Arc<Content>,
    ) -> Result<u64, CommandError> {
        let (guard, now) = (self.guard(), self.env.now.wall_ms);
        let ahead =
            CommandError::TimestampAhead { by: Duration::from_millis(version.saturating_sub(now)) };
        let root =
            SignedRoot::sign(&guard.trust, &guard.verifier, keyspace, version, &content.hash);
        let root = root.map_err(|_| ahead)?;
        let valid = guard.verifier.screen(root.certificate(), now.max(version));
        valid.map_err(|flaw| CommandError::Certificate { reason: flaw.to_string() })?;
        if let Some((what, max)) = self.signed.limit_for(&root) {
            return Err(CommandError::Full { what, max });
        }
        self.install(SignedDocument { root: Arc::new(root), content }, Learned::Own);
        Ok(version)
    }

    /// Whether an item of this node's document still has an effect.
    fn is_needed(&self, keyspace: &str, of: Authorship, key: &[u8], item: &SignedItem) -> bool {
        let now = self.env.now.wall_ms;
        let age_of = |it: &SignedItem| Duration::from_millis(now.saturating_sub(it.written_ms));
        let age = age_of(item);
        let others = || {
            let documents = self.signed.documents_of(keyspace);
            let others = documents.filter(|it| *it.root.subject.author != *self.swim.me().name);
            others.filter_map(|document| document.content.get(key))
        };
        match of {
            Authorship::Publishers | Authorship::Runs => true,
            Authorship::Owners => item.value.is_some() && key.starts_with(&self.env.id.0),
            // A node that lacked the later write would otherwise show none of the two.
            Authorship::Shared(_) if others().any(|it| it > item && age_of(it) >= HOUR) => false,
            Authorship::Shared(_) if keyspace == REMOVALS => {
                let is_known = |id: &[u8; 16]| self.swim.table().find(NodeId(*id)).is_some();
                age < self.env.config.member_retention || key.first_chunk().is_some_and(is_known)
            }
            // The write that a delete hides may not have arrived yet.
            Authorship::Shared(_) => {
                item.value.is_some() || age < 24 * HOUR || others().any(|it| it.value.is_some())
            }
        }
    }

    /// Signs the documents of this node again that another certificate of its name has signed.
    /// Then they outlast that certificate and its authority.
    pub(super) fn renew_own_documents(&mut self) {
        let own = Arc::clone(&self.guard().trust.certificate);
        let is_outdated = |document: &&SignedDocument| {
            let signer = document.root.certificate();
            // The times of two certificates can come from different clocks.
            signer.name() == own.name() && *signer != *own
        };
        let outdated: Vec<SignedDocument> =
            self.signed.offered().filter(is_outdated).cloned().collect();
        for document in outdated {
            self.sign_again(&document, document.root.version + 1);
        }
    }

    /// Signs the same content as a later version. If that fails, the old signature stays valid.
    pub(super) fn sign_again(&mut self, document: &SignedDocument, version: u64) {
        let keyspace = document.root.keyspace();
        let content = Arc::clone(&document.content);
        let signed =
            self.may_sign(keyspace).and_then(|()| self.sign_version(keyspace, version, content));
        self.env.stats.documents_not_renewed += u64::from(signed.is_err());
    }
}

fn within_limits(content: Content, authorship: Authorship) -> Result<Content, CommandError> {
    let (keys_max, bytes_max) = authorship.limits();
    if content.key_count() > keys_max {
        return Err(CommandError::Full { what: limited::DOCUMENT_KEYS, max: keys_max });
    }
    if content.bytes() > bytes_max {
        return Err(CommandError::Full { what: limited::DOCUMENT_BYTES, max: bytes_max });
    }
    Ok(content)
}

pub(super) fn check_sizes<'a>(
    mut writes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Result<(), CommandError> {
    writes.try_for_each(|(key, value)| match (key.len(), value.map_or(0, <[u8]>::len)) {
        (bytes, _) if bytes == 0 || bytes > KEY_BYTES_MAX => Err(CommandError::KeyLength { bytes }),
        (_, bytes) if bytes > VALUE_BYTES_MAX => Err(CommandError::ValueLength { bytes }),
        _ => Ok(()),
    })
}

fn written(keyspace: &str, key: &[u8], version: u64) -> Reply {
    Reply::Written { dots: vec![dot_of(keyspace, key, version)], timestamp: Hlc::new(version, 0) }
}

/// Each version examines this many items besides twice the number that it changes.
const SWEPT_ITEMS: usize = 16;
const VERSION_INTERVAL: Duration = Duration::from_millis(10);
