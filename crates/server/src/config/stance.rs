//! How an agent checks tokens, in the form that it announces to the other members.

use std::fmt;

use super::Settings;
use super::access::{DefaultPolicy, Recheck};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stance {
    /// Its cluster has ACLs, and its settings say nothing about them.
    Unset,
    Applies(DefaultPolicy, Recheck),
}

impl Stance {
    /// `None` if policies are off.
    pub(super) fn of(settings: &Settings) -> Option<Stance> {
        Some(Stance::Applies(settings.acl_default_policy?, settings.acl_recheck))
    }

    /// A later release may add words at the end.
    pub(crate) fn read(tag: &str) -> Option<Stance> {
        let mut words = tag.split(' ');
        let default = match words.next()? {
            "unset" => return Some(Stance::Unset),
            "allow" => DefaultPolicy::Allow,
            "deny" => DefaultPolicy::Deny,
            _ => return None,
        };
        Some(Stance::Applies(default, Recheck::named(words.next()?)?))
    }
}

impl fmt::Display for Stance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stance::Unset => f.write_str("unset"),
            Stance::Applies(default, recheck) => write!(f, "{default} {}", recheck.as_str()),
        }
    }
}
