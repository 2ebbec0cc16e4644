//! Finds out whether the hosts have taken the last step of a rotation, so that the next shuts nobody out.

mod deployed;
mod members;

use std::collections::BTreeSet;
use std::time::Duration;

use tidings_server::api::status::Status;
use tidings_server::config::fingerprints::{self, Fingerprints};
use tidings_server::failure::Failure;

pub(super) use self::deployed::{Findings, check_applied};
pub(super) use self::members::strangers;
use super::asking::statuses;
use super::files::Files;
use super::folder::{Folder, NODE_CERT, OPERATOR_TOKEN, RECOVERY_TOKEN, TOKENS, USERS, next};
use super::inventory::{Group, Host, Inventory};
use super::obstacle::{Obstacle, Remedy};
use super::report::Report;
use super::sharing;
use super::state::{Rotation, Secret, Step};
use super::tokens::words;
use super::users::hash_of;

#[derive(Clone, Copy)]
pub(super) struct Check<'a> {
    pub(super) folder: &'a Folder,
    pub(super) inventory: &'a Inventory,
    pub(super) rotation: &'a Rotation,
    /// `None` ends the rotation.
    pub(super) next: Option<Step>,
    pub(super) skip: &'a [String],
}

impl Check<'_> {
    /// Finds all obstacles, so that none hides behind another.
    pub(super) async fn run(self) -> Result<Report, Failure> {
        let mut found = BTreeSet::from_iter(self.outdated_hosts().await?);
        for (secret, file) in words(self.inventory) {
            if self.drops(secret) && self.folder.has(&next(&file)) {
                found.extend(self.copies_of(&file)?);
            }
        }

        let is_refused = found.iter().any(|obstacle| !self.skips(obstacle));
        match self.ask_cluster(if is_refused { Duration::ZERO } else { PATIENCE }).await {
            Ok(more) => found.extend(more),
            Err(failure) => {
                let reason = format!("the other members cannot be checked ({failure})");
                found.insert(Obstacle { remedy: Remedy::AskAgain, host: None, reason });
            }
        }

        let (skipped, obstacles) = found.into_iter().partition(|obstacle| self.skips(obstacle));
        Ok(Report { obstacles, skipped, ..Report::default() })
    }

    fn skips(self, obstacle: &Obstacle) -> bool {
        obstacle.host.as_ref().is_some_and(|host| {
            self.skip.contains(host)
                || self.group_of(host).is_some_and(|group| self.skip.contains(&group.name))
        })
    }

    fn group_of(&self, host: &str) -> Option<&Group> {
        self.inventory.groups.iter().find(|group| group.covers(host))
    }

    fn drops(self, secret: Secret) -> bool {
        self.next == Some(Step::Drop) && self.rotation.has(secret)
    }

    fn concerns_hosts(self) -> bool {
        !self.rotation.replaces_just(&[Secret::OperatorToken])
    }

    /// The hosts that do not use the files of their folders.
    async fn outdated_hosts(self) -> Result<Vec<Obstacle>, Failure> {
        let hosts = Vec::from_iter(self.inventory.members().filter(|_| self.concerns_hosts()));
        let history = sharing::history(self.folder, self.inventory)?;
        let mut found = Vec::new();

        for (host, status) in statuses(self.folder, &hosts, OPERATOR_TOKEN).await? {
            if status.as_ref().is_ok_and(|status| sharing::is_ahead(status, &history)) {
                let what = "has a rotation or a revocation that this folder lacks";
                found.push(Obstacle::at(&host.name, what, Remedy::TakePresentCopy));
                continue;
            }
            found.extend(
                self.fault_of(host, status)
                    .map(|what| Obstacle::at(&host.name, &what, Remedy::Deploy)),
            );
        }
        Ok(found)
    }

    fn fault_of(self, host: &Host, status: Result<Status, Failure>) -> Option<String> {
        let loaded = match status {
            Ok(Status { files, .. }) if !files.is_empty() => files,
            Ok(_) => return Some("cannot be checked (it does not show its files)".to_owned()),
            Err(failure) => return Some(format!("cannot be checked ({failure})")),
        };

        let mut names =
            unloaded_files(self.folder, host, &loaded, |secret| self.rotation.has(secret));
        let groups = fingerprints::of(&self.folder.of_host(host).join("groups.json"));
        if groups.is_some_and(|own| loaded.get("issuer_groups") != Some(&own)) {
            names.insert("groups.json");
        }

        let names = Vec::from_iter(names).join(" and ");
        (!names.is_empty()).then(|| format!("has not loaded this folder's {names}"))
    }

    /// Each line that an operator has given a secret, or its hash. The last step would miss it.
    fn copies_of(self, secret_file: &str) -> Result<Vec<Obstacle>, Failure> {
        let secret = self.folder.secret(secret_file)?;
        let hash = hash_of(&secret);
        let start = |line: &str| Vec::from_iter(line.split_whitespace().take(2)).join(" ");

        let mut found = Vec::new();
        for (host, name) in
            self.inventory.members().flat_map(|host| [(host, TOKENS), (host, USERS)])
        {
            let files = Files::open(self.folder, &self.folder.of_host(host));
            let written = files.written(name)?.unwrap_or_default();
            let is_derived = |line: &str| {
                written.lines().any(|own| own.contains(&secret) && start(own) == start(line))
            };

            let present = files.present(name)?.unwrap_or_default();
            for (line, number) in
                present.lines().zip(1..).filter(|(line, _)| !line.starts_with('#'))
            {
                if line.contains(&hash) || line.contains(&secret) && !is_derived(line) {
                    // It names no host to skip, because no later check would find it.
                    let reason = format!(
                        "line {number} of {:?} has the old {secret_file}",
                        files.path(name)
                    );
                    found.push(Obstacle { remedy: Remedy::Edit, host: None, reason });
                }
            }
        }
        Ok(found)
    }
}

/// Refuses to drop the old authority while only it has signed the ACLs, which would end with it.
///
/// No host can check this, because each may count on its peers to have the ACLs.
pub(super) async fn check_reissued(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    let voters = Vec::from_iter(inventory.voters());
    let mut behind = Vec::new();

    for (host, answer) in statuses(folder, &voters, RECOVERY_TOKEN).await? {
        let Ok(status) = answer else { continue };
        let unloaded =
            unloaded_files(folder, host, &status.files, |secret| secret == Secret::Authority);
        if !unloaded.contains(NODE_CERT) {
            return Ok(());
        }
        behind.push(host.name.as_str());
    }

    // `--force` is also for a cluster that cannot be reached.
    if behind.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "nothing was changed: no voter that answers has its new certificate, so this step would \
         invalidate all ACLs: run `deploy {}` first",
        behind.join(" ")
    )))
}

/// Of the files with the chosen secrets, those that a host has loaded with another content.
fn unloaded_files(
    folder: &Folder,
    host: &Host,
    loaded: &Fingerprints,
    is_chosen: impl Fn(Secret) -> bool,
) -> BTreeSet<&'static str> {
    let differing = FILES.iter().filter(|(secret, name, setting)| {
        let both = fingerprints::of(&folder.of_host(host).join(name)).zip(loaded.get(*setting));
        is_chosen(*secret) && both.is_some_and(|(written, loaded)| written != *loaded)
    });
    differing.map(|(_, name, _)| *name).collect()
}

/// Gossip and enrolled hosts get this long to follow the last reload.
const PATIENCE: Duration = Duration::from_secs(15);

/// The file in which a host has each secret, and the setting that names it.
const FILES: [(Secret, &str, &str); 12] = [
    (Secret::Keyring, "keyring", "keyring"),
    (Secret::RecoveryToken, "tokens", "http_tokens"),
    (Secret::MetricsToken, "tokens", "http_tokens"),
    (Secret::DnsToken, "tokens", "http_tokens"),
    (Secret::WatchToken, "tokens", "http_tokens"),
    (Secret::WanToken, "tokens", "http_tokens"),
    (Secret::RedisPassword, "redis-users", "redis_users"),
    (Secret::Authority, "authorities.txt", "authorities"),
    (Secret::Authority, "node.cert", "certificate"),
    (Secret::TlsAuthority, "tls-ca.pem", "tls_ca_file"),
    (Secret::TlsAuthority, "tls.pem", "tls_cert_file"),
    (Secret::Issuer, "authorities.txt", "authorities"),
];
