//! `setup remove`: takes hosts out of the folder, and revokes them unless they are wiped.

use tidings::signatures::{Authority, Role, read_certificate};
use tidings_files::if_present;
use tidings_server::api::ring;
use tidings_server::failure::Failure;

use super::Remove;
use super::asking::{first_ready, get, voters};
use super::checking::strangers;
use super::folder::{ENV, Folder, HOSTS, create_folder, failed, quoted, refused};
use super::host::Sources;
use super::inventory::{Host, Inventory};
use super::pool::Pool;
use crate::{block_on, print_line, warn};

/// The folders of removed hosts, which may have an operator's edits.
const REMOVED: &str = "removed";
const ADMINISTRATOR: &str =
    "is revoked all the same, because members would keep what it has signed as an administrator";

pub(super) fn run(Remove { folder, names, wiped, force }: &Remove) -> Result<(), Failure> {
    let (folder, mut inventory) = Folder::open(folder)?;
    folder.check_names(&inventory, names)?;
    let removed = Vec::from_iter(inventory.hosts.extract_if(.., |host| names.contains(&host.name)));
    if inventory.voters().next().is_none() {
        return Err(Failure::Misuse(
            "no voter would be left: run `tidings setup add --voter` first".to_owned(),
        ));
    }

    let keys = folder.trusted_keys()?;
    let wan = inventory.wan.as_ref().filter(|_| removed.iter().any(|host| host.gateway));
    let pool = wan.map(|wan| Pool::open(&wan.pool)?.with_gateways(&inventory)).transpose()?;
    let has_duties = removed.iter().any(|host| host.voter || host.store);
    let unchanged = |failure: Failure| {
        Failure::Failed(format!("nothing was changed: {failure}; --force skips this check"))
    };
    if inventory.founded && !force && has_duties {
        block_on(check_duties(&folder, &inventory, names)).map_err(unchanged)?;
    }
    if inventory.founded && !force && *wiped {
        block_on(check_stopped(&folder, &inventory, names)).map_err(unchanged)?;
    }

    for host in &removed {
        if *wiped && !is_administrator(&folder, host) {
            delete_keys(&folder, host)?;
            print_line(&format!("deleted the key of {}, which is not revoked", host.name))?;
            continue;
        }
        if *wiped {
            print_line(&format!("note: {} {ADMINISTRATOR}", host.name))?;
        }

        revoke(&keys, &host.name)?;
        if let Some(pool) = pool.as_ref().filter(|_| host.gateway) {
            revoke(&pool.trusted_keys()?, &inventory.name_in_pool(host))?;
        }
    }

    let sources = Sources { folder: &folder, inventory: &inventory, pool: pool.as_ref() };
    let changes = sources.update_all(|_, _| Ok(()))?;
    pool.map_or(Ok(()), Pool::save)?;
    put_away(&folder, &removed)?;
    if let Some(rotation) = inventory.rotation.as_mut().filter(|_| !wiped) {
        rotation.removed.extend(names.clone());
    }
    folder.save(&inventory)?;

    changes.print(&folder)?;
    if removed.iter().any(|host| host.voter) {
        print_line(&format!("then: run `. {}` in each open shell", quoted(&folder.path(ENV))))?;
    }
    if !wiped && removed.iter().any(|host| host.gateway) {
        print_line("then: change the keyring of the pool (docs/operating/rotating.md)")?;
    }
    if inventory.rotation.is_some() {
        print_line("then: finish the rotation that is under way")?;
    }

    if *wiped {
        return print_line("then: run `tidings force-leave NAME` for any that is listed as failed");
    }
    print_line("note: a host whose disk is wiped needs no revocation: remove it with --wiped")?;
    print_line(&format!(
        "then: unless their disks are wiped, run `tidings setup rotate {} {}`",
        quoted(folder.root()),
        secrets_of(&removed).join(" ")
    ))
}

/// A revoked host can hand nothing over, and counts against the quorums as a dead one does.
async fn check_duties(
    folder: &Folder,
    inventory: &Inventory,
    names: &[String],
) -> Result<(), Failure> {
    let voters = voters(folder, inventory)?;
    let (agent, status) = first_ready(&voters).await?;

    let voting = status.consensus.map(|log| log.voters).unwrap_or_default();
    if let Some(name) = names.iter().find(|name| voting.contains(name)) {
        let others = Vec::from_iter(inventory.voters().map(|host| &*host.name)).join(" ");
        return Err(Failure::Failed(format!(
            "{name} still votes: run `tidings consensus voters set {others}`"
        )));
    }

    if status.store.is_some_and(|store| store.epoch.is_some()) {
        let ring::Status { members, .. } = get(agent, "/v1/tidings/ring").await?;
        if let Some(name) =
            names.iter().find(|name| members.iter().any(|member| member.name == **name))
        {
            return Err(Failure::Failed(format!(
                "{name} still keeps keys of the store: run `tidings ring commit --remove {name}`"
            )));
        }
    }
    Ok(())
}

/// `inventory` lacks these hosts already.
async fn check_stopped(
    folder: &Folder,
    inventory: &Inventory,
    names: &[String],
) -> Result<(), Failure> {
    let voters = voters(folder, inventory)?;
    let (agent, _) = first_ready(&voters).await?;

    match strangers(agent, inventory).await?.iter().find(|name| names.contains(name)) {
        Some(name) => Err(Failure::Failed(format!("{name} is still alive, so it is not wiped"))),
        None => Ok(()),
    }
}

/// An interrupted removal may have deleted the certificate.
fn is_administrator(folder: &Folder, host: &Host) -> bool {
    let certificate = read_certificate(&folder.of_host(host).join("node.cert"));
    host.voter || certificate.is_ok_and(|found| found.roles.contains(&Role::Administrator))
}

/// Without a revocation, these copies would stay valid.
fn delete_keys(folder: &Folder, host: &Host) -> Result<(), Failure> {
    for name in ["node.cert", "wan.cert"] {
        let path = folder.of_host(host).join(name);
        if_present(std::fs::remove_file(&path)).map_err(failed(&path))?;
    }
    Ok(())
}

/// During a change of the authority, a host may have a certificate of each.
fn revoke(keys: &[Authority], name: &str) -> Result<(), Failure> {
    for key in keys {
        let issued = key.issued().map_err(refused)?;
        let is_valid =
            issued.certificates.iter().any(|(of, is_revoked)| of.name == name && !is_revoked);
        if is_valid || !issued.is_complete {
            key.revoke(name).map_err(refused)?;
        }
    }

    let others = keys.first().map(Authority::others).transpose().map_err(refused)?;
    if others.is_none_or(|others| others.len() >= keys.len()) {
        warn(&format!(
            "the key of an authority is missing, so {name} may stay a member until `tidings setup \
             rotate` has replaced the authority"
        ));
    }
    Ok(())
}

fn put_away(folder: &Folder, removed: &[Host]) -> Result<(), Failure> {
    create_folder(&folder.path(REMOVED))?;
    let now = jiff::Timestamp::now().as_millisecond();
    removed.iter().try_for_each(|Host { name, .. }| {
        folder.rename(&format!("{HOSTS}/{name}"), &format!("{REMOVED}/{name}-{now}"))
    })
}

fn secrets_of(removed: &[Host]) -> Vec<&'static str> {
    let mut secrets = vec!["keyring", "metrics-token", "dns-token"];
    secrets.extend(removed.iter().any(|host| host.voter).then_some("recovery-token"));
    secrets.extend(removed.iter().any(|host| host.store).then_some("redis-password"));
    secrets
}
