//! Checks a new or changed record against the others, and completes it.

use super::records::Stored;
use super::rules::quoted;
use super::state::{State, is_built_in};
use super::{AclError, AclToken, Grants, Kind, Link, Put, Stamp, TemplatedPolicy, new_id};
use crate::config::tokens::Token;

impl State {
    /// Returns the record with its id, its stamp, and the ids of its links.
    pub(super) fn complete(
        &self,
        put: Put,
        mut new: Stored,
        now_ms: u64,
    ) -> Result<Stored, AclError> {
        match &mut new {
            Stored::Policy { policy, .. } => {
                policy.stamp = self.next_stamp(put, Kind::Policy, &mut policy.id, now_ms)?;
                if is_built_in(Kind::Policy, &policy.id) {
                    return invalid("the policy global-management is built in, and cannot change");
                }
                self.check_name(Kind::Policy, &policy.id, &policy.name)?;
            }
            Stored::Role { role } => {
                role.stamp = self.next_stamp(put, Kind::Role, &mut role.id, now_ms)?;
                self.check_name(Kind::Role, &role.id, &role.name)?;
                self.complete_grants(&mut role.grants)?;
            }
            Stored::Token { token, hash } => {
                token.stamp = self.next_stamp(put, Kind::Token, &mut token.accessor, now_ms)?;
                match put {
                    Put::Create => self.check_new_token(token, *hash, now_ms)?,
                    Put::Update => self.keep_terms(token, hash, now_ms)?,
                }
                self.complete_grants(&mut token.grants)?;
                self.complete_links(Kind::Role, &mut token.roles)?;
            }
            Stored::Deleted { .. } => return invalid("expected a policy, a role or a token"),
        }
        Ok(new)
    }

    fn next_stamp(
        &self,
        put: Put,
        kind: Kind,
        id: &mut String,
        now_ms: u64,
    ) -> Result<Stamp, AclError> {
        *id = if put == Put::Create && id.is_empty() { new_id()? } else { checked_id(kind, id)? };
        let first = Stamp { created_ms: now_ms, modified_ms: now_ms };
        let unreadable = self.unreadable.contains(&kind.key(id)).then_some(first);
        match (put, self.stamp(kind, id).or(unreadable)) {
            (Put::Create, None) if self.is_deleted(kind, id) => Err(AclError::WasDeleted(format!(
                "the {kind} {id} was deleted, which is final: expected a new ID"
            ))),
            (Put::Create, None) => Ok(first),
            (Put::Create, Some(_)) => {
                Err(AclError::Exists(format!("the {kind} {id} already exists")))
            }
            (Put::Update, None) => Err(AclError::NotFound),
            (Put::Update, Some(old)) => {
                Ok(Stamp { modified_ms: now_ms.max(old.modified_ms.saturating_add(1)), ..old })
            }
        }
    }

    fn check_name(&self, kind: Kind, id: &str, name: &str) -> Result<(), AclError> {
        // Consul has this prefix for policies of its own, which an import brings along.
        check_word(&format!("{kind} name"), name.strip_prefix("builtin/").unwrap_or(name), "-_")?;
        match self.named(kind, name) {
            ids if ids.is_empty() || ids.contains(&id) => Ok(()),
            _ => Err(AclError::Exists(format!(
                "a {kind} with the name {name:?} already exists: update it, or choose another name"
            ))),
        }
    }

    fn check_new_token(
        &self,
        token: &AclToken,
        hash: Option<Token>,
        now_ms: u64,
    ) -> Result<(), AclError> {
        let Some(hash) = hash else { return invalid("a new token needs a secret") };
        let accessor = Token::of(token.accessor.as_bytes());
        if hash == accessor || self.accessors.contains_key(&accessor) {
            invalid(
                "the accessor is also a secret: expected another one, because accessors are public",
            )
        } else if self.deleted_secrets.contains(&hash) {
            let text =
                "a token with this secret was deleted, which is final: expected a new secret";
            Err(AclError::WasDeleted(text.to_owned()))
        } else if self.accessors.contains_key(&hash) {
            Err(AclError::Exists("a token with this secret already exists".to_owned()))
        } else if token.has_expired(now_ms) {
            invalid("the token has expired already: expected a time in the future")
        } else {
            Ok(())
        }
    }

    /// The secret and the expiry of a token never change.
    fn keep_terms(
        &self,
        token: &mut AclToken,
        hash: &mut Option<Token>,
        now_ms: u64,
    ) -> Result<(), AclError> {
        let old = match self.tokens.get(&token.accessor) {
            _ if is_built_in(Kind::Token, &token.accessor) => (None, None),
            Some(old) if !old.token.has_expired(now_ms) => (old.hash, old.token.expires_ms),
            _ => return Err(AclError::NotFound),
        };
        if hash.or(old.0) != old.0 {
            return invalid("the secret of a token cannot change: create another token");
        }
        if token.expires_ms.or(old.1) != old.1 {
            return invalid("the expiry of a token cannot change: create another token");
        }
        (*hash, token.expires_ms) = old;
        Ok(())
    }

    fn complete_grants(&self, grants: &mut Grants) -> Result<(), AclError> {
        for service in &grants.services {
            check_word("service identity", &service.name, "-_.")?;
        }
        for node in &grants.nodes {
            check_word("node identity", &node.name, "-_.")?;
            check_word("datacenter of a node identity", &node.datacenter, "-_.")?;
        }
        grants.templates.iter().try_for_each(TemplatedPolicy::check)?;
        self.complete_links(Kind::Policy, &mut grants.policies)
    }

    fn complete_links(&self, kind: Kind, links: &mut Vec<Link>) -> Result<(), AclError> {
        if links.len() > LINKS_MAX {
            return invalid(format!(
                "{} links to a {kind}: expected at most {LINKS_MAX}",
                links.len()
            ));
        }
        for link in std::mem::take(links) {
            let link = Link { id: self.target(kind, &link)?, name: String::new() };
            if !links.contains(&link) {
                links.push(link);
            }
        }
        Ok(())
    }

    fn target(&self, kind: Kind, link: &Link) -> Result<String, AclError> {
        let (id, name) = (link.id.to_ascii_lowercase(), quoted(&link.name));
        if self.stamp(kind, &id).is_some() {
            return Ok(id);
        }
        if !id.is_empty() {
            return invalid(format!("no {kind} has the ID {}", quoted(&id)));
        }
        match self.named(kind, &link.name)[..] {
            [id] => Ok(id.to_owned()),
            [] => invalid(format!("no {kind} has the name {name}: create it first")),
            _ => invalid(format!("more than one {kind} has the name {name}: expected its ID")),
        }
    }
}

/// The error does not repeat the text, which may be a secret in the wrong place.
pub(super) fn checked_id(kind: Kind, id: &str) -> Result<String, AclError> {
    let is_hex = id.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
    match is_hex && id.split('-').map(str::len).eq([8, 4, 4, 4, 12]) {
        true => Ok(id.to_ascii_lowercase()),
        false => invalid(format!("the ID of the {kind} is not valid: expected a UUID")),
    }
}

pub(super) fn hash_of(secret: &str) -> Result<Token, AclError> {
    let fits = (1..=WORD_BYTES_MAX).contains(&secret.len()) && !secret.contains(char::is_control);
    // Answers show these two words in place of a secret, so a client could send them back.
    if !fits || ["anonymous", "<hidden>"].contains(&secret) {
        return invalid(format!("expected a random secret of at most {WORD_BYTES_MAX} characters"));
    }
    Ok(Token::of(secret.as_bytes()))
}

pub(super) fn invalid<T>(text: impl Into<String>) -> Result<T, AclError> {
    Err(AclError::Invalid(text.into()))
}

pub(super) fn check_word(what: &str, word: &str, signs: &str) -> Result<(), AclError> {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c));
    if is_plain && (1..=WORD_BYTES_MAX).contains(&word.len()) {
        return Ok(());
    }
    let word = quoted(word);
    invalid(format!(
        "{what} {word}: expected 1 to {WORD_BYTES_MAX} letters, digits or signs of {signs:?}"
    ))
}

const WORD_BYTES_MAX: usize = 256;
/// A check looks at each policy of its token.
const LINKS_MAX: usize = 256;
