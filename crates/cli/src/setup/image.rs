//! Derives the files that the image of a group has in `/etc/tidings`.

use tidings_server::failure::Failure;

use super::files::Files;
use super::folder::{GROUPS, KEYRING, PUBLIC, SECRET, TOKENS, enrol_token};
use super::host::{Sources, update_settings};
use super::inventory::{Group, SecretsFrom};
use super::issuers::SUCCESSION;
use super::settings::Wanted;

/// Returns the names of the files that have changed.
pub(super) fn update(sources: Sources<'_>, group: &Group) -> Result<Vec<&'static str>, Failure> {
    let folder = sources.folder;
    let mut files = Files::open(folder, &folder.path(GROUPS).join(&group.name));
    update_settings(&Wanted::of_group(sources.inventory, group), &mut files)?;
    sources.update_authorities(&mut files)?;
    files.copy("succession.txt", &folder.read(SUCCESSION)?, PUBLIC)?;

    let token = folder.newest_secret(&enrol_token(&group.name))?;
    files.copy("enrol.token", &format!("{token}\n"), SECRET)?;

    match group.secrets {
        SecretsFrom::Image => {
            files.copy(KEYRING, &folder.read(KEYRING)?, SECRET)?;
            sources.update_tokens(&[], &mut files)?;
        }
        SecretsFrom::Issuer => {
            files.discard(KEYRING)?;
            files.discard(TOKENS)?;
        }
    }
    Ok(files.changed)
}
