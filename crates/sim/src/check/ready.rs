//! Rule 13: a node that reports ready has the state of the cluster. It has every write that all
//! ready members had when the node began to join, if it could reach them since. A member that became
//! reachable in the meantime counts as well, because the node may have taken the state from it.

use std::collections::BTreeMap;

use tidings_proto::base::clocks::Dot;
use tidings_proto::{NodeId, Time};

use crate::check::VIOLATIONS_MAX;
use crate::network::Transport;
use crate::world::World;

/// Nodes that are joining and not yet ready.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    hosts: BTreeMap<usize, Joiner>,
    found: Vec<String>,
}

#[derive(Debug)]
struct Joiner {
    life: u64,
    since: Time,
    targets: Vec<usize>,
    /// The members that were ready when the join began.
    ready: Vec<Ready>,
}

#[derive(Debug)]
struct Ready {
    host: usize,
    life: u64,
    had: BTreeMap<NodeId, u64>,
}

impl Joining {
    pub(crate) fn waits_for(&self, host: usize) -> bool {
        !self.hosts.is_empty() && self.hosts.contains_key(&host)
    }
}

impl World {
    /// Records that a process was asked to join these hosts.
    pub(crate) fn on_join_command(&mut self, host: usize, targets: Vec<usize>) {
        let known = self.joining.hosts.get(&host).is_some_and(|j| j.life == self.life(host));
        if known || self.view(host).synced() {
            return;
        }
        let is_ready = |&other: &usize| {
            let view = self.view(other);
            other != host && self.cluster(other) == self.cluster(host) && view.synced()
        };
        let ready = self.members().filter(is_ready).map(|host| {
            let had = self.view(host).vector().into_iter().collect();
            Ready { host, life: self.life(host), had }
        });
        let (life, since) = (self.life(host), self.now);
        let joiner = Joiner { life, since, targets, ready: ready.collect() };
        self.joining.hosts.insert(host, joiner);
    }

    /// Called after each input of a joining process, as it may be ready now.
    pub(crate) fn check_ready(&mut self, host: usize) {
        if !self.view(host).synced() {
            return;
        }
        let joiner =
            self.joining.hosts.remove(&host).expect("the caller checked that this host joins");
        if joiner.life == self.life(host)
            && let Some(missing) = self.lacks(host, &joiner)
            && self.joining.found.len() < VIOLATIONS_MAX
        {
            let (at, name) = (crate::trace::seconds(self.now), self.name(host));
            let members = self.view(host).alive();
            let found =
                format!("rule 13: {at} {name} is ready, one of {members}, without {missing}");
            self.joining.found.push(found);
        }
    }

    /// A write that all ready members had and this node lacks.
    fn lacks(&self, host: usize, joiner: &Joiner) -> Option<String> {
        let reached = |ready: &Ready, since| {
            self.life(ready.host) == ready.life && self.were_reachable(host, ready.host, since)
        };
        // The state comes over a stream, so it may be that of a member whose datagrams are blocked.
        let streams = |ready: &Ready| {
            let only_streams = |a, b| {
                self.net.open(a, b, Transport::Stream) && !self.net.open(a, b, Transport::Datagram)
            };
            self.life(ready.host) == ready.life && only_streams(host, ready.host)
        };
        let ready: Vec<&Ready> =
            joiner.ready.iter().filter(|r| reached(r, self.now) || streams(r)).collect();
        let first =
            ready.iter().find(|r| joiner.targets.contains(&r.host) && reached(r, joiner.since))?;
        if self.node(host).stats().entry_limit > 0 {
            return None; // a member at its limits cannot store everything
        }
        // Members refuse a second process with the same name. A member that does not know the first
        // process yet may admit it, but may lack other updates as well.
        let has_name = |other| other != host && self.name(other) == self.name(host);
        if self.members().any(has_name) {
            return None;
        }
        let has: BTreeMap<NodeId, u64> = self.view(host).vector().into_iter().collect();
        // A writer may have been dropped since.
        let known: BTreeMap<NodeId, u64> = self.view(first.host).vector().into_iter().collect();
        // The state may also be that of a member that has only just started alone.
        let is_new = |&other: &usize| {
            let was_ready = joiner.ready.iter().any(|it| it.host == other);
            other != host && !was_ready && self.cluster(other) == self.cluster(host)
        };
        let new: Vec<usize> =
            self.members().filter(|&it| self.view(it).synced()).filter(is_new).collect();
        first.had.keys().filter(|origin| known.contains_key(origin)).find_map(|origin| {
            let of = |ready: &&Ready| ready.had.get(origin).copied().unwrap_or(0);
            let all = ready.iter().map(of).min().unwrap_or(0);
            let here = has.get(origin).copied().unwrap_or(0);
            let missing = Dot { origin: *origin, seq: here + 1 };
            (here < all && new.iter().all(|&other| self.view(other).covers(missing)))
                .then(|| format!("writes {} to {all} of {origin:?}", here + 1))
        })
    }

    /// Returns the first violation of rule 13.
    pub fn ready_nodes_are_synced(&self) -> Result<(), String> {
        self.joining.found.first().map_or(Ok(()), |found| Err(found.clone()))
    }
}

#[cfg(test)]
mod tests {
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::time::Duration;
    use tidings_proto::Config;

    /// Breaks the rule: the record claims that the others had more writes than they did.
    #[test]
    fn a_node_that_is_ready_too_early_is_found() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::local());
        world.set(2, "k", "v");
        world.run_for(Duration::from_secs(2));
        let writer = world.id(2);
        for more in [0, 1] {
            world.crash(0);
            world.restart(0);
            for ready in &mut world.joining.hosts.get_mut(&0).expect("n0 joins").ready {
                *ready.had.get_mut(&writer).expect("all have it") += more;
            }
            world.run_for(Duration::from_secs(2));
            assert!(world.view(0).synced());
            assert_eq!(world.ready_nodes_are_synced().is_err(), more == 1);
        }
        let found = world.ready_nodes_are_synced().unwrap_err();
        assert!(
            found.starts_with("rule 13: ") && found.contains("n0 is ready, one of 3, without"),
            "{found}"
        );
    }
}
