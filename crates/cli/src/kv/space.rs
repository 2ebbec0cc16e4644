//! Finds the route for a key: the native one for gossip, and Consul's for a strong key.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::Value;
use tidings_proto::base::policy::DEFAULT_KEYSPACE;
use tidings_server::config::strong::ALL_KEYS;
use tidings_server::failure::{Failure, print_error};

use crate::client::{Answer, Client, segment, segment_of_bytes};
use crate::input::read_json;
use crate::output::{shown, to_json, warn};

/// A keyspace as one agent has it.
#[derive(Clone)]
pub(super) struct Space {
    pub(super) agent: Client,
    pub(super) name: String,
    /// The strong prefixes in order, without those that a shorter one covers.
    strong: Vec<Vec<u8>>,
}

impl Space {
    /// Shows what gossip has, also under strong prefixes.
    pub(super) fn of_gossip(agent: &Client, name: &str) -> Space {
        Space { agent: agent.clone(), name: name.to_owned(), strong: Vec::new() }
    }

    pub(super) async fn ask(agent: &Client, name: &str) -> Result<Space, Failure> {
        let mut space = Space::of_gossip(agent, name);
        if name != DEFAULT_KEYSPACE {
            return Ok(space);
        }
        if agent.has_site() {
            // There, all keys take the route of strong ones.
            return Ok(Space { strong: vec![Vec::new()], ..space });
        }
        let answer =
            agent.answer(Method::GET, "/v1/tidings/consensus/prefix", Bytes::new()).await?;
        if answer.status == StatusCode::NOT_FOUND {
            return Ok(space); // an agent without consensus
        }
        let prefixes: Vec<String> = read_json(&list_in(answer)?)?;
        space.strong = prefixes.iter().map(|it| it.trim_start_matches(ALL_KEYS).into()).collect();
        space.strong.sort_unstable();
        space.strong.dedup_by(|later, earlier| later.starts_with(earlier));
        Ok(space)
    }

    pub(super) fn is_strong(&self, key: &[u8]) -> bool {
        self.strong.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Users of etcd and ZooKeeper begin keys with a slash, which here makes another key.
    pub(super) fn warn_of_slash(&self, key: &[u8]) {
        let Some(rest) = key.strip_prefix(b"/").filter(|rest| !rest.is_empty()) else { return };
        let effect = match self.is_strong(rest) && !self.is_strong(key) {
            true => "a gossip key, and not the strong key",
            false => "not the same key as",
        };
        warn(&format!("{} begins with a slash, so it is {effect} {}", shown(key), shown(rest)));
    }

    /// How to get a strong key.
    pub(super) fn strong_advice(&self) -> String {
        let prefixes: Vec<String> = self.strong.iter().map(|prefix| shown(prefix)).collect();
        let add = "`tidings consensus prefix add PREFIX`";
        if self.name != DEFAULT_KEYSPACE {
            format!("only the keyspace {DEFAULT_KEYSPACE:?} has those")
        } else if self.agent.has_site() {
            "`tidings consensus prefix list` in that site shows where they are".to_owned()
        } else if prefixes.is_empty() {
            format!("there is no strong prefix yet; after `tidings consensus init`, run {add}")
        } else {
            format!("use a key under {}, or run {add}", prefixes.join(" or "))
        }
    }

    /// The prefixes that cover exactly the strong keys under this one.
    pub(super) fn strong_parts(&self, prefix: &[u8]) -> Vec<Vec<u8>> {
        match self.is_strong(prefix) {
            true => vec![prefix.to_vec()],
            false => self.strong.iter().filter(|it| it.starts_with(prefix)).cloned().collect(),
        }
    }

    pub(super) fn path(&self, key: &OsStr) -> String {
        let key = key.as_bytes();
        if self.is_strong(key) { strong_path(key) } else { self.gossip_path(key) }
    }

    fn gossip_path(&self, key: &[u8]) -> String {
        format!("/v1/tidings/kv/{}/{}", segment(&self.name), segment_of_bytes(key))
    }

    /// The keys (`keys`) or the entries (`recurse`) with this prefix, as a list in JSON.
    pub(super) async fn under(&self, prefix: &OsStr, query: &str) -> Result<Bytes, Failure> {
        let own = list(&self.agent, &format!("{}?{query}", self.path(prefix))).await?;
        let parts = self.strong_parts(prefix.as_bytes());
        if parts.is_empty() || self.is_strong(prefix.as_bytes()) {
            return Ok(own);
        }
        let mut items: Vec<Value> = read_json(&own)?;
        items.retain(|item| !self.is_strong(&key_of(item)));
        let strong = match self.join(&parts, query).await {
            Ok(strong) => strong,
            // As on `/v1/kv`, a listing of both kinds does not depend on a quorum.
            Err(why) => {
                let stale = self.join(&parts, &format!("{query}&stale")).await;
                let stale = stale.map_err(|it| it.after("only --gossip-only can list keys now"))?;
                print_error(&format!("strong keys may be outdated: {why}"));
                stale
            }
        };
        items.extend(strong);
        items.sort_by_cached_key(key_of);
        Ok(to_json(&items)?.into())
    }

    async fn join(&self, parts: &[Vec<u8>], query: &str) -> Result<Vec<Value>, Failure> {
        let mut items = Vec::new();
        for part in parts {
            let listed = list(&self.agent, &format!("{}?{query}", strong_path(part))).await?;
            items.extend(read_json::<Vec<Value>>(&listed)?);
        }
        Ok(items)
    }

    /// Deletes the strong keys first, so that nothing is deleted without a quorum.
    pub(super) async fn delete_under(&self, prefix: &OsStr) -> Result<(), Failure> {
        let prefix = prefix.as_bytes();
        let strong = self.strong_parts(prefix).into_iter().map(|part| strong_path(&part));
        for path in strong.chain((!self.is_strong(prefix)).then(|| self.gossip_path(prefix))) {
            self.agent.patient().delete(&format!("{path}?recurse")).await?;
        }
        Ok(())
    }
}

pub(super) fn strong_path(key: &[u8]) -> String {
    format!("/v1/kv/{}", segment_of_bytes(key))
}

/// The list in an answer. Agents answer 404 for an empty one.
pub(super) fn list_in(answer: Answer) -> Result<Bytes, Failure> {
    match answer.status {
        StatusCode::NOT_FOUND if answer.body.is_empty() => Ok(Bytes::from_static(b"[]")),
        status if status.is_success() => Ok(answer.body),
        _ => Err(answer.refusal()),
    }
}

pub(super) async fn list(agent: &Client, url: &str) -> Result<Bytes, Failure> {
    list_in(agent.answer(Method::GET, url, Bytes::new()).await?)
}

/// The key of a name, an entry or a conflict. They stay plain JSON, with the fields of any release.
pub(super) fn key_of(item: &Value) -> Vec<u8> {
    match item["KeyB64"].as_str() {
        Some(encoded) => BASE64_STANDARD.decode(encoded).unwrap_or_default(),
        None => [item, &item["Key"], &item["key"]]
            .into_iter()
            .find_map(Value::as_str)
            .unwrap_or("")
            .into(),
    }
}
