//! Lets the keys of members follow their records.
//!
//! A node takes and passes on only the keys of a live member's present run. It keeps those of a failed
//! member without passing them on, so that they return with it at no cost, as far as there is room.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::id::NodeId;
use crate::membership::record::Standing;
use crate::membership::table::{ME, Slot};
use crate::node::signed::pulling::Occasion;
use crate::node::signed::{Signed, SignedCx};
use crate::signed::Subject;
use crate::signed::content::Content;
use crate::signed::inventory::Extent;
use crate::signed::root::SignedRoot;
use crate::signed::run::MemberRun;

#[derive(Default)]
pub(super) struct HeldRuns {
    by_slot: BTreeMap<Slot, HeldRun>,
    /// The number of changes so far.
    index: u64,
    /// The changes of the member table that were followed.
    table_index: u64,
}

struct HeldRun {
    run: MemberRun,
    subject: Subject,
    /// What readers see. For this node, it has the writes that no version has yet.
    keys: Arc<Content>,
    /// The index of its last change.
    changed: u64,
}

impl HeldRuns {
    pub(super) fn show(&mut self, slot: Slot, run: MemberRun, keys: Arc<Content>) {
        self.index += 1;
        let held = HeldRun { run, subject: run.subject(), keys, changed: self.index };

        let before = self.by_slot.insert(slot, held);
        let is_same_run = before.is_none_or(|before| before.run.is_same_run(&run));
        assert!(is_same_run, "the keys of a run go before those of the next one come");
    }
}

impl Signed {
    pub(crate) fn keys_index(&self) -> u64 {
        self.runs.index
    }

    /// The members that have got other keys since that index.
    pub(crate) fn keys_changed_since(&self, index: u64) -> impl Iterator<Item = Slot> {
        let changed = self.runs.by_slot.iter().filter(move |(_, held)| held.changed > index);
        changed.map(|(&slot, _)| slot)
    }

    /// A node with a new identity fetches all keys again, and must take none that are older.
    pub(crate) fn inherit_versions(&mut self, old: &Signed) {
        self.forgotten.clone_from(&old.forgotten);
        for root in old.offered().map(|document| &document.root) {
            let run = root.run().expect("the authors of this collection are runs");
            self.forgotten.remember(floor_of(run), root.version);
        }
    }

    pub(crate) fn keys_of(&self, slot: Slot, run: MemberRun) -> Option<&Arc<Content>> {
        let held = self.runs.by_slot.get(&slot)?;
        held.run.is_same_run(&run).then_some(&held.keys)
    }
}

impl SignedCx<'_> {
    /// The seed has said that members have keys, and it is the one peer that this node surely reaches.
    pub(crate) fn compare_with_seed(&mut self, seed: NodeId) {
        if let Some(slot) = self.swim.slot_of(seed) {
            self.compare_with(slot, Extent::Live, Occasion::Timer);
        }
    }

    pub(super) fn follow_runs(&mut self) {
        let table = self.swim.table();
        let runs = &mut self.signed.runs;
        let followed = std::mem::replace(&mut runs.table_index, table.index());

        let changed = table.changed_since(followed).filter(|slot| runs.by_slot.contains_key(slot));
        let changed = Vec::from_iter(changed);
        let has_absent = changed.iter().any(|&slot| table.in_use(slot) && !table.is_live(slot));

        changed.into_iter().for_each(|slot| self.follow_run(slot));
        if has_absent {
            self.limit_hidden_keys();
        }
    }

    fn follow_run(&mut self, slot: Slot) {
        let Some(held) = self.signed.runs.by_slot.get(&slot) else { return };
        let subject = held.subject.clone();
        let run = held.run;

        let table = self.swim.table();
        let is_remembered = table.is_listed(slot)
            && MemberRun::of(table.facts(slot)).is_same_run(&run)
            && table.standing(slot) != Standing::Left;
        if slot == ME && run != MemberRun::of(self.swim.me()) {
            self.signed.own_keys.publish_soon();
        }
        if is_remembered || slot == ME {
            return self.file_document(&subject);
        }

        self.drop_run(slot);
    }

    /// Hosts with unique names that keep being killed would otherwise fill the memory for days.
    fn limit_hidden_keys(&mut self) {
        let table = self.swim.table();
        let slots = self.signed.runs.by_slot.keys().copied();
        let mut hidden = Vec::from_iter(slots.filter(|&slot| slot != ME && !table.is_live(slot)));
        hidden.sort_by_key(|&slot| Reverse(table.since(slot)));

        let mut memory = 0;
        for slot in hidden {
            memory += self.signed.runs.by_slot[&slot].keys.memory_bytes();
            if memory > HIDDEN_MEMORY_MAX {
                self.drop_run(slot);
            }
        }
    }

    fn drop_run(&mut self, slot: Slot) {
        let HeldRun { run, subject, .. } =
            self.signed.runs.by_slot.remove(&slot).expect("it is held");
        let dropped = self.take_document(&subject).expect("the keys of a peer have a document");
        self.signed.forgotten.remember(floor_of(run), dropped.root.version);
    }

    /// The slot of a live member whose record names exactly this run and this key.
    pub(super) fn slot_of_run(&self, run: MemberRun) -> Option<Slot> {
        let table = self.swim.table();
        let slot = table.find(run.id)?;
        (table.is_live(slot) && MemberRun::of(table.facts(slot)) == run).then_some(slot)
    }

    pub(super) fn lacks_keys(&self, root: &SignedRoot, run: MemberRun) -> bool {
        if run.id == self.env.id {
            return false;
        }

        let Some(held) = self.signed.document(&root.subject) else {
            // A forgotten member may return, and readers must not get an earlier version then.
            let dropped = self.signed.forgotten.last_version(floor_of(run));
            return dropped.is_none_or(|dropped| root.version >= dropped);
        };

        // Otherwise the thief of a replaced key could sign a version that nothing replaces.
        let has_new_key = held.root.run() != Some(run) && self.slot_of_run(run).is_some();
        root.replaces(&held.root) || has_new_key
    }

    /// Whether a root has the signature that this node demands. That its key is the member's shows
    /// only in the record, which may arrive a moment later.
    pub(super) fn accepts_keys(&mut self, root: &SignedRoot, run: MemberRun) -> bool {
        let table = self.swim.table();
        let recorded = table.find(run.id).map(|slot| MemberRun::of(table.facts(slot)));
        // Such roots would wait beside the member's own, and could crowd them out.
        if recorded.is_some_and(|recorded| recorded.is_same_run(&run) && recorded.key != run.key) {
            return false;
        }

        if self.env.guard.is_none() || run.key.is_none() {
            return !self.env.requires_signatures();
        }
        if !self.env.may_check() {
            return false;
        }

        let is_signed = run.has_signed(root.bytes(), &self.guard().verifier);
        if !is_signed {
            self.env.reject_forgery("the keys of a member");
        }
        is_signed
    }

    /// Shows a version that was just installed.
    pub(super) fn show_keys(&mut self, run: MemberRun, keys: Arc<Content>) {
        let slot = self.swim.table().find(run.id).expect("only the keys of members are installed");
        self.signed.runs.show(slot, run, keys);
    }
}

/// What the last version of a dropped run is remembered by.
fn floor_of(run: MemberRun) -> u64 {
    let key = run.key.unwrap_or_default();
    xxhash_rust::xxh3::xxh3_64_with_seed(&[&run.id.0[..], &key].concat(), run.boot)
}

/// For the keys of failed members. Beyond it, those that failed first go, and are fetched if they return.
const HIDDEN_MEMORY_MAX: usize = 32 << 20;
