//! Finds out whether the hosts have taken the last step of a rotation, so that the next shuts nobody out.

mod members;

use std::collections::BTreeSet;
use std::time::Duration;

use tidings_server::api::status::Status;
use tidings_server::config::fingerprints;
use tidings_server::failure::Failure;
use tokio::task::LocalSet;

pub(super) use self::members::strangers;
use super::asking::{STATUS, client, get};
use super::files::Files;
use super::folder::{Folder, OPERATOR_TOKEN, TOKENS, USERS, next};
use super::inventory::{Group, Host, Inventory};
use super::obstacle::{Obstacle, Remedy};
use super::report::Report;
use super::sharing;
use super::state::{Rotation, Secret, Step};
use super::tokens::words;
use super::users::hash_of;
use crate::progress::Progress;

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
        let tasks = LocalSet::new();
        let mut found = Vec::new();
        let mut progress = Progress::new();

        for some in hosts.chunks(ASKED_AT_ONCE) {
            let mut answers = Vec::new();
            for host in some {
                let agent = client(self.folder, host, OPERATOR_TOKEN)?;
                answers.push(tasks.spawn_local(async move { get(&agent, STATUS).await }));
            }

            for (host, answer) in some.iter().zip(answers) {
                progress.show(format_args!("asking {}", host.name));
                let status = tasks.run_until(answer).await.expect("a request does not panic");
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
        }
        Ok(found)
    }

    fn fault_of(self, host: &Host, status: Result<Status, Failure>) -> Option<String> {
        let loaded = match status {
            Ok(Status { files, .. }) if !files.is_empty() => files,
            Ok(_) => return Some("cannot be checked (it runs a release before 0.5)".to_owned()),
            Err(failure) => return Some(format!("cannot be checked ({failure})")),
        };
        let written = |name: &str| fingerprints::of(&self.folder.of_host(host).join(name));

        let differing = FILES.iter().filter(|(secret, name, setting)| {
            let both = written(name).zip(loaded.get(*setting));
            self.rotation.has(*secret) && both.is_some_and(|(written, loaded)| written != *loaded)
        });
        let mut names = BTreeSet::from_iter(differing.map(|(_, name, _)| *name));
        if written("groups.json").is_some_and(|own| loaded.get("issuer_groups") != Some(&own)) {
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

/// Each silent host takes seconds.
const ASKED_AT_ONCE: usize = 32;
/// Gossip and enrolled hosts get this long to follow the last reload.
const PATIENCE: Duration = Duration::from_secs(15);

/// The file in which a host has each secret, and the setting that names it.
const FILES: [(Secret, &str, &str); 10] = [
    (Secret::Keyring, "keyring", "keyring"),
    (Secret::RecoveryToken, "tokens", "http_tokens"),
    (Secret::MetricsToken, "tokens", "http_tokens"),
    (Secret::DnsToken, "tokens", "http_tokens"),
    (Secret::RedisPassword, "redis-users", "redis_users"),
    (Secret::Authority, "authorities.txt", "authorities"),
    (Secret::Authority, "node.cert", "certificate"),
    (Secret::TlsAuthority, "tls-ca.pem", "tls_ca_file"),
    (Secret::TlsAuthority, "tls.pem", "tls_cert_file"),
    (Secret::Issuer, "authorities.txt", "authorities"),
];
