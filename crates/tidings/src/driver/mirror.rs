//! Copies of members, flags and keys, which programs read without waiting for the node's task.
//!
//! The loop updates them after each input, before it sends any reply or event. So a program that
//! has made a change, or has been notified of one, finds it here.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidings_proto::io::{Event, Member, Output};
use tidings_proto::state::flag;
use tidings_proto::trust::certificate::NodeCertificate;
#[cfg(feature = "consensus")]
use tidings_proto::trust::certificate::Role;
use tidings_proto::{NodeId, View};

use super::Attachment;
use super::changes::ChangeQueue;
use super::flag::Flag;
use super::member_keys::MemberKeysCopy;
use super::prefixes::WatchedPrefixes;
use crate::members::{Members, TagGroups, hide_reserved_tags};
use crate::mutex::locked;

/// The readers' side. No code of the program runs while a lock is held.
#[derive(Debug, Default)]
pub(crate) struct Mirror {
    members: Mutex<Members>,
    pub(crate) tag_groups: Mutex<TagGroups>,
    flags: Mutex<BTreeMap<String, Arc<Flag>>>,
    pub(crate) keys: ChangeQueue,
    pub(crate) prefixes: Arc<WatchedPrefixes>,
    pub(crate) member_keys: MemberKeysCopy,
    /// The certificate of this node, if it requires signatures.
    pub(crate) certificate: Mutex<Option<Arc<NodeCertificate>>>,
    /// The certificates of the members that have a role.
    #[cfg(feature = "consensus")]
    certified: Mutex<BTreeMap<NodeId, Arc<NodeCertificate>>>,
}

impl Mirror {
    pub(crate) fn members(&self) -> Members {
        locked(&self.members).clone()
    }

    pub(crate) fn flag(&self, name: &str) -> Option<Arc<Flag>> {
        locked(&self.flags).get(name).cloned()
    }

    pub(crate) fn flags(&self) -> Vec<Arc<Flag>> {
        locked(&self.flags).values().cloned().collect()
    }
}

#[cfg(feature = "consensus")]
impl Mirror {
    pub(crate) fn requires_signatures(&self) -> bool {
        locked(&self.certificate).is_some()
    }

    /// Whether this node may act in a role. It may, unless it requires signatures.
    pub(crate) fn has_role(&self, role: Role) -> bool {
        locked(&self.certificate).as_ref().is_none_or(|own| own.has(role))
    }

    /// The same for a member, by the certificate in its record.
    pub(crate) fn member_has(&self, member: NodeId, role: Role) -> bool {
        !self.requires_signatures()
            || locked(&self.certified).get(&member).is_some_and(|it| it.has(role))
    }

    fn copy_roles(&self, view: &View<'_>, members: [Option<&Member>; 2]) {
        for id in members.into_iter().flatten().map(|it| it.id).filter(|_| view.trust().is_some()) {
            let proven = view.facts(id).and_then(|it| Some(it.proof.as_ref()?.certificate.clone()));
            match proven.filter(|certificate| !certificate.grant.roles.is_empty()) {
                Some(certificate) => locked(&self.certified).insert(id, certificate),
                None => locked(&self.certified).remove(&id),
            };
        }
    }
}

/// The loop's side. It copies only what has changed.
#[derive(Debug, Default)]
pub(crate) struct MirrorWriter {
    pub(crate) shared: Arc<Mirror>,
    /// The member in each slot of the core's table, when the table had the index `member_index`.
    slots: Vec<Option<Arc<Member>>>,
    member_index: u64,
    member_keys_index: u64,
    /// The members whose keys are copied at the end of this input.
    changed_names: Vec<Arc<str>>,
    /// The zone of this node, which decides whether it is in the stage of a flag.
    zone: Option<String>,
}

impl MirrorWriter {
    /// Copies everything, because the core was started or replaced.
    pub(crate) fn restart(&mut self, view: &View<'_>, attachments: &mut [Box<dyn Attachment>]) {
        (self.slots, self.member_index) = (Vec::new(), 0);
        let (mut members, mut groups) = Default::default();
        self.copy_members(view, (&mut members, &mut groups), attachments);
        *locked(&self.shared.members) = members;
        *locked(&self.shared.tag_groups) = groups;
        self.copy_all_flags(view);
        self.shared.keys.restart(view);
        self.shared.prefixes.restart(view);
        self.copy_certificate(view);

        self.member_keys_index = 0;
        self.changed_names.extend(self.shared.member_keys.runs().keys().cloned());
        self.copy_member_keys(view);
    }

    pub(crate) fn copy_certificate(&self, view: &View<'_>) {
        let trust = view.trust().filter(|trust| trust.requires);
        *locked(&self.shared.certificate) = trust.map(|trust| trust.certificate.clone());
    }

    /// Copies the changes of one input, which produced `outputs`.
    pub(crate) fn update(
        &mut self,
        view: &View<'_>,
        outputs: &[Output],
        me: NodeId,
        attachments: &mut [Box<dyn Attachment>],
    ) {
        if view.member_index() != self.member_index {
            let shared = self.shared.clone();
            let updated = self.copy_members(
                view,
                (&mut locked(&shared.members), &mut locked(&shared.tag_groups)),
                attachments,
            );
            updated.iter().for_each(|(old, new)| super::member_log::log_update(old, new));
        }
        self.copy_member_keys(view);
        self.shared.keys.update(view, outputs);
        self.shared.prefixes.update(view, outputs);
        for output in outputs {
            match output {
                Output::Event(Event::Key { keyspace, key, .. })
                    if **keyspace == *flag::KEYSPACE =>
                {
                    self.copy_flag(view, &String::from_utf8_lossy(key));
                }
                Output::Event(Event::Member { member, .. })
                    if member.id == me && member.tag("zone") != self.zone.as_deref() =>
                {
                    self.copy_all_flags(view);
                }
                _ => {}
            }
        }
    }

    /// Returns the old and the new record of each member that has changed.
    fn copy_members(
        &mut self,
        view: &View<'_>,
        (members, groups): (&mut Members, &mut TagGroups),
        attachments: &mut [Box<dyn Attachment>],
    ) -> Vec<(Arc<Member>, Arc<Member>)> {
        let mut updated = Vec::new();
        for (slot, mut member) in view.members_since(self.member_index) {
            let slot = slot as usize;
            self.slots.resize(self.slots.len().max(slot + 1), None);
            for attachment in attachments.iter_mut() {
                attachment.note_slot(view, self.slots[slot].as_deref(), member.as_ref());
            }
            #[cfg(feature = "consensus")]
            self.shared.copy_roles(view, [self.slots[slot].as_deref(), member.as_ref()]);
            groups.set(slot, member.as_ref());
            member.iter_mut().for_each(hide_reserved_tags);
            if view.member_keys_index() > 0 {
                let both = self.slots[slot].as_deref().into_iter().chain(&member);
                self.changed_names.extend(both.map(|member| Arc::from(&*member.name)));
            }
            if self.slots[slot].as_deref() != member.as_ref() {
                let old = std::mem::replace(&mut self.slots[slot], member.map(Arc::new));
                members.replace(old.as_ref(), self.slots[slot].clone());
                updated.extend(old.zip(self.slots[slot].clone()).filter(|(a, b)| a.id == b.id));
            }
        }
        self.member_index = view.member_index();
        updated
    }

    fn copy_member_keys(&mut self, view: &View<'_>) {
        let copied = std::mem::replace(&mut self.member_keys_index, view.member_keys_index());
        if copied == self.member_keys_index && self.changed_names.is_empty() {
            return;
        }

        let mut names = std::mem::take(&mut self.changed_names);
        names.extend(view.member_keys_since(copied).map(|member| Arc::from(&*member.name)));
        self.shared.member_keys.update(view, &self.shared.members(), names);
    }

    fn copy_flag(&self, view: &View<'_>, name: &str) {
        match view.flag(name).map(Flag::new) {
            Some(flag) => locked(&self.shared.flags).insert(name.to_owned(), flag),
            None => locked(&self.shared.flags).remove(name),
        };
    }

    fn copy_all_flags(&mut self, view: &View<'_>) {
        self.zone = view.me().tags.remove("zone");
        let flags = view.flags().into_iter().map(|flag| (flag.name.clone(), Flag::new(flag)));
        *locked(&self.shared.flags) = flags.collect();
    }
}

impl Drop for MirrorWriter {
    /// Watches end even if the task of the node was cancelled or panicked.
    fn drop(&mut self) {
        self.shared.prefixes.close();
        self.shared.member_keys.close();
    }
}
