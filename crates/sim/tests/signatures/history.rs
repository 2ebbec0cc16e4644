//! What the honest members have done in a scenario. The checks compare what nodes show with this.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::NodeId;
use tidings_proto::base::policy::EXTERNALS;
use tidings_proto::io::CommandId;
use tidings_sim::World;

/// A keyspace and a key.
pub(super) type Place = (String, Vec<u8>);
pub(super) type Keys = Vec<(Vec<u8>, Vec<u8>)>;

pub(super) struct Write {
    pub by: usize,
    pub command: CommandId,
    /// No two writes to a key have the same value.
    pub value: Option<Vec<u8>>,
}

pub(super) struct Version {
    pub by: usize,
    pub command: CommandId,
    pub keys: Keys,
    /// Its publisher was revoked, or has lost its state since.
    pub may_be_lost: bool,
}

#[derive(Default)]
pub(super) struct History {
    /// Whether members change between `warn` and `require`.
    pub is_mixed: bool,
    /// The writes to services and external services, oldest first.
    pub writes: BTreeMap<Place, Vec<Write>>,
    /// Keys that may lose a write: its author was revoked, or lost its state before all others had it.
    pub unsure: BTreeSet<Place>,
    /// Hosts that may show an older state of a key once. They must still end with its last write.
    pub awaiting_author: BTreeSet<(usize, Place)>,
    pub versions: Vec<Version>,
    /// A publisher was revoked. Nodes do not pass on its version, so they differ until the next one.
    pub lacks_version: bool,
    /// The identities that have left, and the names that were removed or revoked.
    pub left: BTreeSet<NodeId>,
    pub removed: BTreeSet<String>,
    pub revoked: BTreeSet<String>,
    /// How often each host may still be made to take a new identity.
    pub renewals: BTreeMap<usize, u32>,
}

impl History {
    /// The share of the keys and published versions that the checks do not require to be kept.
    pub(super) fn excused_share(&self) -> f64 {
        let versions = self.versions.iter();
        let unsure_versions = versions.filter(|version| version.may_be_lost || self.lacks_version);
        let excused = self.unsure.len() + unsure_versions.count();

        excused as f64 / (self.writes.len() + self.versions.len()).max(1) as f64
    }

    /// Excuses the writes of a host for which `is_safe` does not hold, and all its versions.
    pub(super) fn excuse(&mut self, host: usize, is_safe: impl Fn(&Place, &Write) -> bool) {
        for (place, writes) in &self.writes {
            if writes.iter().rfind(|it| it.by == host).is_some_and(|it| !is_safe(place, it)) {
                self.unsure.insert(place.clone());
            }
        }
        self.versions.iter_mut().for_each(|it| it.may_be_lost |= it.by == host);
    }

    /// A host can know a write only from the administrator that has countersigned it. When that one
    /// is revoked, the host has no valid signature for it until the author's document arrives.
    pub(super) fn on_administrator_revoked(&mut self, world: &World) {
        for (place, writes) in self.writes.iter().filter(|(place, _)| place.0 == EXTERNALS) {
            let Some(last) = writes.last() else { continue };
            let version_at =
                |host| world.view(host).document_version(EXTERNALS, world.name(last.by));
            let newest = world.up().map(version_at).max();

            let behind = world.up().filter(|&host| Some(version_at(host)) < newest);
            self.awaiting_author.extend(behind.map(|host| (host, place.clone())));
        }
    }
}

pub(super) fn is_acknowledged(world: &World, command: CommandId) -> bool {
    matches!(world.reply_to(command), Some(Ok(_)))
}

/// The value that readers of a node see.
pub(super) fn shown(world: &World, host: usize, (keyspace, key): &Place) -> Option<Vec<u8>> {
    Some(world.view(host).entry(keyspace, key)?.value?.to_vec())
}
