//! Describes a change of a token, a role or a policy for the audit log.

use std::collections::BTreeSet;

use tidings::threads;
use tidings_server::acl::{AclToken, Grants, Policy, Role, Rules};
use tidings_server::audit::{Action, Change};

use crate::server::ApiError;

/// The name of a record, and all that decides about its rights.
pub(super) struct Outline {
    kind: &'static str,
    name: String,
    parts: BTreeSet<(&'static str, String)>,
    /// What its author has probably not meant.
    pub(super) doubt: Option<String>,
}

impl Outline {
    pub(super) fn of_token(token: &AclToken) -> Outline {
        let mut parts = granted(&token.grants);
        parts.extend(token.roles.iter().map(|role| ("role", role.name.clone())));
        Outline { kind: "token", name: token.description.clone(), parts, doubt: None }
    }

    pub(super) fn of_role(role: &Role) -> Outline {
        Outline { kind: "role", name: role.name.clone(), parts: granted(&role.grants), doubt: None }
    }

    /// Long rules must not hold up the port.
    pub(super) async fn of_policy(policy: Option<Policy>) -> Result<Option<Outline>, ApiError> {
        let outline = |Policy { name, rules, datacenters, .. }| {
            let mut parts =
                BTreeSet::from_iter(datacenters.into_iter().map(|name| ("datacenter", name)));

            // A later release may have stored a text that this one cannot read.
            let rules = Rules::parse(&rules).unwrap_or_default();
            parts.extend(rules.described().map(|rule| ("rule", rule)));
            Outline { kind: "policy", name, parts, doubt: rules.doubt() }
        };
        Ok(threads::run(move || policy.map(outline)).await)
    }
}

/// The record itself comes first, and then what it has gained and lost.
pub(super) fn between(old: Option<Outline>, new: Option<Outline>) -> Vec<Change> {
    let record = match (&old, &new) {
        (_, Some(new)) => Change::new(Action::Write, new.kind, &new.name),
        (Some(old), None) => Change::new(Action::Delete, old.kind, &old.name),
        (None, None) => return Vec::new(),
    };

    let [old, new] = [old, new].map(|outline| outline.map(|known| known.parts).unwrap_or_default());
    let added = new.difference(&old).map(|(kind, name)| Change::new(Action::Add, kind, name));
    let removed = old.difference(&new).map(|(kind, name)| Change::new(Action::Remove, kind, name));
    [record].into_iter().chain(added).chain(removed).collect()
}

fn granted(grants: &Grants) -> BTreeSet<(&'static str, String)> {
    let Grants { policies, services, nodes, templates } = grants;
    let policies = policies.iter().map(|policy| ("policy", policy.name.clone()));
    let nodes =
        nodes.iter().map(|node| ("node_identity", format!("{}:{}", node.name, node.datacenter)));
    let services = services.iter().map(|service| match service.datacenters.join(",").as_str() {
        "" => ("service_identity", service.name.clone()),
        sites => ("service_identity", format!("{}:{sites}", service.name)),
    });
    let templates = templates.iter().map(|policy| {
        let name = policy.name.as_deref().unwrap_or_default();
        let parts = format!("{}:{name}:{}", policy.template, policy.datacenters.join(","));
        ("templated_policy", parts.trim_end_matches(':').to_owned())
    });
    policies.chain(nodes).chain(services).chain(templates).collect()
}
