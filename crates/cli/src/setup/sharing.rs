//! Keeps the copies of a folder that a team shares from harming their cluster.

use tidings_server::api::status::Status;
use tidings_server::config::fingerprints::{HISTORY, HISTORY_FILE};
use tidings_server::failure::Failure;
use tokio::task::JoinSet;

use super::asking::{STATUS, get, voters};
use super::document;
use super::folder::{Folder, INVENTORY, KEYRING, LIST, PUBLIC, TLS_CA, failed};
use super::inventory::Inventory;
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

/// Writes the history and `.gitignore`, and gives `setup.toml` the id of the cluster.
pub(super) fn update(folder: &Folder, inventory: &mut Inventory) -> Result<(), Failure> {
    let mut history = history(folder, inventory)?;
    let users = inventory.redis_users.iter().map(|(name, rules)| format!("user {name} {rules}\n"));
    history.follow(Subject::RedisUsers, &String::from_iter(users));
    save_history(folder, &history)?;

    if inventory.id.is_none() {
        inventory.text = document::set(&inventory.text, "id", Some(&history.first().into()));
        inventory.id = Some(history.first().to_owned());
    }

    if !folder.has(IGNORE_FILE) {
        if !inventory.state.hosts.is_empty() {
            folder.warn("a new .gitignore hides all but setup.toml: with git-crypt, empty it");
        }
        folder.store(&folder.path(IGNORE_FILE), IGNORED, PUBLIC)?;
    }
    Ok(())
}

/// Refuses a `setup.toml` whose cluster has other secrets than this folder, or than it would make.
pub(super) fn check_id(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let Some(id) = &inventory.id else { return Ok(()) };
    let finding = if !folder.has(KEYRING) && inventory.state.hosts.is_empty() {
        "lacks its secrets"
    } else if history(folder, inventory)?.first() != id {
        "has other or older secrets"
    } else {
        return Ok(());
    };

    Err(failed(&folder.path(INVENTORY))(format!(
        "it describes an existing cluster, but this folder {finding}: get them from your team \
         (docs/operating/team.md). For a new cluster, delete the line `id`"
    )))
}

/// Fails if a voter has taken a step that this folder lacks. Other checks report silent voters.
pub(super) async fn check_voters(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let history = history(folder, inventory)?;

    let mut answers = JoinSet::new();
    let tasks = tokio::task::LocalSet::new();
    for (host, agent) in inventory.voters().zip(voters(folder, inventory)?) {
        let name = host.name.clone();
        answers.spawn_local_on(async move { (name, get(&agent, STATUS).await) }, &tasks);
    }

    for (name, status) in tasks.run_until(answers.join_all()).await {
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

fn all_secrets(folder: &Folder, inventory: &Inventory) -> Result<String, Failure> {
    let words = words(inventory).into_iter().map(|(_, file)| file);
    let mut secrets = String::new();
    for file in [KEYRING, TLS_CA].map(str::to_owned).into_iter().chain(words) {
        secrets += &folder.load(&folder.path(&file))?.unwrap_or_default();
    }
    Ok(secrets)
}
