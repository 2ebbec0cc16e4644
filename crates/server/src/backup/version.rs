//! Collects the keys of one version of a protected keyspace, within its limits.

use std::collections::BTreeMap;
use std::io::BufRead;

use tidings_proto::signed::Authorship;

use super::consul;
use super::record::{Blob, PlainRecord, Record};

pub struct Version {
    keyspace: String,
    keys: BTreeMap<Blob, Blob>,
    bytes: usize,
}

impl Version {
    pub fn new(keyspace: &str) -> Version {
        Version { keyspace: keyspace.to_owned(), keys: BTreeMap::new(), bytes: 0 }
    }

    /// Reads the format of `kv export`.
    pub fn of_export(keyspace: &str, source: impl BufRead) -> Result<Version, String> {
        let mut version = Version::new(keyspace);
        consul::read(source, |entry| version.add(entry.record(keyspace, b"")?))?;
        Ok(version)
    }

    pub fn insert(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        self.add(self.record(key.into(), value.into()))
    }

    /// Refuses what a version cannot hold, so that nothing is lost silently.
    pub fn add(&mut self, record: Record) -> Result<(), String> {
        record.check()?;
        let Record::Plain(PlainRecord { key, value, flags: 0, expires_ms: None, .. }) = record
        else {
            return Err("expected a plain value without flags and without an expiry".to_owned());
        };
        self.bytes += key.len() + value.len();
        if self.keys.insert(key, value).is_some() {
            return Err("expected each key only once".to_owned());
        }
        let (keys_max, bytes_max) = Authorship::Publishers.limits();
        if self.keys.len() > keys_max || self.bytes > bytes_max {
            return Err(format!("expected at most {keys_max} keys and {bytes_max} bytes in all"));
        }
        Ok(())
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        self.keys.iter().map(|(key, value)| (&key[..], &value[..]))
    }

    /// The keys in the format of `kv export`.
    pub fn exported(&self) -> Vec<consul::Exported> {
        let records = self.keys.iter().map(|(key, value)| self.record(key.clone(), value.clone()));
        records.filter_map(|record| consul::Exported::of(&record)).collect()
    }

    fn record(&self, key: Blob, value: Blob) -> Record {
        let keyspace = self.keyspace.clone();
        Record::Plain(PlainRecord {
            keyspace,
            key,
            value,
            flags: 0,
            expires_ms: None,
            written: None,
        })
    }
}
