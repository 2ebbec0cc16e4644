//! What a backup consists of. The JSON of these types is the format of snapshots, which every later
//! release has to read.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tidings::flags::{Share, ValueType};
use tidings::kv::Policy;
use tidings::merge::Kind;
use tidings_proto::base::policy::{ACL, DEFAULT_KEYSPACE, is_reserved};
use tidings_proto::limits::{
    FLAG_NAME_BYTES_MAX, FLAG_REASON_BYTES_MAX, FLAG_VALUE_BYTES_MAX, KEY_BYTES_MAX,
    KEYSPACE_BYTES_MAX, NAME_BYTES_MAX, VALUE_BYTES_MAX,
};
use tidings_proto::state::flag;

use super::logical::Logical;
use super::written::Written;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    Keyspace(KeyspaceRecord),
    Plain(PlainRecord),
    Merging(MergingRecord),
    Flag(FlagRecord),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyspaceRecord {
    pub name: String,
    /// The declaration as text, if there is one.
    pub(crate) policy: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written: Option<Box<Written>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlainRecord {
    pub(crate) keyspace: String,
    pub key: Blob,
    pub value: Blob,
    pub(crate) flags: u64,
    /// Milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written: Option<Box<Written>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MergingRecord {
    pub(crate) keyspace: String,
    pub(crate) key: Blob,
    pub(crate) value: Logical,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written: Option<Box<Written>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FlagRecord {
    pub(crate) name: String,
    pub(crate) r#type: String,
    pub(crate) value: String,
    pub(crate) stage: Option<StageRecord>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written: Option<Box<Written>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StageRecord {
    pub(crate) value: String,
    pub(crate) basis_points: u16,
    pub(crate) zone: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tolerated_points: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) service: Option<String>,
    /// Why the stage was stopped. Empty while it runs.
    pub(crate) stops: Vec<String>,
}

/// Any bytes. In JSON they are a string if they are text, and otherwise `{"base64":"…"}`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Blob(pub(crate) Arc<[u8]>);

/// A part of the data. Policies belong to it only if the prefix is empty.
#[derive(Clone, Debug)]
pub struct Selection {
    /// `None`: all keyspaces of users.
    pub keyspace: Option<String>,
    pub prefix: Vec<u8>,
}

/// It describes a restore that is under way in one cluster, so a backup must not carry it elsewhere.
pub const RECOVERY_KEYSPACE: &str = "tidings-recovery";

impl Selection {
    /// A prefix without a keyspace means the default keyspace, as in `tidings kv`.
    pub fn new(keyspace: Option<String>, prefix: Option<Vec<u8>>) -> Selection {
        let keyspace = keyspace.or(prefix.is_some().then(|| DEFAULT_KEYSPACE.to_owned()));
        Selection { keyspace, prefix: prefix.unwrap_or_default() }
    }

    pub fn has_keyspace(&self, name: &str) -> bool {
        self.keyspace.as_ref().map_or(name != RECOVERY_KEYSPACE, |selected| selected == name)
    }

    pub fn has(&self, record: &Record) -> bool {
        let (keyspace, key) = record.place();
        self.has_keyspace(keyspace) && key.starts_with(&self.prefix)
    }
}

impl Record {
    /// The keyspace and the key, which is empty for the record of a keyspace.
    pub fn place(&self) -> (&str, &[u8]) {
        match self {
            Record::Keyspace(record) => (&record.name, b""),
            Record::Plain(record) => (&record.keyspace, &record.key),
            Record::Merging(record) => (&record.keyspace, &record.key),
            Record::Flag(record) => (flag::KEYSPACE, record.name.as_bytes()),
        }
    }

    /// Only `tidings backup` saves this, so that other snapshots of equal data stay equal.
    pub(crate) fn written(&self) -> Option<&Written> {
        match self {
            Record::Keyspace(KeyspaceRecord { written, .. })
            | Record::Plain(PlainRecord { written, .. })
            | Record::Merging(MergingRecord { written, .. })
            | Record::Flag(FlagRecord { written, .. }) => written.as_deref(),
        }
    }

    /// Whether a write under this policy gives exactly this record. A key can be older than the
    /// policy of its keyspace.
    pub fn fits(&self, policy: Policy) -> bool {
        match self {
            Record::Keyspace(_) => true,
            Record::Plain(record) => {
                policy.values.admit(None)
                    && (record.expires_ms.is_some() || policy.lifetime_ms.is_none())
            }
            Record::Merging(record) => policy.values.admit(Some(record.value.kind())),
            Record::Flag(_) => policy.values.admit(Some(Kind::Map)),
        }
    }

    /// Refuses what no node would accept.
    pub(crate) fn check(&self) -> Result<(), String> {
        let (keyspace, key) = self.place();
        check_length("keyspace", keyspace.len(), 1, KEYSPACE_BYTES_MAX)?;
        if is_reserved(keyspace) && !matches!((keyspace, self), (ACL, Record::Plain(_))) {
            return Err(format!("keyspace {keyspace:?}: expected a name without a leading dot"));
        }
        self.written().map_or(Ok(()), Written::check)?;
        match self {
            Record::Keyspace(record) => return record.policy().map(|_| ()),
            Record::Plain(record) => check_length("value", record.value.len(), 0, VALUE_BYTES_MAX)?,
            Record::Merging(_) => {}
            Record::Flag(record) => record.check()?,
        }
        check_length("key", key.len(), 1, KEY_BYTES_MAX)
    }
}

/// The name of the record in messages.
impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (keyspace, key) = self.place();
        match self {
            Record::Keyspace(_) => write!(f, "keyspace {keyspace:?}"),
            Record::Flag(record) => write!(f, "flag {:?}", record.name),
            _ => write!(f, "key {:?} in {keyspace:?}", String::from_utf8_lossy(key)),
        }
    }
}

impl KeyspaceRecord {
    pub fn new(name: &str, policy: Option<Policy>) -> KeyspaceRecord {
        let policy = policy.map(|policy| policy.to_string());
        KeyspaceRecord { name: name.to_owned(), policy, written: None }
    }

    pub fn policy(&self) -> Result<Option<Policy>, String> {
        let read = |text| Policy::read(text).ok_or_else(|| format!("unknown policy {text:?}"));
        self.policy.as_deref().map(read).transpose()
    }
}

impl FlagRecord {
    pub(crate) fn new(name: &str, flag: &flag::Flag) -> FlagRecord {
        let document = &flag.document;
        FlagRecord {
            name: name.to_owned(),
            r#type: document.kind.as_str().to_owned(),
            value: document.value.to_string(),
            stage: document.stage.as_ref().map(|stage| StageRecord {
                value: stage.value.to_string(),
                basis_points: stage.share.basis_points,
                zone: stage.share.zone.clone(),
                tolerated_points: Some(stage.share.tolerated_points).filter(|&points| points > 0),
                service: stage.share.service.clone(),
                stops: flag.stops.iter().map(ToString::to_string).collect(),
            }),
            written: None,
        }
    }

    pub(crate) fn describes(&self, flag: &flag::Flag) -> bool {
        FlagRecord { written: self.written.clone(), ..FlagRecord::new(&self.name, flag) } == *self
    }

    pub(crate) fn kind(&self) -> Result<ValueType, String> {
        ValueType::parse(&self.r#type).ok_or_else(|| format!("unknown type {:?}", self.r#type))
    }

    fn check(&self) -> Result<(), String> {
        check_length("flag name", self.name.len(), 1, FLAG_NAME_BYTES_MAX)?;
        for value in self.stage.iter().map(|stage| &stage.value).chain([&self.value]) {
            check_length("flag value", value.len(), 0, FLAG_VALUE_BYTES_MAX)?;
            self.kind()?
                .check(value)
                .map_err(|expected| format!("flag value: expected {expected}"))?;
        }
        let Some(stage) = &self.stage else { return Ok(()) };
        if !(1..=Share::ALL_POINTS).contains(&stage.basis_points) {
            return Err(format!("basis_points {}: expected 1 to 10000", stage.basis_points));
        }
        if let Some(points) = stage.tolerated_points
            && points > Share::TOLERATED_POINTS_MAX
        {
            return Err(format!("tolerated_points {points}: expected 0 to 5000"));
        }
        stage
            .zone
            .iter()
            .try_for_each(|zone| check_length("zone", zone.len(), 1, NAME_BYTES_MAX))?;
        stage
            .stops
            .iter()
            .try_for_each(|it| check_length("stop", it.len(), 0, FLAG_REASON_BYTES_MAX))
    }
}

fn check_length(what: &str, bytes: usize, min: usize, max: usize) -> Result<(), String> {
    match (min..=max).contains(&bytes) {
        true => Ok(()),
        false => Err(format!("{what} of {bytes} bytes: expected {min} to {max}")),
    }
}

impl From<&[u8]> for Blob {
    fn from(bytes: &[u8]) -> Blob {
        Blob(bytes.into())
    }
}

impl Deref for Blob {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a string, or an object with the field base64")]
enum BlobJson {
    Text(String),
    Binary { base64: String },
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Other control characters would take six bytes each.
        let is_text = |byte: &u8| *byte >= b' ' || byte.is_ascii_whitespace();
        match std::str::from_utf8(self) {
            Ok(text) if self.iter().all(is_text) => serializer.serialize_str(text),
            _ => BlobJson::Binary { base64: BASE64_STANDARD.encode(&self.0) }.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Blob, D::Error> {
        let bytes = match BlobJson::deserialize(deserializer)? {
            BlobJson::Text(text) => text.into_bytes(),
            BlobJson::Binary { base64 } => {
                BASE64_STANDARD.decode(base64).map_err(D::Error::custom)?
            }
        };
        Ok(Blob(bytes.into()))
    }
}
