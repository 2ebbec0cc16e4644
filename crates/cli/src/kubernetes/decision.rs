//! Decides which conditions to write, and whether this side of the network may write them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use tidings_server::api::members::Member;

/// The type of the condition.
pub(super) const TYPE: &str = "TidingsAgentFailed";
/// The tag by which an agent names its Node.
const NODE_TAG: &str = "kubernetes.node";
/// Begins the end of a message, which says what failure the condition is about.
const FAILURE: &str = " (identity ";

/// The Nodes of the API, by name.
pub(super) type Nodes = BTreeMap<String, Node>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Node {
    /// Its `resourceVersion`.
    pub(super) version: String,
    pub(super) condition: Option<Condition>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct Condition {
    pub(super) status: String,
    pub(super) reason: String,
    pub(super) message: String,
}

/// A write that is valid only while the Node has this version.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Change {
    pub(super) node: String,
    pub(super) version: String,
    pub(super) condition: Condition,
    /// Whether the status changes, and not only the reason.
    pub(super) is_transition: bool,
}

/// The writes that make the Nodes say what the members say. All names come from the API.
pub(super) fn changes(nodes: &Nodes, members: &[Member]) -> Vec<Change> {
    let mut agents: BTreeMap<&str, Agent<'_>> = BTreeMap::new();
    for member in members {
        if let Some(node) = member.tags.get(NODE_TAG) {
            let known = agents.entry(node).or_insert(Agent::Unlisted);
            *known = Agent::of(member).max(*known);
        }
    }
    let change = |(name, node): (&String, &Node)| {
        let agent = agents.get(name.as_str()).copied().unwrap_or(Agent::Unlisted);
        let old = node.condition.as_ref();
        let condition = next(old, agent)?;
        let is_transition = old.is_none_or(|old| old.status != condition.status);
        Some(Change { node: name.clone(), version: node.version.clone(), condition, is_transition })
    };
    nodes.iter().filter_map(change).collect()
}

/// Whether these members are the agents of more than half of the Nodes. The API has the number of
/// Nodes, because an agent that started during a partition knows only its own side, and because
/// gossip still lists the failed agents of Nodes that were deleted.
pub(super) fn is_majority<'a>(nodes: &Nodes, members: impl Iterator<Item = &'a Member>) -> bool {
    let named = members.filter_map(|member| member.tags.get(NODE_TAG));
    let covered: BTreeSet<&String> = named.filter(|node| nodes.contains_key(*node)).collect();
    covered.len() * 2 > nodes.len()
}

pub(super) fn is_live(member: &Member) -> bool {
    !matches!(member.status.as_str(), "failed" | "left")
}

/// What gossip says about the agent of a Node. If a Node has several, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Agent<'a> {
    Unlisted,
    Left,
    Failed {
        id: &'a str,
        incarnation: u64,
    },
    /// Suspected, or failed only in the opinion of our own agent.
    InDoubt,
    Alive,
}

impl Agent<'_> {
    fn of(member: &Member) -> Agent<'_> {
        match member.status.as_str() {
            "alive" => Agent::Alive,
            "leaving" | "left" => Agent::Left,
            "failed" if member.confirmed => {
                Agent::Failed { id: &member.id, incarnation: member.incarnation }
            }
            _ => Agent::InDoubt,
        }
    }
}

/// The condition that replaces the old one; `None` leaves the Node as it is.
///
/// A majority confirms who is alive before each write, but not why the others are gone: one agent
/// may list a member as failed that another lists as left, or has forgotten. So the message that
/// ends a failure in these ways still names it, and no reporter raises that failure again.
fn next(old: Option<&Condition>, agent: Agent<'_>) -> Option<Condition> {
    let status = old.map(|old| old.status.as_str());
    let message = old.map_or("", |old| &old.message);
    let named = message.rfind(FAILURE).map_or("", |at| &message[at..]);
    let condition = |status: &str, reason: &str, text: &str, failure: &str| {
        let message = format!("The Tidings agent {text}{failure}");
        Some(Condition { status: status.to_owned(), reason: reason.to_owned(), message })
    };
    match (agent, status) {
        (Agent::Failed { id, incarnation }, _) => {
            let failure = format!("{FAILURE}{id}, incarnation {incarnation})");
            let is_new = status != Some("True") && failure != named;
            condition("True", "AgentFailed", "does not answer", &failure).filter(|_| is_new)
        }
        (Agent::Alive, Some(_)) => {
            condition("False", "AgentAlive", "is alive", "").filter(|new| Some(new) != old)
        }
        (Agent::Left, Some("True" | "Unknown")) => {
            condition("False", "AgentLeft", "has left the cluster", named)
        }
        (Agent::Unlisted, Some("True")) => {
            condition("Unknown", "AgentForgotten", "is no longer listed as a member", named)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAILED: Agent<'static> = Agent::Failed { id: "x", incarnation: 1 };

    fn member(node: &str, status: &str) -> Member {
        Member {
            name: node.to_owned(),
            status: status.to_owned(),
            id: format!("{node}-{status}"),
            addr: "10.0.0.1:7946".to_owned(),
            incarnation: 1,
            confirmed: true,
            suppressed: false,
            protocol: 1,
            release: None,
            tags: BTreeMap::from([(NODE_TAG.to_owned(), node.to_owned())]),
        }
    }

    fn nodes(names: &[&str]) -> Nodes {
        let node = Node { version: "7".to_owned(), condition: None };
        names.iter().map(|name| ((*name).to_owned(), node.clone())).collect()
    }

    /// What is written when reporters have these views, one after the other.
    fn writes(views: &[Agent<'_>]) -> String {
        let (mut condition, mut written) = (None, Vec::new());
        for &view in views {
            if let Some(new) = next(condition.as_ref(), view) {
                written.push(format!("{}/{}", new.status, new.reason));
                assert_eq!(next(Some(&new), view), None, "a steady state needs no write");
                condition = Some(new);
            }
        }
        written.join(" ")
    }

    #[test]
    fn a_node_whose_agent_never_failed_gets_no_condition() {
        assert_eq!(writes(&[Agent::Unlisted, Agent::Alive, Agent::InDoubt, Agent::Left]), "");
    }

    #[test]
    fn a_failure_lasts_until_the_agent_is_alive_has_left_or_is_forgotten() {
        for (then, expected) in [
            (Agent::InDoubt, ""),
            (Agent::Failed { id: "y", incarnation: 1 }, ""),
            (Agent::Alive, " False/AgentAlive"),
            (Agent::Left, " False/AgentLeft"),
            (Agent::Unlisted, " Unknown/AgentForgotten"),
        ] {
            assert_eq!(writes(&[FAILED, then]), format!("True/AgentFailed{expected}"));
        }
        assert!(writes(&[FAILED, Agent::Unlisted, Agent::Alive]).ends_with("False/AgentAlive"));
    }

    #[test]
    fn reporters_that_disagree_why_an_agent_is_gone_do_not_fight() {
        let views = [FAILED, Agent::Unlisted, FAILED, Agent::Left].repeat(5);
        assert_eq!(writes(&views), "True/AgentFailed Unknown/AgentForgotten False/AgentLeft");
    }

    #[test]
    fn a_later_failure_is_reported_even_if_the_return_before_it_was_missed() {
        for (id, incarnation) in [("x", 2), ("x", 11), ("y", 1)] {
            for ended in [Agent::Alive, Agent::Left, Agent::Unlisted] {
                let written = writes(&[FAILED, ended, Agent::Failed { id, incarnation }]);
                assert!(written.ends_with(" True/AgentFailed"), "{written}");
            }
        }
    }

    #[test]
    fn only_a_confirmed_failure_of_the_last_agent_of_a_listed_node_counts() {
        let members = [
            member("dead", "failed"),
            member("replaced", "alive"),
            member("replaced", "failed"),
            member("suspected", "suspect"),
            member("updated", "leaving"),
            Member { confirmed: false, ..member("unconfirmed", "failed") },
            Member { tags: BTreeMap::new(), ..member("untagged", "failed") },
            member("../secrets", "failed"),
        ];
        let nodes = nodes(&["dead", "replaced", "suspected", "updated", "unconfirmed", "untagged"]);
        let changes = changes(&nodes, &members);
        let [change] = &changes[..] else { panic!("{changes:?}") };
        assert_eq!((&*change.node, &*change.version, change.is_transition), ("dead", "7", true));
    }

    #[test]
    fn a_majority_is_more_than_half_of_the_nodes_in_the_api() {
        let among = |names: &[&str]| {
            let members: Vec<Member> = names.iter().map(|name| member(name, "alive")).collect();
            is_majority(&nodes(&["a", "b", "c", "d"]), members.iter())
        };
        assert!(among(&["a", "b", "c"]));
        for few in [&[][..], &["a", "b"], &["a", "a", "b"], &["a", "b", "deleted"]] {
            assert!(!among(few), "{few:?}");
        }
    }
}
