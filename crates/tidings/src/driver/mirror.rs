//! Copies of the members and the flags, which programs read without waiting for the node's task.
//!
//! The loop updates them after each input, before it sends any reply or event. So a program that
//! has made a change, or has been notified of one, finds it here.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidings_proto::io::{Event, Member, Output};
use tidings_proto::state::flag;
use tidings_proto::trust::certificate::NodeCertificate;
use tidings_proto::{NodeId, View};

use crate::flags::Flag;
use crate::kv::ChangeQueue;
use crate::members::{Members, hide_reserved_tags};
use crate::mutex::locked;
#[cfg(feature = "consensus")]
use crate::signatures::Role;

/// The readers' side. No code of the program runs while a lock is held.
#[derive(Debug, Default)]
pub(crate) struct Mirror {
    members: Mutex<Members>,
    flags: Mutex<BTreeMap<String, Arc<Flag>>>,
    pub(crate) keys: ChangeQueue,
    /// The certificate of this node, if it requires signatures.
    pub(crate) certificate: Mutex<Option<Arc<NodeCertificate>>>,
    /// The ids that members offer as voters. Their tag is hidden in `members`.
    #[cfg(feature = "consensus")]
    voters: Mutex<BTreeMap<NodeId, u64>>,
    /// The members that leave for good. That tag is hidden too.
    #[cfg(feature = "consensus")]
    retiring: Mutex<std::collections::BTreeSet<NodeId>>,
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
    pub(crate) fn voter(&self, member: NodeId) -> Option<u64> {
        let offered = locked(&self.voters).get(&member).copied();
        offered.filter(|_| self.member_has(member, Role::Voter))
    }

    pub(crate) fn retires(&self, member: NodeId) -> bool {
        locked(&self.retiring).contains(&member)
    }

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

    /// `new` takes the slot of `old`, which may have moved to another one.
    fn copy_voter(&self, view: &View<'_>, old: Option<&Member>, new: Option<&Member>) {
        let (mut voters, mut retiring) = (locked(&self.voters), locked(&self.retiring));
        if let Some(old) = old.filter(|it| voters.contains_key(&it.id) || retiring.contains(&it.id))
            && view.facts(old.id).is_none()
        {
            voters.remove(&old.id);
            retiring.remove(&old.id);
        }
        let Some(new) = new else { return };
        match new.tag(crate::members::RETIRES_TAG) {
            Some(_) => retiring.insert(new.id),
            None => retiring.remove(&new.id),
        };
        match new.tag(crate::members::VOTER_TAG).and_then(|id| u64::from_str_radix(id, 16).ok()) {
            Some(id) => voters.insert(new.id, id),
            None => voters.remove(&new.id),
        };
    }
}

/// The loop's side. It copies only what has changed.
#[derive(Debug, Default)]
pub(crate) struct MirrorWriter {
    pub(crate) shared: Arc<Mirror>,
    /// The member in each slot of the core's table, when the table had the index `member_index`.
    slots: Vec<Option<Arc<Member>>>,
    member_index: u64,
    /// The zone of this node, which decides whether it is in the stage of a flag.
    zone: Option<String>,
}

impl MirrorWriter {
    /// Copies everything, because the core was started or replaced.
    pub(crate) fn restart(&mut self, view: &View<'_>) {
        (self.slots, self.member_index) = (Vec::new(), 0);
        let mut members = Members::default();
        self.copy_members(view, &mut members);
        *locked(&self.shared.members) = members;
        self.copy_all_flags(view);
        self.shared.keys.restart(view);
        self.copy_certificate(view);
    }

    pub(crate) fn copy_certificate(&self, view: &View<'_>) {
        let trust = view.trust().filter(|trust| trust.requires);
        *locked(&self.shared.certificate) = trust.map(|trust| trust.certificate.clone());
    }

    /// Copies the changes of one input, which produced `outputs`.
    pub(crate) fn update(&mut self, view: &View<'_>, outputs: &[Output], me: NodeId) {
        if view.member_index() != self.member_index {
            let shared = self.shared.clone();
            self.copy_members(view, &mut locked(&shared.members));
        }
        self.shared.keys.update(view, outputs);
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

    fn copy_members(&mut self, view: &View<'_>, members: &mut Members) {
        for (slot, mut member) in view.members_since(self.member_index) {
            let slot = slot as usize;
            self.slots.resize(self.slots.len().max(slot + 1), None);
            #[cfg(feature = "consensus")]
            self.shared.copy_voter(view, self.slots[slot].as_deref(), member.as_ref());
            #[cfg(feature = "consensus")]
            self.shared.copy_roles(view, [self.slots[slot].as_deref(), member.as_ref()]);
            member.iter_mut().for_each(hide_reserved_tags);
            if self.slots[slot].as_deref() != member.as_ref() {
                let old = std::mem::replace(&mut self.slots[slot], member.map(Arc::new));
                members.replace(old.as_ref(), self.slots[slot].clone());
            }
        }
        self.member_index = view.member_index();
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
