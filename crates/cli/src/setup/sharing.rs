//! Keeps the copies of a folder that a team shares from harming their cluster.

use std::collections::BTreeSet;

use tidings_server::api::status::Status;
use tidings_server::config::fingerprints::{self, HISTORY, HISTORY_FILE};
use tidings_server::failure::Failure;

use super::asking::statuses;
use super::document;
use super::folder::{
    Folder, INVENTORY, KEYRING, LIST, NODE_CERT, PUBLIC, RECOVERY_TOKEN, TLS_CA, failed, names_in,
};
use super::inventory::{Host, Inventory};
use super::issuers::ISSUERS;
use super::pool::Pool;
use super::steps::{History, STALE_REMEDY, Subject};
use super::tokens::words;

const IGNORE_FILE: &str = ".gitignore";
const IGNORED: &str = "\
# Only setup.toml is free of secrets. `tidings setup` does not overwrite this file.
/*
!/.gitignore
!/setup.toml
";

/// The history of the folder as it is now. A folder of an earlier release begins one.
pub(super) fn history(folder: &Folder, inventory: &Inventory) -> Result<History, Failure> {
    let file = folder.path(HISTORY_FILE);
    let unreadable = |why| failed(&file)(format!("{why}; copy it from the folder of a host"));
    let is_deployed = |host| folder.of_host(host).join(HISTORY_FILE).exists();

    let mut history = match folder.load(&file)? {
        Some(text) => History::parse(&text).map_err(unreadable)?,
        None if inventory.members().any(is_deployed) => return Err(unreadable("it is missing")),
        None => History::begin(&all_secrets(folder, inventory)?),
    };

    // After an interruption, the copy of a host may be behind. `check_authority` refuses the original.
    let authorities = folder.load(&folder.list_or_copy(inventory))?;
    if let Some(list) = authorities.filter(|list| !history.has_outgrown(Subject::Authorities, list))
    {
        history.follow(Subject::Authorities, &list);
    }
    Ok(history)
}

/// The folder `authority` is kept apart from the rest, so it can be stale by itself.
pub(super) fn check_authority(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let file = folder.path(LIST);
    let Some(list) = folder.load(&file)? else { return Ok(()) };

    if history(folder, inventory)?.has_outgrown(Subject::Authorities, &list) {
        return Err(failed(&file)(
            "it lacks a later revocation or authority: put the present folder `authority` here. \
             If that is lost, copy this file from the folder of a host",
        ));
    }
    Ok(())
}

pub(super) fn follow_pool(
    folder: &Folder,
    inventory: &Inventory,
    pool: &Pool,
) -> Result<(), Failure> {
    let mut history = history(folder, inventory)?;
    history.follow(Subject::PoolKeyring, &pool.keyring()?);
    history.follow(Subject::PoolAuthorities, &pool.authorities()?);
    save_history(folder, &history)
}

pub(super) fn save_history(folder: &Folder, history: &History) -> Result<(), Failure> {
    folder.store(&folder.path(HISTORY_FILE), history.text(), PUBLIC)
}

/// Writes the history and `.gitignore`.
pub(super) fn update(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let mut history = history(folder, inventory)?;
    let users = inventory.redis_users.iter().map(|(name, rules)| format!("user {name} {rules}\n"));
    // Two copies that add the same user draw different passwords, which the hosts must tell apart.
    let secrets = all_secrets(folder, inventory)?;
    history.follow_with(Subject::RedisUsers, &String::from_iter(users), &secrets);
    save_history(folder, &history)?;

    if !folder.has(IGNORE_FILE) {
        if !inventory.state.hosts.is_empty() {
            folder.warn("a new .gitignore hides all but setup.toml: with git-crypt, empty it");
        }
        folder.store(&folder.path(IGNORE_FILE), IGNORED, PUBLIC)?;
    }
    Ok(())
}

/// Gives `setup.toml` the id of the cluster, and the hash of the secrets that the folder has now.
pub(super) fn mark_applied(folder: &Folder, inventory: &mut Inventory) -> Result<(), Failure> {
    if inventory.id.is_none() {
        let id = history(folder, inventory)?.first().to_owned();
        inventory.text = document::set(&inventory.text, "id", Some(&id.as_str().into()));
        inventory.id = Some(id);
    }

    let hash = hash_of_secrets(folder, inventory)?;
    inventory.text = document::set(&inventory.text, "applied_with", Some(&hash.as_str().into()));
    inventory.state.applied_with.insert(hash.clone());
    inventory.applied_with = Some(hash);
    Ok(())
}

/// Refuses a `setup.toml` whose cluster has other secrets than this folder, or than it would make.
pub(super) fn check_id(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    // Deleting `id` is enough to begin a new cluster, whatever `applied_with` says.
    let Some(id) = &inventory.id else { return Ok(()) };
    let finding = if !folder.has(KEYRING) && inventory.state.hosts.is_empty() {
        "lacks its secrets"
    } else if history(folder, inventory)?.first() != id {
        "has other or older secrets"
    } else {
        return check_applied(folder, inventory);
    };

    Err(failed(&folder.path(INVENTORY))(format!(
        "it describes an existing cluster, but this folder {finding}: get them from your team \
         (docs/operating/team.md). For a new cluster, delete the line `id`"
    )))
}

/// Refuses a `setup.toml` that is newer than the secrets beside it, which would be made once more.
fn check_applied(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let Some(hash) = &inventory.applied_with else { return Ok(()) };

    // A copy of an earlier release may have these very secrets, but no record of them.
    if inventory.state.applied_with.contains(hash) || *hash == hash_of_secrets(folder, inventory)? {
        return Ok(());
    }
    Err(failed(&folder.path(INVENTORY))(
        "it was last applied with secrets that this folder lacks: get them from your team, as with \
         `unpack`. If they are lost, delete the line `applied_with`, and follow \
         docs/operating/team.md#if-the-latest-secrets-are-lost",
    ))
}

/// Fails if a voter has taken a step that this folder lacks. Other checks report silent voters.
pub(super) async fn check_voters(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let history = history(folder, inventory)?;
    let voters = Vec::from_iter(inventory.voters());

    for (Host { name, .. }, status) in statuses(folder, &voters, RECOVERY_TOKEN).await? {
        if status.is_ok_and(|status| is_ahead(&status, &history)) {
            return Err(Failure::Failed(format!(
                "nothing was changed: {name} has a rotation or a revocation that this folder \
                 lacks. {STALE_REMEDY}"
            )));
        }
    }
    Ok(())
}

pub(super) fn is_ahead(status: &Status, history: &History) -> bool {
    status.files.get(HISTORY).is_some_and(|latest| !history.has(latest))
}

/// The latest step alone would miss a new group, a new host and a renewal, which add no step.
fn hash_of_secrets(folder: &Folder, inventory: &Inventory) -> Result<String, Failure> {
    let mut parts = vec![history(folder, inventory)?.latest().to_owned()];
    parts.push(all_secrets(folder, inventory)?);

    // Each has a random name. `state.toml` lists them too, but may have been lost and written again.
    let files = BTreeSet::from_iter(names_in(&folder.path(ISSUERS))?);
    parts.extend(files.into_iter().filter(|name| name.ends_with(".issuer")));

    for host in inventory.members() {
        let keys = [NODE_CERT, "tls.key"].map(|name| folder.of_host(host).join(name));
        parts.extend(keys.iter().filter_map(|key| fingerprints::of(key)));
    }
    Ok(fingerprints::of_text(&parts.join(" ")))
}

fn all_secrets(folder: &Folder, inventory: &Inventory) -> Result<String, Failure> {
    let words = words(inventory).into_iter().map(|(_, file)| file);
    let mut secrets = String::new();
    for file in [KEYRING, TLS_CA].map(str::to_owned).into_iter().chain(words) {
        secrets += &folder.load(&folder.path(&file))?.unwrap_or_default();
    }
    Ok(secrets)
}
