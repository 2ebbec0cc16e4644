//! Counts the members that the stage of a flag selects.

use std::hash::{DefaultHasher, Hash, Hasher};

use tidings::flags::Share;
use tidings::{Members, Status};
use tidings_proto::base::hash::HashKey;
use tidings_proto::limits::FLAGS_MAX;

use crate::server::caches::kept::Kept;

/// The counts by the hash of a roster, the flag, and the share. Each costs a hash for every member.
pub(crate) type Stages = Kept<(u64, String, u16, Option<String>), usize, { 2 * FLAGS_MAX }>;

/// The names and zones of the live members.
pub(crate) struct Roster<'a> {
    members: Vec<(&'a str, Option<&'a str>)>,
    hash: u64,
    key: HashKey,
}

impl<'a> Roster<'a> {
    pub(crate) fn new(members: &'a Members, cluster: &str) -> Roster<'a> {
        let live = members.iter().filter(|it| !matches!(it.status, Status::Failed | Status::Left));
        let members: Vec<_> = live.map(|it| (it.name.as_str(), it.tag("zone"))).collect();
        let mut hasher = DefaultHasher::new();
        members.hash(&mut hasher);
        Roster { members, hash: hasher.finish(), key: HashKey::for_cluster(cluster) }
    }

    pub(crate) fn total(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn selected(&self, flag: &str, share: &Share, stages: &Stages) -> usize {
        let stage = (self.hash, flag.to_owned(), share.basis_points, share.zone.clone());
        stages.get(&stage).unwrap_or_else(|| {
            let includes = |name, zone| share.includes(&self.key, flag.as_bytes(), name, zone);
            let count = self.members.iter().filter(|(name, zone)| includes(name, *zone)).count();
            stages.put(stage, count);
            count
        })
    }
}
