//! Decides what a caller may do. An exact rule wins, then the longest prefix, then the default.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use super::KEYSPACE;
use super::rules::{Level, Resource, Rules};
use super::table::{Merged, Table, Tables};
use crate::config::tokens::Access;

#[derive(Debug, PartialEq, Eq)]
pub struct Rights {
    policies: Vec<Arc<Tables>>,
    /// For names without a rule. It does not apply to `Resource::Acl`.
    default: Level,
    file: Option<Access>,
    /// These answers are needed for most requests, so they are worked out once.
    summaries: [Summary; Resource::ALL.len()],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Summary {
    reads_all: bool,
    reads_some: bool,
    fingerprint: [u8; 16],
}

impl Rights {
    /// The rights of a line in the file of tokens.
    pub fn of_access(access: Access) -> Arc<Rights> {
        static LINES: LazyLock<[Arc<Rights>; 4]> = LazyLock::new(|| {
            [
                (Access::Metrics, Level::Deny),
                (Access::Read, Level::Read),
                (Access::Write, Level::Write),
                (Access::Management, Level::Write),
            ]
            .map(|(access, level)| Rights::new(Vec::new(), level, Some(access)))
        });
        Arc::clone(&LINES[access as usize])
    }

    pub fn none() -> Arc<Rights> {
        static NONE: LazyLock<Arc<Rights>> = LazyLock::new(|| Rights::of_rules(&[], false));
        Arc::clone(&NONE)
    }

    /// The rights of a token whose policies have these rules.
    pub fn of_rules(policies: &[Rules], allows_by_default: bool) -> Arc<Rights> {
        let tables = policies.iter().map(|rules| Arc::new(Tables::of(&rules.0)));
        Rights::of_tables(Merged::default().of(tables.collect()), allows_by_default)
    }

    pub fn may_read(&self, resource: Resource, name: impl AsRef<[u8]>) -> bool {
        self.summaries[resource as usize].reads_all
            || self.may(Level::Read, resource, name.as_ref())
    }

    pub fn may_write(&self, resource: Resource, name: impl AsRef<[u8]>) -> bool {
        self.may(Level::Write, resource, name.as_ref())
    }

    /// Whether every name with this prefix may be read.
    pub fn may_read_tree(&self, resource: Resource, prefix: impl AsRef<[u8]>) -> bool {
        let prefix = prefix.as_ref();
        self.summaries[resource as usize].reads_all
            || !prefix.is_empty() && self.may_all(Level::Read, resource, prefix)
    }

    /// Whether any name with this prefix may be read.
    pub fn may_read_below(&self, resource: Resource, prefix: &[u8]) -> bool {
        self.has_level_below(resource, prefix, |level| level.allows(Level::Read))
    }

    /// Whether any name with this prefix may be written.
    pub fn may_write_below(&self, resource: Resource, prefix: &[u8]) -> bool {
        self.has_level_below(resource, prefix, |level| level.allows(Level::Write))
    }

    /// Whether every name with this prefix may be written.
    pub fn may_write_tree(&self, resource: Resource, prefix: impl AsRef<[u8]>) -> bool {
        self.may_all(Level::Write, resource, prefix.as_ref())
    }

    /// Whether the metrics of this agent may be read.
    pub fn may_scrape(&self, agent: &str) -> bool {
        self.file.is_some() || self.may_read(Resource::Agent, agent)
    }

    pub fn may_back_up(&self) -> bool {
        self.file >= Some(Access::Read) || self.manages()
    }

    pub fn may_restore(&self) -> bool {
        self.file >= Some(Access::Write) || self.manages()
    }

    /// Whether no rule and no default allows anything.
    pub fn is_empty(&self) -> bool {
        self.summaries.iter().all(|summary| !summary.reads_some)
    }

    /// Rights with the same fingerprint have the same rules and the same default for this resource.
    pub fn fingerprint(&self, resource: Resource) -> u128 {
        u128::from_le_bytes(self.summaries[resource as usize].fingerprint)
    }

    /// The services that may be written, as a certificate lists them: names, and `PREFIX*`.
    pub fn writable_services(&self) -> Vec<String> {
        let of = Resource::Service;
        let names = self.tables(of).flat_map(|table| table.exact.names());
        let names = names.filter(|name| self.may_write(of, name)).map(|name| (name, ""));
        let trees = self.tables(of).flat_map(|table| table.prefixes.names()).chain([&b""[..]]);
        let trees = trees.filter(|it| self.may_write_tree(of, it)).map(|prefix| (prefix, "*"));
        // In a rule a star is an ordinary character, but in a certificate it is not.
        let plain = names.chain(trees).filter(|(name, _)| !name.contains(&b'*'));
        let texts = plain.map(|(name, star)| format!("{}{star}", String::from_utf8_lossy(name)));
        BTreeSet::from_iter(texts).into_iter().collect()
    }

    pub(super) fn of_tables(policies: Vec<Arc<Tables>>, allows_by_default: bool) -> Arc<Rights> {
        Rights::new(policies, if allows_by_default { Level::Write } else { Level::Deny }, None)
    }

    pub fn manages(&self) -> bool {
        self.may_write(Resource::Acl, "")
    }

    fn new(policies: Vec<Arc<Tables>>, default: Level, file: Option<Access>) -> Arc<Rights> {
        let mut rights = Rights { policies, default, file, summaries: Default::default() };
        rights.summaries = Resource::ALL.map(|resource| rights.summarize(resource));
        Arc::new(rights)
    }

    fn summarize(&self, resource: Resource) -> Summary {
        let (mut hasher, mut fingerprint) = (blake3::Hasher::new(), [0; 16]);
        hasher.update(&[self.default_for(resource) as u8]);
        for digest in BTreeSet::from_iter(self.tables(resource).map(|table| &table.digest)) {
            hasher.update(digest);
        }
        hasher.finalize_xof().fill(&mut fingerprint);
        let reads_some = self.may_read_below(resource, b"");
        Summary { reads_all: self.may_all(Level::Read, resource, b""), reads_some, fingerprint }
    }

    fn may(&self, needed: Level, resource: Resource, name: &[u8]) -> bool {
        if resource == Resource::Keyspace && name.starts_with(self.closed_keyspaces()) {
            return self.manages();
        }
        self.level(resource, name).allows(needed)
    }

    fn may_all(&self, needed: Level, resource: Resource, prefix: &[u8]) -> bool {
        let closed = self.closed_keyspaces();
        let has_closed = closed.starts_with(prefix) || prefix.starts_with(closed);
        (resource != Resource::Keyspace || !has_closed || self.manages())
            && !self.has_level_below(resource, prefix, |level| !level.allows(needed))
    }

    /// The beginning of the keyspaces that need `acl` write. The reserved ones hold services and
    /// hashes of secrets, which no rule for keyspaces is meant to show.
    fn closed_keyspaces(&self) -> &'static [u8] {
        if self.file.is_some() { KEYSPACE.as_bytes() } else { b"." }
    }

    /// Whether such a level applies to some name with this prefix.
    fn has_level_below(
        &self,
        resource: Resource,
        prefix: &[u8],
        fits: impl Fn(Level) -> bool,
    ) -> bool {
        // Only a rule that fits needs the lookup, which shows whether another policy overrules it.
        let has_rule = |table: &Table| {
            let mut trees = table.prefixes.below(prefix).iter();
            let mut names = table.exact.below(prefix).iter();
            trees.any(|(tree, level)| fits(*level) && fits(self.inherited(resource, tree)))
                || names.any(|(name, level)| fits(*level) && fits(self.level(resource, name)))
        };
        fits(self.inherited(resource, prefix)) || self.tables(resource).any(has_rule)
    }

    fn level(&self, resource: Resource, name: &[u8]) -> Level {
        let exact = self.tables(resource).filter_map(|table| table.exact.get(name)).max();
        exact.unwrap_or_else(|| self.inherited(resource, name))
    }

    /// The level of a name without an exact rule.
    fn inherited(&self, resource: Resource, name: &[u8]) -> Level {
        let longest = self.tables(resource).filter_map(|table| table.prefixes.longest(name)).max();
        longest.map_or(self.default_for(resource), |(_, level)| level)
    }

    fn default_for(&self, resource: Resource) -> Level {
        let is_closed = resource == Resource::Acl && self.file != Some(Access::Management);
        if is_closed { Level::Deny } else { self.default }
    }

    fn tables(&self, resource: Resource) -> impl Iterator<Item = &Table> {
        self.policies.iter().filter_map(move |policy| policy.get(resource))
    }
}

impl Level {
    fn allows(self, needed: Level) -> bool {
        self != Level::Deny && self >= needed
    }
}

#[cfg(test)]
mod tests {
    use super::super::rules::Rule;
    use super::*;

    #[test]
    fn many_policies_are_merged_and_allow_what_each_name_by_itself_does() {
        let mut rng = fastrand::Rng::with_seed(1);
        let names = ["", "a", "aa", "ab", "aba", "b", "ba", "bb"];
        let key = Resource::Key;

        for _ in 0..500 {
            let mut rule = || Rule {
                resource: key,
                name: rng.choice(names).unwrap().to_owned(),
                is_prefix: rng.bool(),
                level: rng.choice([Level::Read, Level::Write, Level::Write, Level::Deny]).unwrap(),
            };
            let policies = Vec::from_iter((0..14).map(|_| Rules(vec![rule()])));
            let tables = policies.iter().map(|rules| Arc::new(Tables::of(&rules.0)));
            let separate = Rights::of_tables(tables.collect(), false);
            let merged = Rights::of_rules(&policies, false);
            assert_eq!(merged.policies.len(), 9);

            for prefix in names {
                let below = names.iter().filter(|name| name.starts_with(prefix));
                let below = below.flat_map(|name| [name.to_string(), format!("{name}x")]);
                let levels = Vec::from_iter(below.map(|name| separate.level(key, name.as_bytes())));
                let all_are = |wanted| levels.iter().all(|level| *level == wanted);

                for rights in [&separate, &merged] {
                    assert_eq!(rights.level(key, prefix.as_bytes()), levels[0]);
                    assert_eq!(rights.may_read_tree(key, prefix), !levels.contains(&Level::Deny));
                    assert_eq!(rights.may_write_tree(key, prefix), all_are(Level::Write));
                    assert_eq!(
                        rights.may_read_below(key, prefix.as_bytes()),
                        !all_are(Level::Deny)
                    );
                }
            }
        }
    }
}
