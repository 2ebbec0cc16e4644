//! The users of the Redis port: their passwords in the folder, and their lines for each host.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use tidings_server::failure::Failure;

use super::files::Files;
use super::folder::{Folder, REDIS_PASSWORD, SECRET, USERS, failed, is_secret, names_in, next};
use super::inventory::Inventory;
use super::merging;

const APP: &str = "app";

/// The rules of each.
pub(super) fn all(inventory: &Inventory) -> BTreeMap<&str, &str> {
    let mut all = BTreeMap::from([(APP, "~* &* +@all -@admin")]);
    all.extend(inventory.redis_users.iter().map(|(name, rules)| (name.as_str(), rules.as_str())));
    all
}

pub(super) fn password_file(user: &str) -> String {
    if user == APP { REDIS_PASSWORD.to_owned() } else { format!("redis-{user}.password") }
}

/// A user that the hosts have already keeps its password, so that its clients go on working.
pub(super) fn create_passwords(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    delete_former_passwords(folder, inventory)?;
    for user in inventory.redis_users.keys().filter(|user| !folder.has(&password_file(user))) {
        let present = of_all_hosts(folder, inventory)?;
        let words = line_of(&present, user).unwrap_or_default().split_whitespace();

        match words.filter_map(|word| word.strip_prefix('>')).find(|word| is_secret(word)) {
            Some(password) => folder.write(&password_file(user), &format!("{password}\n"))?,
            None => folder.create_secret(&password_file(user))?,
        }
    }
    Ok(())
}

/// Rotations skip a user that was removed, so its old password would work again if it returned.
fn delete_former_passwords(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    for name in names_in(folder.root())? {
        let user = name.strip_prefix("redis-").and_then(|rest| rest.strip_suffix(".password"));
        if user.is_some_and(|user| !inventory.redis_users.contains_key(user)) {
            folder.delete(&folder.path(&next(&name)))?;
            folder.delete(&folder.path(&name))?;
        }
    }
    Ok(())
}

pub(super) fn update(
    folder: &Folder,
    inventory: &Inventory,
    files: &mut Files<'_>,
) -> Result<(), Failure> {
    let wanted = derive(folder, inventory)?;
    let Some(present) = files.present(USERS)? else {
        return files.put(USERS, &wanted, &wanted, SECRET);
    };
    let written =
        files.written(USERS)?.map_or_else(|| guess_written(&present, &wanted, files), Ok)?;

    let mut merged = String::new();
    for whole in present.split_inclusive('\n') {
        let (line, end) = whole.split_at(whole.trim_end().len());
        let user = name_in(line).unwrap_or_default();
        match (line_of(&written, user), line_of(&wanted, user)) {
            (old, new) if old == new => merged += whole,
            (Some(old), Some(new)) => merged += &(merge_line(user, [old, line, new], files) + end),
            (None, Some(new)) => {
                take_over(user, line, new, files)?;
                merged.extend([new, end]);
            }
            (old, None) if old == Some(line) => {}
            (_, None) => {
                files.set_aside(USERS, &format!("loses the user {user}, with your edit"))?;
            }
        }
    }

    let is_new = |user: &str| line_of(&written, user).or(line_of(&present, user)).is_none();
    for line in wanted.lines().filter(|line| name_in(line).is_some_and(is_new)) {
        merged = format!("{}\n{line}\n", merged.trim_end());
    }
    files.put(USERS, &merged, &wanted, SECRET)
}

pub(super) fn warn_of_unlisted(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let present = of_all_hosts(folder, inventory)?;
    let protected = present.lines().filter(|line| !parts(line).0.is_empty()).filter_map(name_in);

    for user in BTreeSet::from_iter(protected.filter(|user| !all(inventory).contains_key(user))) {
        folder.warn(&format!(
            "the Redis user {user:?} keeps its password: list it under [redis_users] in \
             setup.toml, and rotate again"
        ));
    }
    Ok(())
}

pub(super) fn name_in(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    words.next().filter(|first| first.eq_ignore_ascii_case("user")).and(words.next())
}

/// As a file of users has it after `#`.
pub(super) fn hash_of(password: &str) -> String {
    data_encoding::HEXLOWER.encode(digest(&SHA256, password.as_bytes()).as_ref())
}

fn derive(folder: &Folder, inventory: &Inventory) -> Result<String, Failure> {
    let users = all(inventory);
    let mut text = if users.contains_key("default") { "" } else { "user default off\n" }.to_owned();

    for (user, rules) in users {
        let passwords = folder.secrets(&password_file(user))?.join(" >");
        let rules = Vec::from_iter(rules.split_whitespace()).join(" ");
        text += &format!("user {user} on >{passwords} {rules}\n");
    }
    Ok(text)
}

/// Release 0.4 kept no copy of what it wrote.
fn guess_written(present: &str, wanted: &str, files: &Files<'_>) -> Result<String, Failure> {
    let (mut own, _) = parts(line_of(present, APP).unwrap_or_default());
    own.retain(|password| password.starts_with('>'));

    let (new, _) = parts(line_of(wanted, APP).unwrap_or_default());
    if own.iter().any(|old| !new.contains(old)) {
        files.set_aside(
            USERS,
            "had another password for `app` than redis.password, which is replaced",
        )?;
    }
    Ok(format!("user default off\nuser app on {} ~* &* +@all -@admin\n", own.join(" ")))
}

/// The order of rules matters, so they are replaced as a whole or not at all.
fn merge_line(user: &str, lines: [&str; 3], files: &Files<'_>) -> String {
    let [(old, old_rules), (own, own_rules), (new, new_rules)] = lines.map(parts);
    let [_, present, wanted] = lines;
    if old_rules != new_rules && own_rules != old_rules && own_rules != new_rules {
        files.warn(USERS, &format!("keeps your rules for {user}, although setup.toml has others"));
    }

    let (line, before) = if own_rules == old_rules { (wanted, &new) } else { (present, &own) };
    let after = merging::items(&old, &own, &new);
    let kept =
        line.split_whitespace().filter(|word| !before.contains(word) || after.contains(word));
    let added = after.iter().copied().filter(|word| !before.contains(word));
    Vec::from_iter(kept.chain(added)).join(" ")
}

/// Dropping a password would log its clients out, and keeping it would hide it from rotations.
fn take_over(user: &str, present: &str, wanted: &str, files: &Files<'_>) -> Result<(), Failure> {
    let [(own, own_rules), (new, new_rules)] = [present, wanted].map(parts);
    let is_kept =
        |old: &&str| new.iter().any(|word| word == old || hash_of(&word[1..]) == old[1..]);
    if !own.iter().all(is_kept) {
        return Err(failed(&files.path(USERS))(format!(
            "the user {user} would lose a password: write its only one, of at least 12 characters, \
             into {}, or delete its line here to get a new one",
            password_file(user)
        )));
    }

    if own_rules != new_rules {
        files.set_aside(USERS, &format!("had other rules for {user} than setup.toml"))?;
    }
    Ok(())
}

fn of_all_hosts(folder: &Folder, inventory: &Inventory) -> Result<String, Failure> {
    let files = inventory.members().map(|host| folder.load(&folder.of_host(host).join(USERS)));
    files.map(|text| Ok(text?.unwrap_or_default() + "\n")).collect()
}

fn line_of<'a>(users: &'a str, user: &str) -> Option<&'a str> {
    users.lines().find(|line| name_in(line) == Some(user))
}

/// The passwords of a line, and its other rules.
fn parts(line: &str) -> (Vec<&str>, Vec<&str>) {
    line.split_whitespace().skip(2).partition(|word| word.starts_with(['>', '#']))
}
