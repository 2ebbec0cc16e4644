//! Makes and revokes the issuers of groups, and writes what the voters need to enrol their hosts.

use std::collections::BTreeSet;

use tidings::signatures::succession::{self, RevokedNames, extended, leads_on};
use tidings::signatures::{Authority, IssuerStatus, IssuerTerms};
use tidings_server::enrolment::groups::{self, Groups, Secrets, token_hash};
use tidings_server::failure::Failure;

use super::folder::{
    DNS_TOKEN, Folder, KEYRING, LIST, METRICS_TOKEN, TLS_CA, WATCH_TOKEN, create_folder,
    enrol_token, failed, refused,
};
use super::inventory::{Group, ISSUER_DIGITS, Inventory, SecretsFrom};
use super::settings::https_address;
use super::state::{EnrolTokens, Issuer, State};

/// It is not in `authority`, because every rotation needs it.
pub(super) const ISSUERS: &str = "issuers";
pub(super) const ISSUED_GROUPS: &str = "issuers/groups.json";
pub(super) const SUCCESSION: &str = "issuers/succession.txt";

/// Returns the groups that have got an issuer with other limits than before.
pub(super) fn update(
    folder: &Folder,
    inventory: &mut Inventory,
    renewed: &BTreeSet<String>,
) -> Result<Vec<String>, Failure> {
    let mut changed = Vec::new();
    if inventory.groups.is_empty() {
        return folder.delete(&folder.path(ISSUED_GROUPS)).map(|()| changed);
    }

    for group in inventory.groups.clone() {
        let issuer = inventory.state.issuer_of(&group.name);
        let fitting =
            issuer.filter(|own| own.names == group.names() && own.services == group.services);
        changed.extend(fitting.is_none().then(|| group.name.clone()));

        if renewed.contains(&group.name) || fitting.is_none_or(|own| !folder.has(&key_file(own))) {
            delegate(folder, inventory, &group)?;
        }
    }

    extend_succession(folder, inventory)?;
    let groups = inventory.groups.iter().map(|group| for_voters(folder, inventory, group));
    let groups = Groups {
        succession: folder.read(SUCCESSION)?,
        issuers: inventory.voters().map(https_address).collect(),
        has_exposed_tokens: inventory.has_exposed_tokens(),
        groups: groups.collect::<Result<_, _>>()?,
    };
    let earlier = folder.load(&folder.path(ISSUED_GROUPS))?;
    folder.write(ISSUED_GROUPS, &groups.text(earlier.as_deref()))?;
    Ok(changed)
}

/// Records the valid issuers that `setup` has made, but an older `state.toml` lacks. Otherwise no
/// rotation or removal would revoke them.
pub(super) fn recall(folder: &Folder, inventory: &mut Inventory) -> Result<(), Failure> {
    if !folder.has(ISSUERS) || !folder.has(LIST) {
        return Ok(());
    }
    let Some(authority) = folder.trusted_keys()?.pop() else { return Ok(()) };

    for listed in authority.issuers().map_err(refused)? {
        let is_recorded = inventory.state.issuers.iter().any(|known| known.name == listed.name);
        if listed.is_revoked || is_recorded {
            continue;
        }
        let Some(issuer) = as_made_for_group(&listed) else { continue };

        // Its key is missing if all but the folder `authority` has come from a backup.
        let is_its = |group: &Group| group.name == issuer.group && group.names() == issuer.names;
        if folder.has(&key_file(&issuer)) || inventory.groups.iter().any(is_its) {
            inventory.state.issuers.insert(0, issuer);
        }
    }
    Ok(())
}

/// `None` unless it has the form that [`delegate`] gives.
fn as_made_for_group(listed: &IssuerStatus) -> Option<Issuer> {
    let [names] = &listed.names[..] else { return None };
    let (group, digits) = listed.name.rsplit_once('-')?;

    let has_digits =
        digits.len() == ISSUER_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    has_digits.then(|| Issuer {
        name: listed.name.clone(),
        group: group.to_owned(),
        names: names.clone(),
        services: listed.services.iter().cloned().collect(),
    })
}

/// An issuer whose authority is no longer trusted needs no revocation.
pub(super) fn revoke(
    folder: &Folder,
    state: &mut State,
    issuers: &[Issuer],
) -> Result<(), Failure> {
    for issuer in issuers {
        let keys = folder.trusted_keys()?;
        let listed = folder.open_keys()?.issuers().map_err(refused)?;

        for valid in listed.iter().filter(|found| found.name == issuer.name && !found.is_revoked) {
            let key = keys.iter().find(|key| key.id() == valid.authority).ok_or_else(|| {
                Failure::Failed(format!(
                    "the key that has made the issuer {} is missing: rotate the authority",
                    issuer.name
                ))
            })?;
            key.revoke_issuer(&issuer.name).map_err(refused)?;
        }
        folder.delete(&folder.path(&key_file(issuer)))?;
        state.issuers.retain(|other| other != issuer);
    }
    Ok(())
}

fn delegate(folder: &Folder, inventory: &mut Inventory, group: &Group) -> Result<(), Failure> {
    let authority = folder.signer()?;
    authority.iter().try_for_each(|authority| check_names(folder, inventory, authority, group))?;

    let digits = tidings_server::acl::new_id().map_err(failed(&folder.path(ISSUERS)))?;
    let issuer = Issuer {
        name: format!("{}-{}", group.name, &digits[..ISSUER_DIGITS]),
        group: group.name.clone(),
        names: group.names(),
        services: group.services.clone(),
    };
    let file = key_file(&issuer);
    let terms = IssuerTerms::new(&issuer.name).names(&issuer.names);
    let terms = issuer.services.iter().fold(terms, IssuerTerms::service);

    // The record comes first, so that an interruption leaves no issuer that is never revoked.
    inventory.state.issuers.push(issuer);
    folder.save(inventory)?;

    let Some(authority) = authority.filter(|_| !folder.is_rehearsal()) else {
        return [&file, LIST].iter().try_for_each(|name| folder.pretend_change(name));
    };
    create_folder(&folder.path(ISSUERS))?;

    let revoked = match inventory.state.enrol_tokens {
        Some(EnrolTokens::Replaced) => RevokedNames::Forget,
        Some(EnrolTokens::Exposed) | None => RevokedNames::CarryOver,
    };
    succession::delegate(&authority, &terms, &folder.path(&file), revoked)
        .map(drop)
        .map_err(refused)
}

/// Hosts with roles that are not in `setup.toml` count too, also those of another authority.
fn check_names(
    folder: &Folder,
    inventory: &Inventory,
    authority: &Authority,
    group: &Group,
) -> Result<(), Failure> {
    let own =
        authority.issued().map_err(refused)?.certificates.into_iter().map(|(issued, _)| issued);
    let latest = folder.latest_certificates(inventory)?.into_values().map(|last| last.certificate);

    match own.chain(latest).find(|issued| !issued.roles.is_empty() && group.covers(&issued.name)) {
        Some(issued) => Err(Failure::Failed(format!(
            "the group {}: expected names without {:?}, which has had roles",
            group.name, issued.name
        ))),
        None => Ok(()),
    }
}

fn extend_succession(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let list = folder.list_or_copy(inventory);
    if folder.is_rehearsal() && !list.exists() {
        return folder.pretend_change(SUCCESSION);
    }

    let cluster = &inventory.cluster;
    let signers = if folder.has(LIST) { folder.trusted_keys()? } else { Vec::new() };
    let earlier = folder.load(&folder.path(SUCCESSION))?.unwrap_or_default();
    let later = extended(&earlier, cluster, &list, &folder.read(TLS_CA)?, &signers)
        .map_err(|error| folder.check_online().err().unwrap_or_else(|| refused(error)))?;

    if !earlier.is_empty() && later != earlier && !leads_on(&earlier, &later, cluster) {
        folder.warn(
            "enrolled hosts cannot follow without the key of the old authority: deploy, and then \
             replace them from new images",
        );
    }
    folder.write(SUCCESSION, &later)
}

fn for_voters(
    folder: &Folder,
    inventory: &Inventory,
    group: &Group,
) -> Result<groups::Group, Failure> {
    let watches = inventory.watches_strong_keys(&group.settings);
    let secrets = match group.secrets {
        SecretsFrom::Image => None,
        SecretsFrom::Issuer => Some(Secrets {
            keyring: folder.read(KEYRING)?,
            dns_token: folder.newest_secret(DNS_TOKEN)?,
            metrics_tokens: folder.secrets(METRICS_TOKEN)?,
            agent_token: watches.then(|| folder.newest_secret(WATCH_TOKEN)).transpose()?,
        }),
    };

    let issuer = inventory.state.issuer_of(&group.name).expect("each group has got an issuer");
    let tokens = folder.secrets(&enrol_token(&group.name))?;
    Ok(groups::Group {
        name: group.name.clone(),
        key: folder.read(&key_file(issuer))?,
        tokens: tokens.iter().map(String::as_str).map(token_hash).collect(),
        secrets,
    })
}

pub(super) fn key_file(issuer: &Issuer) -> String {
    format!("{ISSUERS}/{}.issuer", issuer.name)
}
