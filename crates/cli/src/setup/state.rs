//! The file `state.toml`: what has happened to a cluster. It is apart from `setup.toml`, so that an
//! operator can replace that file from version control.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct State {
    pub(super) version: i64,
    /// From then on, `finish` founds nothing.
    pub(super) founded: bool,
    /// The name with which the files were written.
    pub(super) cluster: Option<String>,
    /// The hosts that have got a certificate, and were not removed since.
    pub(super) hosts: BTreeSet<String>,
    pub(super) revoked: BTreeSet<String>,
    /// Hosts and groups. Without it, a repeated removal would look like a misspelt name.
    pub(super) removed: BTreeSet<String>,
    /// The groups whose token `finish` has created.
    pub(super) admitted: BTreeSet<String>,
    /// Whether the folder provides the tokens that rechecks call for. One that has had rechecks
    /// before 0.9 does not, because its operator has made those.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_recheck_tokens: bool,
    /// The files of such tokens that `finish` has created, each with the rules that it has set.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) granted: BTreeMap<String, String>,
    /// Whether a backup may have earlier tokens than this folder.
    pub(super) has_rotated: bool,
    /// The revoked hosts of groups and certificates of voters, as of the last command.
    pub(super) revoked_holders: Option<usize>,
    /// `None` until such a revocation or a rotation of these tokens.
    pub(super) enrol_tokens: Option<EnrolTokens>,
    /// Each value that `applied_with` in `setup.toml` has had in this folder.
    pub(super) applied_with: BTreeSet<String>,
    /// The ids of the rotations that have ended, with what each has replaced.
    pub(super) ended: BTreeMap<String, BTreeSet<Secret>>,
    pub(super) last_rotation: Option<Rotation>,
    pub(super) rotation: Option<Rotation>,
    /// Those that are not revoked. The last one of each group is in use.
    pub(super) issuers: Vec<Issuer>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Issuer {
    pub(super) name: String,
    pub(super) group: String,
    pub(super) names: String,
    pub(super) services: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum EnrolTokens {
    /// A revoked host has one.
    Exposed,
    /// They were made after the last revocation.
    Replaced,
}

/// A change of secrets that is under way.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rotation {
    pub(super) id: Option<String>,
    pub(super) what: Vec<Secret>,
    pub(super) step: Step,
    /// Whether the folder has all files of this step. An interrupted step is repeated.
    pub(super) is_written: bool,
    /// The hosts that were removed since it began.
    #[serde(default)]
    pub(super) removed: Vec<String>,
    /// Whether a holder of an enrolment token was revoked since it began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) saw_revocation: bool,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Step {
    /// The hosts accept the old and the new.
    Add,
    /// They get certificates of the new authorities.
    Reissue,
    /// They accept only the new.
    Drop,
}

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Secret {
    Keyring,
    OperatorToken,
    RecoveryToken,
    MetricsToken,
    DnsToken,
    WatchToken,
    WanToken,
    RedisPassword,
    Authority,
    TlsAuthority,
    Issuer,
    EnrolToken,
    All,
}

impl State {
    pub(super) fn issuer_of(&self, group: &str) -> Option<&Issuer> {
        self.issuers.iter().rfind(|issuer| issuer.group == group)
    }

    /// Those that have a successor.
    pub(super) fn former_issuers(&self) -> impl Iterator<Item = &Issuer> {
        self.issuers.iter().filter(|issuer| self.issuer_of(&issuer.group) != Some(issuer))
    }
}

impl Rotation {
    pub(super) fn has(&self, secret: Secret) -> bool {
        let is_implied = match secret {
            // No host can follow it by itself.
            Secret::EnrolToken => false,
            // An issuer ends with its authority.
            Secret::Issuer => self.has(Secret::Authority),
            _ => self.what.contains(&Secret::All),
        };
        is_implied || self.what.contains(&secret)
    }

    /// How many steps have all their files.
    pub(super) fn taken(&self) -> usize {
        self.place() + usize::from(self.is_written)
    }

    /// Whether these are its secrets, in any order.
    pub(super) fn replaces_just(&self, what: &[Secret]) -> bool {
        BTreeSet::from_iter(what) == BTreeSet::from_iter(&self.what)
    }

    /// That of its step among all, from 0.
    pub(super) fn place(&self) -> usize {
        self.steps().iter().position(|step| *step == self.step).unwrap_or(0)
    }

    pub(super) fn steps(&self) -> &'static [Step] {
        match self.has(Secret::Authority) || self.has(Secret::TlsAuthority) {
            true => &[Step::Add, Step::Reissue, Step::Drop],
            false => &[Step::Add, Step::Drop],
        }
    }
}
