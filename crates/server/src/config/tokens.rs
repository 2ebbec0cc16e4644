//! The file of tokens, which guards the ports for HTTP and for Redis.

pub mod wrong;

use std::collections::HashMap;
use std::fmt;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use super::access::DefaultPolicy;
use super::{Loaded, Settings, existing_path};
use crate::failure::Failure;

const TOKEN_BYTES_MIN: usize = 12;
const LINE: &str = "\"read TOKEN\" or \"write TOKEN\"";

/// What a token allows. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// Only `/metrics`.
    Metrics,
    Read,
    Write,
    /// Also policies, roles and tokens.
    Management,
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Access::Metrics => "metrics",
            Access::Read => "read",
            Access::Write => "write",
            Access::Management => "management",
        })
    }
}

/// The hash of a token: it compares in constant time, and the token itself is not kept.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Token(pub(crate) blake3::Hash);

impl Token {
    pub fn of(text: &[u8]) -> Token {
        Token(blake3::hash(text))
    }
}

#[derive(Clone, PartialEq)]
pub struct Tokens {
    access: HashMap<Token, Access>,
    /// The secret whose rights a request without a token has. The line itself gives none.
    pub(crate) default: Option<Token>,
    /// The same for DNS queries.
    pub(crate) dns: Option<Token>,
    /// Voters and owners get these with `acl_recheck`. Every member knows the hashes.
    pub(crate) default_secret: Option<Arc<[u8]>>,
    pub(crate) agent_secret: Option<Arc<[u8]>>,
    /// For the requests of other sites.
    pub(crate) wan_secret: Option<Arc<[u8]>>,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tokens", self.access.len())
    }
}

impl Tokens {
    /// Reads the file that `loaded` names. Without one, the HTTP ports of `running` must be on
    /// loopback, unless policies deny by default.
    pub fn load(loaded: &Loaded, running: &Settings) -> Result<Option<Tokens>, Failure> {
        if let Some(path) = &loaded.settings.http_tokens {
            let refused = |it: String| loaded.refuse("http_tokens", &existing_path(path), &it);
            let tokens = read_private(path, "tokens")
                .and_then(|text| Tokens::parse(&text))
                .map_err(refused)?;
            let is_off = running.is_acl_chosen && running.acl_default_policy.is_none();
            if is_off && tokens.default.or(tokens.dns).is_some() {
                let expected = "an acl_default_policy other than off, for the lines \"default\" and \
                    \"dns\"";
                return Err(refused(expected.to_owned()));
            }
            if !tokens.guards(running) {
                Tokens::check_unguarded(loaded, running)?;
            }
            return Ok(Some(tokens));
        }
        Tokens::check_unguarded(loaded, running).map(|()| None)
    }

    /// Whether this file makes clients present a token. A file that only prepares an agent for the
    /// ACLs that it will follow must not lock them out before then.
    pub fn guards(&self, running: &Settings) -> bool {
        running.is_acl_chosen || !self.access.is_empty() || self.default.or(self.dns).is_none()
    }

    fn check_unguarded(loaded: &Loaded, running: &Settings) -> Result<(), Failure> {
        if running.is_dev || running.acl_default_policy == Some(DefaultPolicy::Deny) {
            return Ok(());
        }
        for (key, addr) in [("http", running.http), ("https", running.https)] {
            if let Some(addr) = addr.filter(|addr| !addr.ip().to_canonical().is_loopback()) {
                let expected = "--http-tokens FILE as well, because other hosts can reach this \
                    address, or a loopback address; for clients without tokens, see \
                    docs/guides/shared-address.md";
                return Err(loaded.refuse(key, &addr.to_string(), expected));
            }
        }
        Ok(())
    }

    pub fn parse(text: &str) -> Result<Tokens, String> {
        let mut tokens = Tokens {
            access: HashMap::new(),
            default: None,
            dns: None,
            default_secret: None,
            agent_secret: None,
            wan_secret: None,
        };
        for (line, text) in (1..).zip(text.lines()) {
            let added = match text.split_whitespace().collect::<Vec<_>>()[..] {
                [] => continue,
                [comment, ..] if comment.starts_with('#') => continue,
                [kind, token] if token.bytes().all(|byte| byte.is_ascii_graphic()) => {
                    tokens.add(&kind.to_ascii_lowercase(), token)
                }
                _ => Err(LINE.to_owned()),
            };
            added.map_err(|expected| format!("{expected} in line {line}"))?;
        }
        if tokens.access.is_empty()
            && tokens.default.or(tokens.dns).is_none()
            && tokens.agent_secret.is_none()
            && tokens.wan_secret.is_none()
        {
            return Err(format!("at least one line {LINE}"));
        }
        Ok(tokens)
    }

    fn add(&mut self, kind: &str, secret: &str) -> Result<(), String> {
        let token = Token::of(secret.as_bytes());
        let mut give = |access| self.access.insert(token, access).map(|_| "a unique token");
        let repeated = match kind {
            "metrics" => give(Access::Metrics),
            "read" => give(Access::Read),
            "write" => give(Access::Write),
            "management" => give(Access::Management),
            "default" => {
                self.default_secret = Some(secret.as_bytes().into());
                self.default.replace(token).map(|_| "no second default token")
            }
            "agent" => {
                self.agent_secret.replace(secret.as_bytes().into()).map(|_| "no second agent token")
            }
            "wan" => {
                self.wan_secret.replace(secret.as_bytes().into()).map(|_| "no second wan token")
            }
            "dns" => self.dns.replace(token).map(|_| "no second dns token"),
            _ => return Err(LINE.to_owned()),
        };
        if secret.len() < TOKEN_BYTES_MIN {
            return Err(format!("a random token of at least {TOKEN_BYTES_MIN} characters"));
        }
        repeated.map_or(Ok(()), |expected| Err(expected.to_owned()))
    }

    pub(crate) fn has_management(&self) -> bool {
        self.access.values().any(|access| *access == Access::Management)
    }

    /// The most that any of these tokens allows.
    pub fn grant(&self, presented: &[Vec<u8>]) -> Option<Access> {
        presented.iter().filter_map(|text| self.access_of(Token::of(text))).max()
    }

    pub fn access_of(&self, token: Token) -> Option<Access> {
        self.access.get(&token).copied()
    }
}

/// Reads a file of secrets. An error says what was expected, and never what is in the file.
pub fn read_private(path: &Path, what: &str) -> Result<String, String> {
    read_private_within(path, what, crate::text::CREDENTIALS_BYTES_MAX)
}

pub(crate) fn read_private_within(
    path: &Path,
    what: &str,
    bytes_max: u64,
) -> Result<String, String> {
    let unreadable = |error| format!("a readable file of {what} ({error})");
    // Opening a named pipe would wait for a writer.
    if !std::fs::metadata(path).map_err(unreadable)?.is_file() {
        return Err(format!("a regular file of {what}"));
    }
    let file = File::open(path).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.permissions().mode() & 0o777;
    if mode & 0o007 != 0 {
        return Err(format!(
            "a file that others cannot read: mode 0600 or 0640, in Kubernetes defaultMode 0400, \
             and not 0{mode:03o}"
        ));
    }
    crate::text::read_from(file, bytes_max).map_err(unreadable)
}
