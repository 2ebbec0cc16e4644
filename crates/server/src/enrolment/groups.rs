//! The file `issuer_groups`, which `tidings setup` writes, and what hosts get from it.

use std::fmt;

use serde::{Deserialize, Serialize};
use tidings::signatures::enrolment::check_keyring;

use crate::config::tokens::Tokens;
use crate::os;

/// The tag in which an issuing agent announces its [`Edition`].
pub const TAG: &str = ".groups";

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Groups {
    pub succession: String,
    /// `HOST:PORT` of each issuing agent.
    pub issuers: Vec<String>,
    pub groups: Vec<Group>,
    /// Whether a revoked host has one of their enrolment tokens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_exposed_tokens: bool,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Group {
    pub name: String,
    /// The text of the file with the key of its issuer.
    pub key: String,
    /// The [`token_hash`] of each of its enrolment tokens.
    pub tokens: Vec<String>,
    /// `None` if its hosts have them in their image.
    pub secrets: Option<Secrets>,
}

/// All that a host can get. So not even a hacked issuer gives it a token that manages it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Secrets {
    pub keyring: String,
    pub dns_token: String,
    pub metrics_tokens: Vec<String>,
    /// For watches of strong keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_token: Option<String>,
}

/// Orders the files of the issuers. A hacked one could hold hosts with the highest `serial`, so the
/// part that authorities sign comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Edition {
    pub(super) succession: u64,
    pub(super) serial: u64,
}

/// What an issuing agent tells anybody. It also reads as a [`Handout`] without secrets.
#[derive(Serialize, Deserialize)]
pub struct Notice {
    pub(super) edition: Edition,
    pub(super) issuers: Vec<String>,
    pub(super) succession: String,
    /// Those of the keys with which it signs for groups.
    pub(super) ids: Vec<String>,
}

/// What a host takes only from an agent whose TLS certificate it has verified.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Handout {
    pub(super) edition: Edition,
    pub(super) issuers: Vec<String>,
    pub(super) secrets: Option<Secrets>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct GroupsFile {
    version: u32,
    pub(super) serial: u64,
    #[serde(flatten)]
    pub(super) content: Groups,
}

pub fn token_hash(secret: impl AsRef<[u8]>) -> String {
    blake3::hash(secret.as_ref()).to_hex().to_string()
}

impl Groups {
    /// The text of the file. It has a higher serial than `earlier` if it says anything else.
    pub fn text(&self, earlier: Option<&str>) -> String {
        let serial = match earlier.map(GroupsFile::parse) {
            Some(Ok(file)) if file.content == *self => file.serial,
            Some(Ok(file)) => file.serial.saturating_add(1).max(os::unix_ms()),
            // The clock keeps the order where the earlier file is lost.
            _ => os::unix_ms(),
        };

        let file = GroupsFile { version: VERSION, serial, content: self.clone() };
        serde_json::to_string_pretty(&file).expect("texts are JSON") + "\n"
    }
}

impl Group {
    pub(super) fn has_token(&self, secret: &[u8]) -> bool {
        self.tokens.contains(&token_hash(secret))
    }
}

impl GroupsFile {
    /// The error says what was expected. That of the parser could quote a secret.
    pub(super) fn parse(text: &str) -> Result<GroupsFile, String> {
        let file: GroupsFile = serde_json::from_str(text).map_err(|error| {
            format!("the file that `tidings setup` writes, but line {} differs", error.line())
        })?;
        match file.version {
            VERSION => Ok(file),
            other => Err(format!("version {VERSION}, not {other}: upgrade this agent")),
        }
    }
}

impl Secrets {
    /// Fails with what was expected, unless an agent can start with them.
    pub(super) fn check(&self) -> Result<(), String> {
        check_keyring(&self.keyring).map_err(|fault| format!("a usable keyring ({fault})"))?;

        // The end of a line would let a token bring along another one, of any kind.
        let mut tokens =
            self.metrics_tokens.iter().chain([&self.dns_token]).chain(&self.agent_token);
        if tokens.any(|token| token.contains(char::is_whitespace)) {
            return Err("tokens without spaces".to_owned());
        }
        Tokens::parse(&self.tokens_after("")).map(drop)
    }

    /// Adds its tokens to the text of a file, except those that an agent would refuse as repeated.
    pub(super) fn tokens_after(&self, own: &str) -> String {
        let present = Tokens::parse(own).ok();
        let mut text = String::from_iter(own.lines().flat_map(|line| [line, "\n"]));

        for token in &self.metrics_tokens {
            let presented = [token.clone().into_bytes()];
            if present.as_ref().is_none_or(|present| present.grant(&presented).is_none()) {
                text += &format!("metrics {token}\n");
            }
        }
        if let Some(token) = &self.agent_token
            && present.as_ref().is_none_or(|present| present.agent_secret.is_none())
        {
            text += &format!("agent {token}\n");
        }
        if present.is_none_or(|present| present.dns.is_none()) {
            text += &format!("dns {}\n", self.dns_token);
        }
        text
    }
}

impl Edition {
    pub(super) fn of_tag(tag: &str) -> Option<Edition> {
        let (succession, serial) = tag.split_once('.')?;
        Some(Edition { succession: succession.parse().ok()?, serial: serial.parse().ok()? })
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.succession, self.serial)
    }
}

const VERSION: u32 = 1;
