//! Finds out whether the hosts have taken the last step of a rotation, so that the next shuts nobody out.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use tidings_server::api::members::Member;
use tidings_server::api::security::KeyStatus;
use tidings_server::api::signatures::Signatures;
use tidings_server::api::status::Status;
use tidings_server::config::fingerprints;
use tidings_server::failure::Failure;

use super::asking::{STATUS, client, get};
use super::files::Files;
use super::folder::{Folder, OPERATOR_TOKEN};
use super::inventory::{Host, Inventory, Rotation, Secret};
use crate::client::Client;
use crate::progress::Progress;

/// The file in which a host has each secret, and the setting that names it.
const FILES: [(Secret, &str, &str); 9] = [
    (Secret::Keyring, "keyring", "keyring"),
    (Secret::RecoveryToken, "tokens", "http_tokens"),
    (Secret::MetricsToken, "tokens", "http_tokens"),
    (Secret::DnsToken, "tokens", "http_tokens"),
    (Secret::RedisPassword, "redis-users", "redis_users"),
    (Secret::Authority, "authorities.txt", "authorities"),
    (Secret::Authority, "node.cert", "certificate"),
    (Secret::TlsAuthority, "tls-ca.pem", "tls_ca_file"),
    (Secret::TlsAuthority, "tls.pem", "tls_cert_file"),
];

/// Further hosts are not asked, because each silent one takes seconds.
const OBSTACLES_MAX: usize = 5;

pub(super) fn concerns_hosts(rotation: &Rotation) -> bool {
    FILES.iter().any(|(secret, ..)| rotation.has(*secret))
}

/// A sentence for each host that does not use the files of its folder.
pub(super) async fn outdated_hosts(
    folder: &Folder,
    inventory: &Inventory,
    rotation: &Rotation,
) -> Vec<String> {
    let mut found = Vec::new();
    let mut progress = Progress::new();

    for host in inventory.members().filter(|_| concerns_hosts(rotation)) {
        progress.show(format_args!("asking {}", host.name));
        match other_files(folder, host, rotation).await {
            Ok(names) if names.is_empty() => {}
            Ok(names) => found.push(format!(
                "{} has not loaded this folder's {}",
                host.name,
                names.join(" and ")
            )),
            Err(failure) => found.push(format!("{} cannot be checked ({failure})", host.name)),
        }
        if found.len() == OBSTACLES_MAX {
            break;
        }
    }
    found
}

/// A sentence for each member or document that still needs the old key or authority. Enrolled hosts and
/// programs are no part of the folder.
pub(super) async fn dependents(
    agent: &Client,
    folder: &Folder,
    rotation: &Rotation,
) -> Result<Vec<String>, Failure> {
    let mut found = BTreeSet::new();
    if rotation.has(Secret::Keyring) {
        let keys: Vec<KeyStatus> = get(agent, "/v1/tidings/keys").await?;
        let newest = keys.into_iter().find(|key| key.in_keyring);
        let lacking = newest.into_iter().flat_map(|key| key.missing);
        found.extend(lacking.map(|name| format!("{name} lacks the new key")));
    }

    if rotation.has(Secret::Authority) {
        let Signatures { members, documents, issuers, .. } =
            get(agent, "/v1/tidings/signatures").await?;
        let new = folder.open_keys()?.id();
        let is_new = |id: &String| {
            *id == new || issuers.iter().any(|by| by.id == *id && by.authority == new)
        };

        let members = members.into_iter().flatten().map(|signer| signer.certificate);
        let members = members.filter(|certificate| !is_new(&certificate.authority));
        found.extend(
            members.map(|old| format!("{} has a certificate of the old authority", old.name)),
        );

        let documents =
            documents.into_iter().flatten().filter(|document| !is_new(&document.authority));
        found.extend(documents.map(|old| format!("{} has not signed its data again", old.author)));
    }
    Ok(found.into_iter().take(OBSTACLES_MAX).collect())
}

/// A sentence for each line that an operator has given a secret, or its hash. The last step would miss it.
pub(super) fn copies_of(
    folder: &Folder,
    inventory: &Inventory,
    secret_file: &str,
) -> Result<Vec<String>, Failure> {
    let secret = folder.secret(secret_file)?;
    let hash = String::from_iter(
        digest(&SHA256, secret.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")),
    );
    let start = |line: &str| Vec::from_iter(line.split_whitespace().take(2)).join(" ");

    let mut found = Vec::new();
    for (host, name) in
        inventory.members().flat_map(|host| [(host, "tokens"), (host, "redis-users")])
    {
        let files = Files::open(&folder.of_host(host))?;
        let written = files.written(name)?.unwrap_or_default();
        let is_derived = |line: &str| {
            written.lines().any(|own| own.contains(&secret) && start(own) == start(line))
        };

        let present = files.present(name)?.unwrap_or_default();
        for (line, number) in present.lines().zip(1..).filter(|(line, _)| !line.starts_with('#')) {
            if line.contains(&hash) || line.contains(&secret) && !is_derived(line) {
                found.push(format!(
                    "line {number} of {:?} has the old {secret_file}",
                    files.path(name)
                ));
            }
        }
    }
    Ok(found)
}

/// The live members that the folder has no files for.
pub(super) async fn strangers(
    agent: &Client,
    inventory: &Inventory,
) -> Result<Vec<String>, Failure> {
    let alive: Vec<Member> = get(agent, "/v1/tidings/members?status=alive").await?;
    let known = BTreeSet::from_iter(inventory.hosts.iter().map(|host| &host.name));
    Ok(alive.into_iter().map(|member| member.name).filter(|name| !known.contains(name)).collect())
}

async fn other_files(
    folder: &Folder,
    host: &Host,
    rotation: &Rotation,
) -> Result<Vec<&'static str>, Failure> {
    let Status { files, .. } = get(&client(folder, host, OPERATOR_TOKEN)?, STATUS).await?;
    if files.is_empty() {
        return Err(Failure::Failed("it runs a release before 0.5".to_owned()));
    }

    let differing = FILES.iter().filter(|(secret, name, setting)| {
        let both = fingerprints::of(&folder.of_host(host).join(name)).zip(files.get(*setting));
        rotation.has(*secret) && both.is_some_and(|(written, loaded)| written != *loaded)
    });
    let mut names = Vec::from_iter(differing.map(|(_, name, _)| *name));
    names.dedup();
    Ok(names)
}
