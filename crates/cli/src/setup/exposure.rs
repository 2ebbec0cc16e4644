//! Keeps track of whether a revoked host still has an enrolment token that works.
//!
//! `tidings authority revoke` does not know the folder, so each command counts the revoked holders
//! of these tokens, and compares that number with the one that the last command has left.

use tidings::signatures::Role;
use tidings::signatures::growth::is_within_limit;
use tidings::signatures::succession::count_revoked_enrolled;
use tidings_server::failure::Failure;

use super::folder::{Folder, LIST, quoted, refused};
use super::inventory::Inventory;
use super::state::{EnrolTokens, Rotation, Secret};

/// Notices the revocations since the last command.
pub(super) fn review(folder: &Folder, inventory: &mut Inventory) -> Result<(), Failure> {
    let before = inventory.state.revoked_holders.unwrap_or(0);
    recount(folder, inventory)?;

    let state = &mut inventory.state;
    if state.revoked_holders > Some(before) {
        state.enrol_tokens = Some(EnrolTokens::Exposed);
        state.rotation.iter_mut().for_each(|rotation| rotation.saw_revocation = true);
    }
    Ok(())
}

/// For changes that expose nothing: a new issuer, a retired authority, or a wiped voter.
pub(super) fn recount(folder: &Folder, inventory: &mut Inventory) -> Result<(), Failure> {
    let state = &mut inventory.state;
    if state.issuers.is_empty() {
        state.revoked_holders = None;
        state.enrol_tokens = None;
    } else if folder.path(LIST).exists() {
        state.revoked_holders = Some(count_holders(folder)?).filter(|count| *count > 0);
    }
    Ok(())
}

/// Refuses to begin a rotation whose new secrets a revoked host could fetch.
pub(super) fn check(
    folder: &Folder,
    inventory: &Inventory,
    rotation: &Rotation,
) -> Result<(), Failure> {
    if !inventory.has_exposed_tokens() || rotation.has(Secret::EnrolToken) {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "nothing was changed: {EXPOSED}; first {}, or add --force",
        new_tokens(folder)
    )))
}

/// A rotation cannot be taken back, so the revocations that it carries over must fit.
pub(super) fn check_room(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let are_replaced = inventory.state.enrol_tokens == Some(EnrolTokens::Replaced);
    if inventory.groups.is_empty() || are_replaced {
        return Ok(());
    }

    let list = folder.load(&folder.list_or_copy(inventory))?.unwrap_or_default();
    let copy_with_margin = list.len() + list.len() / 4;
    if is_within_limit(list.len() + copy_with_margin) {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "nothing was changed: the file of authorities has no room to carry its revocations over; \
         first {}",
        new_tokens(folder)
    )))
}

pub(super) fn advice(folder: &Folder) -> String {
    format!("{}, and then rotate `all`, because {EXPOSED}", new_tokens(folder))
}

fn new_tokens(folder: &Folder) -> String {
    format!("run `tidings setup rotate {} enrol-token` to its end", quoted(folder.root()))
}

/// The hosts of groups have a token in their files, and voters see those that hosts send.
fn count_holders(folder: &Folder) -> Result<usize, Failure> {
    let mut count = count_revoked_enrolled(&folder.path(LIST)).map_err(refused)?;
    for key in folder.trusted_keys()? {
        for (certificate, is_revoked) in key.issued().map_err(refused)?.certificates {
            count += usize::from(is_revoked && certificate.roles.contains(&Role::Voter));
        }
    }
    Ok(count)
}

const EXPOSED: &str = "a revoked host still has an enrolment token";
