//! Finds the hosts and groups that were deleted from `setup.toml` by hand, and so can still join.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use tidings::signatures::Role;
use tidings::signatures::succession::Latest;
use tidings_server::failure::Failure;

use super::folder::{Folder, HOSTS, INVENTORY, NODE_CERT, names_in, quoted};
use super::inventory::{Host, Inventory};

/// Names them, and says what to do.
pub(super) fn complaint(folder: &Folder, inventory: &Inventory) -> Result<Option<String>, Failure> {
    let mut strays = known_hosts(folder, inventory)?;
    for host in &inventory.hosts {
        strays.remove(&host.name);
    }

    let groups = inventory.state.issuers.iter().map(|issuer| issuer.group.clone());
    strays.extend(groups.filter(|name| inventory.groups.iter().all(|group| group.name != *name)));
    if strays.is_empty() {
        return Ok(None);
    }

    let names = Vec::from_iter(strays.iter().map(|name| quoted(name.as_ref()))).join(" ");
    Ok(Some(format!(
        "{INVENTORY} no longer lists {names}, whose keys may still be valid: put each entry back, \
         or run `tidings setup remove {} {names}`. After a rename, first move your own files to \
         the folder of the new name",
        quoted(folder.root())
    )))
}

/// Releases before 0.6 kept no record of the hosts but their folders.
pub(super) fn known_hosts(
    folder: &Folder,
    inventory: &Inventory,
) -> Result<BTreeSet<String>, Failure> {
    let mut names = names_in(&folder.path(HOSTS))?;
    names.retain(|name| {
        !name.starts_with('.') && folder.has(&format!("{HOSTS}/{name}/{NODE_CERT}"))
    });
    Ok(inventory.state.hosts.iter().cloned().chain(names).collect())
}

/// As much of its entry as a removal needs. In doubt it has each role, so that no check is missed.
pub(super) fn entry_of(folder: &Folder, name: &str, latest: Option<&Latest>) -> Host {
    let host = Host::new(name, Ipv4Addr::UNSPECIFIED.into());
    let place = folder.of_host(&host);
    let has = |role| latest.is_none_or(|last| last.certificate.roles.contains(&role));

    let gateway = !place.exists() || place.join("wan.cert").exists();
    Host { voter: has(Role::Voter), store: has(Role::Store), gateway, ..host }
}
