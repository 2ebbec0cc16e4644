//! Derives member changes by comparing each record with the last one that handlers saw. So a
//! snapshot after a start, or after the watch has lagged, gives the same changes as single events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings::members::MemberChange;
use tidings::{Member, NodeId, Status};

/// Changes in the order in which handlers get them.
pub(super) type Changes = Vec<(MemberChange, Arc<Member>)>;

/// The members as handlers last saw them, by name and identity.
#[derive(Default)]
pub(super) struct Roster(BTreeMap<(String, NodeId), Arc<Member>>);

impl Roster {
    pub(super) fn live(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.0.values().filter(|member| is_live(member))
    }

    pub(super) fn observe(&mut self, new: Arc<Member>) -> Changes {
        let old = self.0.insert((new.name.clone(), new.id), Arc::clone(&new));
        let change = match (old, is_live(&new)) {
            (Some(old), true) if is_live(&old) => {
                (old.tags != new.tags || old.addr != new.addr).then_some(MemberChange::Update)
            }
            (_, true) => Some(MemberChange::Join),
            (None, false) => None,
            (_, false) if self.has_live(&new.name) => None,
            (Some(old), false) if new.status == Status::Failed => {
                is_live(&old).then_some(MemberChange::Failed)
            }
            (Some(old), false) => {
                (is_live(&old) || old.status == Status::Failed).then_some(MemberChange::Leave)
            }
        };
        Vec::from_iter(change.map(|change| (change, new)))
    }

    pub(super) fn remove(&mut self, name: &str, id: NodeId) -> Changes {
        let old = self.0.remove(&(name.to_owned(), id)).filter(|_| !self.has_live(name));
        let Some(old) = old else { return Vec::new() };
        let failed = is_live(&old).then(|| (MemberChange::Failed, Arc::clone(&old)));
        failed.into_iter().chain([(MemberChange::Reap, old)]).collect()
    }

    /// Observes all members at once, and groups the changes by kind.
    pub(super) fn observe_all<'a>(&mut self, members: impl Iterator<Item = &'a Member>) -> Changes {
        let mut members = Vec::from_iter(members);
        members.sort_by_key(|member| !is_live(member));
        let observe = |member: &Member| self.observe(Arc::new(member.clone()));
        grouped(members.into_iter().flat_map(observe).collect())
    }

    /// Removes the members that are not among these.
    pub(super) fn retain<'a>(&mut self, members: impl Iterator<Item = &'a Member>) -> Changes {
        let listed = BTreeSet::from_iter(members.map(|member| member.id));
        let gone = Vec::from_iter(self.0.keys().filter(|(_, id)| !listed.contains(id)).cloned());
        grouped(gone.iter().flat_map(|(name, id)| self.remove(name, *id)).collect())
    }

    /// Handlers know members by name. If one has returned with a new identity, the end of its former
    /// one must not look like its departure.
    fn has_live(&self, name: &str) -> bool {
        let from_name = self.0.range((name.to_owned(), NodeId([0; 16]))..).map(|(_, it)| it);
        from_name.take_while(|member| member.name == name).any(|member| is_live(member))
    }
}

pub(super) fn is_live(member: &Member) -> bool {
    member.status.is_live()
}

/// A member fails before it is reaped, which is also the order of the alphabet.
fn grouped(mut changes: Changes) -> Changes {
    changes.sort_by_key(|(change, _)| change.as_str());
    changes
}

#[cfg(test)]
pub(super) mod tests {
    use Status::{Alive, Failed, Leaving, Left, Suspect};

    use super::*;

    pub(crate) fn member(name: &str, id: u128, status: Status) -> Arc<Member> {
        Arc::new(Member {
            id: NodeId::from_u128(id),
            name: name.to_owned(),
            addr: ([10, 0, 0, 7], 7946).into(),
            tags: BTreeMap::new(),
            status,
            incarnation: 1,
            confirmed: true,
            suppressed: false,
            run: 1,
            protocol: 1,
        })
    }

    fn shown(changes: Changes) -> String {
        changes.iter().map(|(change, member)| format!("{change} {}; ", member.name)).collect()
    }

    #[test]
    fn each_step_of_a_life_is_reported_once() {
        let mut roster = Roster::default();
        let life = [Alive, Suspect, Alive, Failed, Failed, Alive, Leaving, Left, Failed];
        let changes = life.into_iter().flat_map(|status| roster.observe(member("a", 1, status)));
        assert_eq!(shown(changes.collect()), "join a; failed a; join a; leave a; ");
        assert_eq!(shown(roster.remove("a", NodeId::from_u128(1))), "reap a; ");
    }

    #[test]
    fn a_snapshot_reports_what_was_missed() {
        let mut roster = Roster::default();
        let mut snapshot = |members: &[(&str, u128, Status)]| {
            let members = Vec::from_iter(members.iter().map(|it| member(it.0, it.1, it.2)));
            let all = || members.iter().map(|member| &**member);
            shown(roster.observe_all(all())) + &shown(roster.retain(all()))
        };
        let first = [("a", 1, Alive), ("b", 2, Alive), ("c", 3, Suspect), ("d", 4, Failed)];
        assert_eq!(snapshot(&first), "join a; join b; join c; ");
        assert_eq!(snapshot(&first), "");
        // `a` has a new identity, and `c` is no longer listed.
        let later = [("a", 1, Failed), ("a", 5, Alive), ("b", 2, Left), ("d", 4, Alive)];
        assert_eq!(snapshot(&later), "join a; join d; leave b; failed c; reap c; ");
        assert_eq!(snapshot(&later[1..]), "");
    }
}
