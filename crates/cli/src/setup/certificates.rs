//! Issues the certificate for a host's signatures, with a new key.

use tidings::signatures::{Authority, Role, Terms};
use tidings_server::failure::Failure;
use tidings_server::text;

use super::files::Files;
use super::folder::{SECRET, refused, set_mode};
use super::inventory::{Host, Inventory};

/// The host gets these roles, and those that its entry in `setup.toml` calls for.
pub(super) fn for_gossip(
    by: &Authority,
    (inventory, host): (&Inventory, &Host),
    (roles, services): (&[Role], &[String]),
    files: &mut Files,
) -> Result<(), Failure> {
    let is_needed = |role: &Role| match role {
        Role::Voter | Role::Administrator if host.voter && !roles.contains(&Role::Voter) => true,
        Role::Store if host.store => true,
        _ => roles.contains(role),
    };
    let terms = Role::ALL.into_iter().filter(is_needed).fold(Terms::new(&host.name), Terms::role);
    let terms = services.iter().map(|name| text::trim(name)).fold(terms, Terms::service);

    let file = files.path("node.cert");
    by.issue(&terms.lifetime(inventory.lifetime(host)), &file).map_err(refused)?;
    files.changed.push("node.cert");
    set_mode(&file, SECRET)
}
