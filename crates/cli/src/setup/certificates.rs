//! Issues the certificates of a host and of the operator, each with a new key.

use tidings::signatures::{Authority, Role, Terms};
use tidings_server::failure::Failure;
use tidings_server::text;
use tidings_server::tls::issuing;

use super::files::Files;
use super::folder::{CLIENT_CERT, CLIENT_KEY, Folder, PUBLIC, SECRET, refused, set_mode, write};
use super::inventory::{DAY, Host, Inventory};

const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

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

pub(super) fn for_tls(
    by: &issuing::Authority,
    (inventory, host): (&Inventory, &Host),
    files: &mut Files,
) -> Result<(), Failure> {
    if files.is_edited("tls.pem")? {
        files.warn(
            "tls.pem",
            "is your own, so renew it yourself, or delete it to get one of this folder",
        );
        return Ok(());
    }

    let address = host.address.to_string();
    let names = [&host.name, &address].into_iter().chain(&host.aliases).map(String::as_str);
    let pair =
        by.issue(&host.name, &Vec::from_iter(names.chain(LOOPBACK)), inventory.lifetime(host));
    let pair = pair.map_err(|why| Failure::Failed(format!("{}: {why}", host.name)))?;

    // After an interruption, a stale copy would make the new certificate look like an edit.
    files.forget("tls.pem")?;
    write(&files.path("tls.key"), &pair.key, SECRET)?;
    files.changed.push("tls.key");
    files.put("tls.pem", &pair.certificate, &pair.certificate, PUBLIC)
}

/// Commands show it to agents that have `tls_verify_clients`.
pub(super) fn for_operator(
    by: &issuing::Authority,
    folder: &Folder,
    inventory: &Inventory,
) -> Result<(), Failure> {
    let pair = by.issue("operator", &[], DAY * inventory.days.into()).map_err(Failure::Failed)?;
    folder.write(CLIENT_KEY, &pair.key)?;
    write(&folder.path(CLIENT_CERT), &pair.certificate, PUBLIC)
}
