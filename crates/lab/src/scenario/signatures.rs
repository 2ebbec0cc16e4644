//! Reads whether the nodes of a scenario require signatures, and checks that they can.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tidings_proto::base::time::Now;
use tidings_proto::io::CommandError;
use tidings_proto::membership::facts::FactStore;
use tidings_proto::trust::bound_id;
use tidings_proto::{Identity, Node, NodeId, Snapshot};
use tidings_sim::{WorldConfig, trust_for};

use super::document::{ScenarioError, Section, Value};
use super::nodes::{Member, NodeSpecs};
use super::value;

pub(super) fn read(top: &Section<'_>, nodes: &NodeSpecs) -> Result<bool, ScenarioError> {
    let requires = |word: &Value| match value::text(word)?.as_str() {
        "off" => Some(false),
        "require" => Some(true),
        _ => None,
    };
    if top.optional("signatures", "\"off\" or \"require\"", requires)? != Some(true) {
        return Ok(false);
    }

    let line = top.item("signatures").expect("the key was read").line;

    // The nodes of one group and region differ only in their number, and the last has the longest.
    let places = nodes.roster.group_of.iter().zip(&nodes.roster.region_of);
    for member in BTreeMap::from_iter(places.zip(&nodes.members)).into_values() {
        try_start(member).map_err(|error| {
            top.document.refuse(line, format!("signatures: {} cannot sign: {error}", member.name))
        })?;
    }
    Ok(true)
}

/// Some settings and tags leave no room for a certificate, and the core knows which.
fn try_start(member: &Member) -> Result<Node, CommandError> {
    // A machine that replaces this one has a longer name.
    let name = format!("{}.{}", member.name, u32::MAX);
    let now = Now { wall_ms: WorldConfig::default().wall_start_ms, ..Now::default() };
    let trust = Some(trust_for(&name, &[], now.wall_ms));
    let identity = Identity {
        id: bound_id(&name, NodeId::from_u128(1)),
        name,
        addr: SocketAddr::from(([10, 0, 0, 1], 7946)),
        tags: member.tags.clone(),
        boot: 1,
        replaces: None,
        fresh: true,
    };

    let config = member.config.clone();
    Node::with_trust(
        config,
        identity,
        [0; 32],
        Snapshot::default(),
        FactStore::default(),
        now,
        trust,
    )
}
