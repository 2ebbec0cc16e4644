//! Puts the instances that a query has found in order.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tidings::services::PackedInstance;
use tidings::{NodeId, Stopped};

use super::{Outcome, Queries};

impl Queries {
    /// The order is random, or by the round trip from `near`, which replaces the query's own `Near`.
    /// Only the round trips within this site are known.
    pub async fn arranged(
        &self,
        outcome: &Outcome,
        near: Option<&str>,
        client: Option<IpAddr>,
    ) -> Result<Vec<Arc<PackedInstance>>, Stopped> {
        let mut instances = outcome.instances.to_vec();
        fastrand::shuffle(&mut instances);
        if let Some(origin) = self.origin(outcome, near, client) {
            let distances = self.distances(origin, &outcome.instances).await?;
            instances.sort_by_cached_key(|instance| distances[&instance.host.id]);
        }
        Ok(instances)
    }

    /// The node whose round trips give the order, unless that is random.
    pub fn origin(
        &self,
        outcome: &Outcome,
        near: Option<&str>,
        client: Option<IpAddr>,
    ) -> Option<NodeId> {
        let near = near.filter(|it| !it.is_empty()).unwrap_or(&outcome.query.service.near);
        if near.is_empty() || outcome.instances.len() < 2 || !self.is_own(&outcome.site) {
            return None;
        }
        self.node_meant_by(near, client)
    }

    /// The round trip to the node of each instance. Only that of the origin itself is zero.
    pub async fn distances(
        &self,
        origin: NodeId,
        instances: &[Arc<PackedInstance>],
    ) -> Result<HashMap<NodeId, Duration>, Stopped> {
        let hosts: HashSet<NodeId> = instances.iter().map(|instance| instance.host.id).collect();
        let measuring = self.node.query(move |view, _| {
            let distance = |host| match view.rtt(origin, host) {
                _ if host == origin => Duration::ZERO,
                Some(rtt) => rtt.estimate.max(Duration::from_nanos(1)),
                None => Duration::MAX,
            };
            hosts.into_iter().map(|host| (host, distance(host))).collect()
        });
        measuring.await
    }

    fn node_meant_by(&self, near: &str, client: Option<IpAddr>) -> Option<NodeId> {
        let members = self.node.members();
        match near {
            "_agent" => Some(self.node.id()),
            "_ip" => {
                let ip = client?.to_canonical();
                let member = members.healthy().find(|it| it.addr.ip().to_canonical() == ip);
                member.map(|it| it.id).or(ip.is_loopback().then(|| self.node.id()))
            }
            name => {
                let member = members.healthy().find(|it| it.name.eq_ignore_ascii_case(name));
                member.map(|it| it.id).or_else(|| Some(self.catalog.external_host(name)?.id))
            }
        }
    }
}
