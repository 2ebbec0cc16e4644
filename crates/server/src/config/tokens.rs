//! The file of tokens, which guards the ports for HTTP and for Redis.

pub mod wrong;

use std::fmt;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::{Loaded, Settings, existing_path};
use crate::failure::Failure;

const TOKEN_BYTES_MIN: usize = 12;
const FILE_BYTES_MAX: u64 = 1 << 20;

/// What a token allows. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// Only `/metrics`.
    Metrics,
    Read,
    Write,
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Access::Metrics => "metrics",
            Access::Read => "read",
            Access::Write => "write",
        })
    }
}

/// The hash of a token: it compares in constant time, and the token itself is not kept.
#[derive(Clone, Copy, PartialEq)]
pub struct Token(blake3::Hash);

impl Token {
    pub fn of(text: &[u8]) -> Token {
        Token(blake3::hash(text))
    }
}

#[derive(Clone, PartialEq)]
pub struct Tokens(Vec<(Token, Access)>);

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tokens", self.0.len())
    }
}

impl Tokens {
    /// Reads the file that `loaded` names. Without one, the ports of `running` must be on loopback.
    pub fn load(loaded: &Loaded, running: &Settings) -> Result<Option<Tokens>, Failure> {
        if let Some(path) = &loaded.settings.http_tokens {
            let refused = |it: String| loaded.refuse("http_tokens", &existing_path(path), &it);
            return Tokens::read(path).map(Some).map_err(refused);
        }
        for (key, addr) in [("http", Some(running.http)), ("redis", running.redis)] {
            if let Some(addr) = addr.filter(|addr| !addr.ip().to_canonical().is_loopback()) {
                let expected = "--http-tokens FILE as well, because other hosts can reach this \
                    address, or a loopback address";
                return Err(loaded.refuse(key, &addr.to_string(), expected));
            }
        }
        Ok(None)
    }

    /// An error says what was expected, and never what is in the file.
    fn read(path: &Path) -> Result<Tokens, String> {
        let unreadable = |error| format!("a readable file of tokens ({error})");
        // Opening a named pipe would wait for a writer.
        if !std::fs::metadata(path).map_err(unreadable)?.is_file() {
            return Err("a regular file of tokens".to_owned());
        }
        let file = File::open(path).map_err(unreadable)?;
        let mode = file.metadata().map_err(unreadable)?.permissions().mode() & 0o777;
        if mode & 0o007 != 0 {
            return Err(format!(
                "a file that others cannot read: mode 0600 or 0640, in Kubernetes defaultMode 0400, \
                 and not 0{mode:03o}"
            ));
        }
        Tokens::parse(&crate::text::read_from(file, FILE_BYTES_MAX).map_err(unreadable)?)
    }

    pub fn parse(text: &str) -> Result<Tokens, String> {
        let mut tokens: Vec<(Token, Access)> = Vec::new();
        for (line, text) in (1..).zip(text.lines()) {
            let mut words = text.split_whitespace();
            let access = match words.next() {
                None => continue,
                Some(comment) if comment.starts_with('#') => continue,
                Some(word) if word.eq_ignore_ascii_case("metrics") => Some(Access::Metrics),
                Some(word) if word.eq_ignore_ascii_case("read") => Some(Access::Read),
                Some(word) if word.eq_ignore_ascii_case("write") => Some(Access::Write),
                Some(_) => None,
            };
            let token = words.next().filter(|token| token.bytes().all(|b| b.is_ascii_graphic()));
            match (access, token, words.next()) {
                (Some(access), Some(token), None) => {
                    if token.len() < TOKEN_BYTES_MIN {
                        return Err(format!(
                            "a random token of at least {TOKEN_BYTES_MIN} characters in line {line}"
                        ));
                    }
                    let hash = Token::of(token.as_bytes());
                    if tokens.iter().any(|(known, _)| *known == hash) {
                        return Err(format!("a unique token in line {line}"));
                    }
                    tokens.push((hash, access));
                }
                _ => return Err(format!("\"read TOKEN\" or \"write TOKEN\" in line {line}")),
            }
        }
        if tokens.is_empty() {
            return Err("at least one line \"read TOKEN\" or \"write TOKEN\"".to_owned());
        }
        Ok(Tokens(tokens))
    }

    /// The most that any of these tokens allows.
    pub fn grant(&self, presented: &[Vec<u8>]) -> Option<Access> {
        presented.iter().filter_map(|text| self.access_of(Token::of(text))).max()
    }

    pub fn access_of(&self, token: Token) -> Option<Access> {
        self.0.iter().find(|(known, _)| *known == token).map(|(_, access)| *access)
    }
}
