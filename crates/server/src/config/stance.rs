//! How an agent checks tokens, in the form that it announces to the other members.

use std::fmt;

use super::Settings;
use super::access::{DefaultPolicy, Recheck};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stance {
    Off,
    Applies(DefaultPolicy, Recheck),
    /// It applies what others announce, so nobody may follow it in turn.
    Follows(DefaultPolicy),
}

impl Stance {
    /// `None` if the settings leave it to the administrators.
    pub(super) fn of(settings: &Settings) -> Option<Stance> {
        let applies = |default| Stance::Applies(default, settings.acl_recheck);
        settings.is_acl_chosen.then(|| settings.acl_default_policy.map_or(Stance::Off, applies))
    }

    /// A later release may add words at the end.
    pub(crate) fn read(tag: &str) -> Option<Stance> {
        let mut words = tag.split(' ');
        let default = match words.next()? {
            "off" => return Some(Stance::Off),
            "allow" => DefaultPolicy::Allow,
            "deny" => DefaultPolicy::Deny,
            _ => return None,
        };
        let recheck = Recheck::named(words.next()?)?;
        Some(match words.next() {
            Some("follows") => Stance::Follows(default),
            _ => Stance::Applies(default, recheck),
        })
    }
}

impl fmt::Display for Stance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stance::Off => f.write_str("off"),
            Stance::Follows(default) => write!(f, "{default} off follows"),
            Stance::Applies(default, recheck) => write!(f, "{default} {}", recheck.as_str()),
        }
    }
}
