//! What gossip knows about the nodes behind the members, which explains why some are silent.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use tidings::Stopped;
use tidings_store::io::Refusal;
use tidings_store::ring::Member;

use crate::agent::AgentState;

pub struct Nodes {
    /// The stores of live nodes.
    pub offers: Vec<Member>,
    /// The names of the live nodes that offer none.
    pub storeless: BTreeSet<String>,
}

/// Why a member has sent no report.
pub enum Silence {
    Refused(Refusal),
    Storeless,
    /// A node of this name offers its store.
    Renamed(Arc<str>),
}

/// A member offers no store while it checks its files either, and removing it then would be a loss.
pub const STORELESS_REMEDY: &str =
    "start it with --store, or remove it; but if it has just started, let it check its files first";

impl Nodes {
    pub async fn of(agent: &AgentState) -> Result<Nodes, Stopped> {
        let (offers, nodes) = (agent.node.ring().offers().await?, agent.node.members());
        let mut storeless = BTreeSet::from_iter(nodes.healthy().map(|node| node.name.to_string()));
        for offer in &offers {
            storeless.remove(&*offer.name);
        }
        Ok(Nodes { offers, storeless })
    }

    pub fn silence(&self, member: &Member, why: Refusal) -> Silence {
        let is_absent = matches!(why, Refusal::Silent | Refusal::Stranger);
        match self.offers.iter().find(|it| it.id == member.id && it.name != member.name) {
            Some(offer) if is_absent => Silence::Renamed(offer.name.clone()),
            None if is_absent && self.storeless.contains(&*member.name) => Silence::Storeless,
            _ => Silence::Refused(why),
        }
    }
}

impl fmt::Display for Silence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Silence::Refused(why) => why.fmt(f),
            Silence::Storeless => f.write_str("runs without a store"),
            Silence::Renamed(name) => write!(f, "runs under the name {name}"),
        }
    }
}
