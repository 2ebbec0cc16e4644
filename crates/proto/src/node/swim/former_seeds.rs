//! Decides which seeds this node joins without asking which cluster runs there.
//!
//! 1. A node without stored data or members joins any seed.
//! 2. Any other joins its *former* seeds, at which it has found a member of its own cluster. What
//!    runs there now has replaced that cluster, as after a restore.
//! 3. At a new seed, `strangers` first reads the members.
//! 4. A node whose seeds are all new may have been moved. Until it knows better, it admits no
//!    unknown node, which would carry its data into the cluster of those seeds.

use std::borrow::Cow;
use std::net::SocketAddr;

use crate::base::id::NodeId;
use crate::base::writer;
use crate::membership::seed_history::SeedHistory;
use crate::node::env::Env;
use crate::node::swim::seeds::Seed;
use crate::node::swim::{Replicated, Swim, SwimCx};
use crate::state::disk::{self, Recovered};

/// What only the caller knows of the seeds.
#[derive(Clone, Debug)]
pub struct SeedSettings {
    /// Each as it was typed, with its addresses. An address that is missing here is its own name.
    pub names: Vec<(String, Vec<SocketAddr>)>,
    /// The name of the data directory, for messages. With `None`, any seed may lead to any cluster.
    pub protected: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct FormerSeeds {
    settings: SeedSettings,
    history: SeedHistory,
    is_stored: bool,
    /// The start has found members or shared entries on the disk.
    has_returned: bool,
}

impl Default for SeedSettings {
    fn default() -> SeedSettings {
        SeedSettings { names: Vec::new(), protected: Some("the data directory".to_owned()) }
    }
}

impl Swim {
    pub(crate) fn restore_seeds(&mut self, disk: &Recovered, state: &dyn Replicated) {
        let own = [Some(self.me().id), self.me().replaces];
        let is_own = |writer| own.iter().flatten().any(|&id| writer::is_of(writer, id));
        let has_had_members =
            || !disk.signed.is_empty() || !state.writers().into_iter().all(is_own);

        self.former.history = match &disk.seeds {
            Some(history) => history.clone(),
            None if !disk.members.is_empty() => SeedHistory::unrecorded(),
            // The member that leaves last remembers no other, and has to start first after a restore.
            None if has_had_members() => SeedHistory::in_cluster(),
            None => SeedHistory::default(),
        };
        self.former.is_stored = disk.seeds.is_some();
        self.former.has_returned = state.has_shared_entries() || !disk.members.is_empty();
    }

    pub(crate) fn describe_seeds(&mut self, settings: SeedSettings) {
        self.former.settings = settings;
    }

    pub(crate) fn name_of_seed(&self, addr: SocketAddr) -> Cow<'_, str> {
        let named = self.former.settings.names.iter().find(|(_, addrs)| addrs.contains(&addr));
        named.map_or_else(|| addr.to_string().into(), |(name, _)| name.into())
    }

    pub(crate) fn protected_directory(&self) -> Option<&str> {
        self.former.settings.protected.as_deref()
    }

    pub(crate) fn has_only_run_alone(&self) -> bool {
        self.former.history.has_only_run_alone()
    }

    pub(super) fn is_former_seed(&self, addr: SocketAddr) -> bool {
        self.former.history.is_former(&self.name_of_seed(addr))
    }

    /// Whether a node may join this seed without asking which cluster runs there.
    pub(crate) fn trusts_seed(&self, addr: SocketAddr, env: &Env, state: &dyn Replicated) -> bool {
        !self.is_bound(env, state) || self.is_former_seed(addr)
    }

    /// Whether this node has something that must stay in its cluster. Certificates see to that by
    /// themselves, and nodes that are all new have to merge freely.
    pub(super) fn is_bound(&self, env: &Env, state: &dyn Replicated) -> bool {
        let is_in_cluster = !self.has_only_run_alone() || !self.joining.lacks_list;
        env.config.durable
            && self.former.settings.protected.is_some()
            && !env.requires_signatures()
            && (state.has_shared_entries() || self.known() > 1 && is_in_cluster)
    }
}

impl SwimCx<'_> {
    pub(crate) fn trusts_seed(&self, addr: SocketAddr) -> bool {
        self.swim.trusts_seed(addr, self.env, self.state)
    }

    pub(crate) fn is_bound(&self) -> bool {
        self.swim.is_bound(self.env, self.state)
    }

    /// Whether this node must neither admit nor answer that one, because it may have been moved.
    pub(crate) fn is_wary_of(&self, node: NodeId) -> bool {
        let swim = &*self.swim;
        let others = || swim.seeds().filter(|&addr| addr != swim.me().addr);
        swim.former.has_returned
            && !swim.knows(node)
            && self.is_bound()
            && others().next().is_some()
            && !others().any(|addr| swim.is_former_seed(addr))
            && (!swim.synced || swim.stranger_among_seeds().is_some())
    }

    /// Stores the seeds at which a member runs. That reads all members, unless no seed is new.
    pub(crate) fn record_seeds(&mut self) {
        if !self.env.config.durable || !self.swim.synced || self.swim.known() == 1 {
            return;
        }

        let swim = &*self.swim;
        let is_member = |seed: &&Seed| {
            let has_answered = seed.id.and_then(|id| swim.table.find(id));
            has_answered.is_some_and(|slot| swim.table.live().contains(&slot))
                || swim.table.live().iter().any(|&slot| swim.table.addr(slot) == seed.addr)
        };
        let new = swim.seeds.iter().filter(|seed| !swim.is_former_seed(seed.addr));
        let found = new.filter(is_member).map(|seed| swim.name_of_seed(seed.addr).into_owned());
        self.record_cluster(found.collect());
    }

    /// The same for one member that is stored now. The history has to reach the disk with the first
    /// member, or the next start would take the directory for one of release 0.9.
    pub(super) fn record_seed_at(&mut self, addr: SocketAddr) {
        let is_first = !self.swim.former.is_stored || self.swim.has_only_run_alone();
        if is_first || self.swim.seeds().any(|seed| seed == addr) {
            self.record_seeds();
        }
    }

    /// This node is in a cluster, to which these seeds lead.
    pub(crate) fn record_cluster(&mut self, mut seeds: Vec<String>) {
        let swim = &mut *self.swim;
        if swim.former.history.is_unrecorded() {
            seeds.extend(swim.former.settings.names.iter().map(|(name, _)| name.clone()));
            seeds.extend(swim.seeds().map(|addr| swim.name_of_seed(addr).into_owned()));
        }
        swim.former.is_stored &= !swim.former.history.record(seeds);
        self.store_history();
    }

    /// A search does this first. Otherwise the entries of a download that breaks off would look like
    /// those of a former member.
    pub(super) fn store_history(&mut self) {
        let FormerSeeds { history, is_stored, .. } = &mut self.swim.former;
        if self.env.config.durable && !*is_stored && !history.is_unrecorded() {
            self.env.journal.member_changes.extend([disk::seeds_change(history)]);
            *is_stored = true;
        }
    }
}
