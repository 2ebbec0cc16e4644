//! The gateways of this node's own cluster, which announce themselves in a reserved tag.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Mutex;

use tidings_proto::View;

use super::gateway::is_site_name;
use crate::members::{Member, NodeId, Status};
use crate::mutex::locked;

#[derive(Default)]
pub(super) struct Roster(Mutex<BTreeMap<NodeId, Announced>>);

#[derive(Clone, Debug)]
pub(super) struct Announced {
    pub(super) name: String,
    pub(super) addr: SocketAddr,
    pub(super) status: Status,
    pub(super) site: String,
    pub(super) pool_addr: SocketAddr,
}

impl Roster {
    /// `new` takes the slot of `old`, which may have moved to another one.
    pub(super) fn copy(&self, view: &View<'_>, old: Option<&Member>, new: Option<&Member>) {
        let mut gateways = locked(&self.0);
        if let Some(old) = old.filter(|it| gateways.contains_key(&it.id))
            && view.facts(old.id).is_none()
        {
            gateways.remove(&old.id);
        }
        let Some(new) = new else { return };
        match Announced::by(new) {
            Some(gateway) => gateways.insert(new.id, gateway),
            None => gateways.remove(&new.id),
        };
    }

    /// Also those that have failed or left.
    pub(super) fn all(&self) -> Vec<Announced> {
        locked(&self.0).values().cloned().collect()
    }

    pub(super) fn ids(&self) -> BTreeSet<NodeId> {
        locked(&self.0).keys().copied().collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        locked(&self.0).is_empty()
    }
}

impl Announced {
    /// A later release may append words.
    fn by(member: &Member) -> Option<Announced> {
        let mut words = member.tag(TAG)?.split(' ');
        let site = words.next().filter(|site| is_site_name(site))?.to_owned();
        let (name, addr, status) = (member.name.clone(), member.addr, member.status);
        Some(Announced { name, addr, status, site, pool_addr: words.next()?.parse().ok()? })
    }
}

/// Its value is the name of the site, a space, and the address in the pool.
pub(super) const TAG: &str = ".gateway";
