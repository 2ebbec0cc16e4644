//! The users of the port, from a file in the format of Valkey's `aclfile`.

mod names;
mod rules;
pub mod trials;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use tidings::relay::Kind;
use tidings_store::glob;
use tidings_store::key::Database;

use super::permission::{BOTH, KeyRights, Permission, Permissions};

/// The user of a client that names none.
pub(super) const DEFAULT: &str = "default";
/// A longer name is refused.
pub(super) const NAME_BYTES_MAX: usize = 256;

#[derive(Clone, PartialEq)]
pub(super) struct Users(BTreeMap<Vec<u8>, Arc<User>>);

/// The default may do nothing.
#[derive(Clone, Default, PartialEq)]
pub(super) struct User {
    pub(super) name: String,
    is_on: bool,
    pub(super) takes_any_password: bool,
    passwords: Vec<Password>,
    commands: Permissions,
    patterns: Vec<(String, KeyRights)>,
    channels: BTreeSet<String>,
    /// `None` allows all.
    databases: Option<BTreeSet<usize>>,
}

/// The SHA-256 of a password. It compares in constant time.
#[derive(Clone, Copy)]
pub(super) struct Password([u8; 32]);

impl Users {
    /// An error says what was expected and where. It quotes nothing, as that may be a password.
    pub(super) fn parse(text: &str) -> Result<Users, String> {
        let mut users = BTreeMap::new();
        for (line, text) in (1..).zip(text.lines()) {
            let mut words = text.split_ascii_whitespace();
            let name = match (words.next(), words.next()) {
                (None, _) => continue,
                (Some(comment), _) if comment.starts_with('#') => continue,
                (Some(first), Some(name)) if first.eq_ignore_ascii_case("user") => name,
                _ => return Err(format!("\"user NAME RULES\" in line {line}")),
            };
            if name.len() > NAME_BYTES_MAX {
                return Err(format!("a name of at most {NAME_BYTES_MAX} bytes in line {line}"));
            }
            let mut user = User::default();
            for (word, rule) in (3..).zip(words) {
                user.apply(rule).map_err(|it| format!("{it} in line {line}, word {word}"))?;
            }
            name.clone_into(&mut user.name);
            if users.insert(name.into(), Arc::new(user)).is_some() {
                return Err(format!("a unique name in line {line}"));
            }
        }
        if users.is_empty() {
            return Err("at least one line \"user NAME RULES\"".to_owned());
        }
        Ok(Users(users))
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn log_in(&self, name: &[u8], password: Option<Password>) -> Option<Arc<User>> {
        let user = self.0.get(name)?;
        let is_right = password.is_some_and(|it| user.passwords.contains(&it));
        (user.is_on && (is_right || user.takes_any_password)).then(|| Arc::clone(user))
    }

    /// Takes the channels from users without a password.
    pub(super) fn close_open_channels(&mut self) {
        for user in self.0.values_mut().filter(|it| it.takes_any_password) {
            Arc::make_mut(user).channels.clear();
        }
    }

    /// The name of a user through whom anybody can reach keys.
    pub(super) fn unprotected(&self) -> Option<&str> {
        let mut open = self.0.values().filter(|it| it.is_on && it.takes_any_password);
        open.find(|it| !it.patterns.is_empty()).map(|it| it.name.as_str())
    }
}

impl User {
    pub(super) fn with_all_keys(name: String, commands: Permissions) -> User {
        let (patterns, channels) = (vec![("*".to_owned(), BOTH)], ["*".to_owned()].into());
        User { name, commands, patterns, channels, ..User::default() }
    }

    /// What remains of a user without a password where the port needs one. `None` if it has keys.
    pub(super) fn without_data(&self) -> Option<User> {
        self.patterns.is_empty().then(|| User { channels: BTreeSet::new(), ..self.clone() })
    }

    pub(super) fn may_run(&self, command: Permission) -> bool {
        command.is_in(self.commands)
    }

    pub(super) fn may_run_any(&self, commands: Permissions) -> bool {
        self.commands & commands != Permissions::NONE
    }

    pub(super) fn has_database(&self, database: Database) -> bool {
        self.databases.as_ref().is_none_or(|allowed| allowed.contains(&database.index()))
    }

    /// As in Valkey, a pattern has to stand in the rules letter for letter.
    pub(super) fn has_channel(&self, kind: Kind, name: &[u8]) -> bool {
        self.channels.iter().any(|rule| match kind {
            Kind::Pattern => rule == "*" || rule.as_bytes() == name,
            Kind::Channel | Kind::Shard => glob::matches(rule.as_bytes(), name),
        })
    }

    pub(super) fn has_all_keys(&self) -> bool {
        self.patterns.iter().any(|(pattern, rights)| pattern == "*" && *rights == BOTH)
    }

    /// As in Valkey, a single pattern has to give all that is needed.
    pub(super) fn may_use(&self, key: &[u8], needed: KeyRights) -> bool {
        let mut enough = self.patterns.iter().filter(|(_, rights)| rights.cover(needed));
        enough.any(|(pattern, _)| glob::matches(pattern.as_bytes(), key))
    }
}

impl Password {
    pub(super) fn of(text: &[u8]) -> Password {
        Password(digest(&SHA256, text).as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

impl PartialEq for Password {
    fn eq(&self, other: &Password) -> bool {
        verify_slices_are_equal(&self.0, &other.0).is_ok()
    }
}
