//! Tells a listener what the administrators announce about ACLs. It runs in the node's loop, so the
//! listener knows before anybody can read the data that arrives later.

use std::collections::BTreeMap;

use tidings_proto::base::policy::ACL;
use tidings_proto::io::{Member, Status};
use tidings_proto::trust::certificate::Role;
use tidings_proto::{NodeId, View};

use super::TAG;

/// A member that may change the ACLs, and has announced something. It may have failed or left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Administrator {
    /// Its name.
    pub name: String,
    /// The value of its [`TAG`].
    pub tag: String,
    /// Whether it has left the cluster.
    pub has_left: bool,
}

/// What the node knows about the ACLs of its cluster.
#[derive(Clone, Debug, Default)]
pub struct Heard<'a> {
    /// In no order.
    pub administrators: Vec<&'a Administrator>,
    /// Whether these are all that the node lists, and it is synced.
    pub is_complete: bool,
    /// Whether their certificates prove their role. Otherwise every member counts as one.
    pub is_certified: bool,
    /// Whether the node has a policy, a role, a token or the mark of a bootstrap.
    pub has_records: bool,
}

/// It must not wait.
pub type Listener = Box<dyn FnMut(&Heard<'_>) + Send>;

pub(super) struct Listening {
    listener: Listener,
    administrators: BTreeMap<NodeId, Administrator>,
    has_records: bool,
    is_synced: bool,
    /// Whether the listener has heard only a part of a change.
    is_due: bool,
}

impl Listening {
    pub(super) fn begin(listener: Listener, view: &View<'_>) -> Listening {
        let administrators = BTreeMap::new();
        let mut listening = Listening {
            listener,
            administrators,
            has_records: false,
            is_synced: false,
            is_due: true,
        };
        listening.restart(view);
        listening
    }

    pub(super) fn restart(&mut self, view: &View<'_>) {
        let read = |member: Member| Some((member.id, administrator(view, &member)?));
        self.administrators = view.members().filter_map(read).collect();
        self.has_records = view.entries(ACL, b"").any(|entry| entry.value.is_some());
        self.is_due = true;
        self.look(view);
    }

    pub(super) fn note_slot(
        &mut self,
        view: &View<'_>,
        old: Option<&Member>,
        new: Option<&Member>,
    ) {
        let is_listed = |old: &Member| view.member(&old.name).is_some_and(|it| it.id == old.id);
        if let Some(old) =
            old.filter(|old| self.administrators.contains_key(&old.id) && !is_listed(old))
        {
            self.administrators.remove(&old.id);
            self.is_due = true;
        }
        let Some(new) = new else { return };
        match administrator(view, new) {
            None => self.is_due |= self.administrators.remove(&new.id).is_some(),
            Some(known) if self.administrators.get(&new.id) == Some(&known) => {}
            Some(changed) => {
                // The end of the turn would be too late: by then the node may show itself as synced.
                (self.listener)(&Heard { administrators: vec![&changed], ..Heard::default() });
                self.administrators.insert(new.id, changed);
                self.is_due = true;
            }
        }
    }

    pub(super) fn note_record(&mut self) {
        if !std::mem::replace(&mut self.has_records, true) {
            (self.listener)(&Heard { has_records: true, ..Heard::default() });
            self.is_due = true;
        }
    }

    pub(super) fn look(&mut self, view: &View<'_>) {
        let was_synced = std::mem::replace(&mut self.is_synced, view.synced());
        if std::mem::take(&mut self.is_due) || was_synced != self.is_synced {
            (self.listener)(&Heard {
                administrators: self.administrators.values().collect(),
                is_complete: self.is_synced,
                is_certified: view.is_signed(ACL),
                has_records: self.has_records,
            });
        }
    }
}

fn administrator(view: &View<'_>, member: &Member) -> Option<Administrator> {
    let tag = member.tag(TAG)?;
    let has_role =
        || Some(view.facts(member.id)?.proof.as_ref()?.certificate.has(Role::Administrator));
    (!view.is_signed(ACL) || has_role() == Some(true)).then(|| Administrator {
        name: member.name.clone(),
        tag: tag.to_owned(),
        has_left: member.status == Status::Left,
    })
}
