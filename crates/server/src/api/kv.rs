//! The requests and answers of `/v1/kv` and `/v1/tidings/kv`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidings::kv::Token;

use super::receipt::Receipt;
use super::writers::{Dot, Writers};

/// An entry as Consul's clients read it, with additional fields that they ignore.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Entry {
    pub lock_index: u64,
    pub key: String,
    /// The bytes of a key that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_b64: Option<String>,
    pub flags: u64,
    pub value: Option<String>,
    /// The session that holds a strong key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    pub create_index: u64,
    pub modify_index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dot: Option<Dot>,
    /// The name of the member that wrote it. It is no part of `dot`, which clients compare.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stamp_ms: Option<u64>,
    /// The whole lifetime of a key that expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lifetime_ms: Option<u64>,
    /// For a value that merges: its kind, and the context for a later assignment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<Vec<(String, u64)>>,
}

impl Entry {
    pub fn key_bytes(&self) -> Vec<u8> {
        Key { key: Some(self.key.clone()), key_b64: self.key_b64.clone() }.into_bytes()
    }
}

/// A key as text, or in Base64 if it is not UTF-8.
#[derive(Serialize, Deserialize)]
pub struct Key {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(rename = "KeyB64", skip_serializing_if = "Option::is_none")]
    pub key_b64: Option<String>,
}

impl Key {
    pub fn of(key: &[u8]) -> Key {
        match std::str::from_utf8(key) {
            Ok(text) => Key { key: Some(text.to_owned()), key_b64: None },
            Err(_) => Key { key: None, key_b64: Some(BASE64_STANDARD.encode(key)) },
        }
    }

    pub fn into_bytes(self) -> Vec<u8> {
        match self.key_b64 {
            Some(encoded) => BASE64_STANDARD.decode(encoded).unwrap_or_default(),
            None => self.key.unwrap_or_default().into_bytes(),
        }
    }
}

/// The answer to a write: its tokens, for receipts and reads in a session.
#[derive(Serialize, Deserialize)]
pub struct Written {
    pub dots: Vec<Dot>,
    pub stamp: u64,
    /// One per group of writes, as text.
    pub tokens: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<Receipt>,
}

impl Written {
    pub fn of(tokens: &[Token], writers: &mut Writers) -> Written {
        Written {
            dots: tokens.iter().flat_map(|t| &t.dots).map(|dot| writers.dot(*dot)).collect(),
            stamp: tokens.iter().map(|t| t.timestamp.0).max().unwrap_or(0),
            tokens: tokens.iter().map(Token::text).collect(),
            receipt: None,
        }
    }
}

/// An operation on a value that merges. It determines the kind of the value or of the field.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OperationRequest {
    pub r#do: String,
    pub with: Option<Value>,
    /// A field of a map.
    pub field: Option<String>,
    /// The kind that `clear` creates if the key has no value yet.
    pub kind: Option<String>,
    /// The context of an earlier read: an assignment replaces only what was read.
    pub read: Option<Vec<(String, u64)>>,
}

/// The refusal of a request whose session has seen writes that this agent lacks.
#[derive(Serialize)]
pub struct Stale<'a> {
    pub error: &'a str,
    /// Their tokens.
    pub missing: Vec<String>,
}
