//! Decides what the certificate for a host's signatures has to say.

use std::collections::BTreeSet;

use tidings::signatures::succession::Latest;
use tidings::signatures::{CertificateStatus, Role, Terms, read_certificate};
use tidings_server::failure::Failure;
use toml::Table;

use super::files::Files;
use super::folder::{NODE_CERT, SETTINGS, failed};
use super::inventory::{Host, Inventory};

pub(super) struct NodeCertificate {
    pub(super) terms: Terms,
    /// Whether the file is missing, or says something else.
    pub(super) is_due: bool,
}

impl NodeCertificate {
    pub(super) fn of(
        inventory: &Inventory,
        host: &Host,
        latest: Option<&Latest>,
        files: &Files<'_>,
    ) -> Result<NodeCertificate, Failure> {
        let file = files.path(NODE_CERT);
        let present = file.exists().then(|| read_certificate(&file)).transpose();
        let present = present
            .map_err(|error| Failure::Failed(format!("{error}; delete it to get a new one")))?;
        if present.as_ref().is_some_and(|present| present.name != host.name) {
            return Err(failed(&file)(
                "it is that of another host: delete it and tls.pem to get new ones",
            ));
        }

        // A new host inherits nothing from a removed one with the same name.
        let latest =
            latest.filter(|last| !last.is_revoked && !inventory.state.removed.contains(&host.name));
        let earlier = latest.map(|last| &last.certificate).or(present.as_ref());
        let services = match (&host.services, earlier) {
            (Some(services), _) => services.clone(),
            (None, Some(earlier)) => earlier.services.iter().cloned().collect(),
            (None, None) if inventory.state.hosts.contains(&host.name) => {
                return Err(failed(&file)(
                    "copy it from its host, or give that host `services` in setup.toml",
                ));
            }
            (None, None) => BTreeSet::from(["*".to_owned()]),
        };

        let roles = roles(host, earlier, files)?;
        let is_due = present.is_none_or(|present| {
            Role::ALL.iter().any(|role| present.roles.contains(role) != roles.contains(role))
                || BTreeSet::from_iter(present.services) != services
        });
        let terms = Terms::new(&host.name).lifetime(inventory.lifetime(host));
        let terms = roles.into_iter().fold(terms, Terms::role);
        Ok(NodeCertificate { terms: services.iter().fold(terms, Terms::service), is_due })
    }
}

/// A role goes only if `setup.toml` had called for it. Those from `tidings authority issue` stay.
fn roles(
    host: &Host,
    earlier: Option<&CertificateStatus>,
    files: &Files<'_>,
) -> Result<Vec<Role>, Failure> {
    let written = files.written(SETTINGS)?.unwrap_or_default().parse::<Table>();
    let written = written.map_err(failed(&files.path(SETTINGS)))?;
    let was = |key: &str| written.get(key) == Some(&true.into());
    let had = |role| earlier.is_some_and(|earlier| earlier.roles.contains(&role));

    let is_needed = |role: &Role| match role {
        Role::Voter | Role::Administrator if host.voter && !had(Role::Voter) => true,
        Role::Voter | Role::Administrator if !host.voter && was("voter") => false,
        Role::Store if host.store || was("store") => host.store,
        _ => had(*role),
    };
    let (roles, others): (Vec<_>, Vec<_>) = Role::ALL.into_iter().partition(is_needed);

    for role in others.into_iter().filter(|role| had(*role)) {
        files.warn(NODE_CERT, &format!(
            "loses the role {role}: hand over before you deploy it; its earlier certificate stays \
             valid (docs/operating/certificates.md)"
        ));
    }
    Ok(roles)
}
