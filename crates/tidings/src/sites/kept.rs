//! The prefixes of other sites that a gateway keeps on disk, so that they outlast a cut and a
//! restart.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_proto::limits::KEY_BYTES_MAX;
use tidings_proto::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};
use tokio::time::{Instant, sleep};

use super::copies::CopyReader;
use super::gateway::SITE_BYTES_MAX;
use super::message::ITEM_BYTES_MAX;
use crate::host::Host;
use crate::mutex::locked;

pub(super) struct Kept {
    copies: BTreeMap<Prefix, CopyReader>,
    /// Why the file is not up to date.
    fault: Mutex<Option<String>>,
}

/// The name of a site in lower case, and the prefix of its keys.
pub(super) type Prefix = (String, Vec<u8>);

/// What the file has of one prefix.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stored {
    /// When it was last known to be equal to its source.
    pub(super) fresh_ms: u64,
    /// The number that its source has given to it, if that is known.
    pub(super) version: Option<u64>,
    pub(super) pairs: Vec<(Arc<[u8]>, Arc<[u8]>)>,
}

impl Kept {
    pub(super) fn new(copies: BTreeMap<Prefix, CopyReader>) -> Kept {
        Kept { copies, fault: Mutex::new(None) }
    }

    /// A copy that has this key, or all keys with this prefix.
    pub(super) fn covering(&self, site: &str, key: &[u8]) -> Option<CopyReader> {
        let covers = |(own, prefix): &Prefix| own == site && key.starts_with(prefix);
        let mut copies = self.copies.iter().filter(|(prefix, _)| covers(prefix)).map(|(_, it)| it);
        copies.find(|copy| copy.now().content.is_some()).cloned()
    }

    /// What keeps a prefix from being up to date, here or on disk.
    pub(super) fn faults(&self) -> Vec<String> {
        let behind = self.copies.iter().filter_map(|((site, prefix), copy)| {
            let (held, prefix) = (copy.now(), String::from_utf8_lossy(prefix));
            let state = if held.content.is_some() { "is old" } else { "has no copy" };
            Some(format!("{site}:{prefix} {state}: {}", held.fault?.reason))
        });
        locked(&self.fault).clone().into_iter().chain(behind).collect()
    }

    /// By site, the age of its oldest prefix. `None` if one has no copy.
    pub(super) fn ages(&self) -> BTreeMap<String, Option<Duration>> {
        let mut ages = BTreeMap::new();
        for ((site, _), copy) in &self.copies {
            let held = copy.now();
            let oldest = ages.entry(site.clone()).or_insert(Some(Duration::ZERO));
            *oldest = oldest.filter(|_| held.content.is_some()).map(|age| age.max(held.age()));
        }
        ages
    }

    /// Writes the file within a second of each change, and when a copy begins to age.
    pub(super) async fn keep_storing(self: Arc<Kept>, host: Host, path: PathBuf) {
        let (mut written, mut written_at) = (None, Instant::now());
        loop {
            sleep(STORING_PAUSE).await;
            let held = Vec::from_iter(self.copies.iter().map(|(prefix, it)| (prefix, it.now())));
            let marks = held.iter().map(|(_, held)| {
                (
                    held.content.as_ref().map(|content| content.index),
                    held.version,
                    held.fault.is_some(),
                )
            });
            let marks = Some(Vec::from_iter(marks));
            let is_current = marks == written && written_at.elapsed() < REWRITING_PERIOD;
            if is_current || held.iter().any(|(_, held)| !held.is_settled()) {
                continue;
            }
            let stored = held.iter().filter_map(|(prefix, held)| {
                let pairs = held.content.as_ref()?.below(b"");
                let pairs = pairs.map(|(key, value)| (key.clone(), value.clone())).collect();
                let age_ms = held.age().as_millis().try_into().unwrap_or(u64::MAX);
                let fresh_ms = host.wall_ms().saturating_sub(age_ms);
                Some(((*prefix).clone(), Stored { fresh_ms, version: held.version, pairs }))
            });
            let stored = stored.collect();
            let result = host.replace_file(&path, move || encode(&stored)).await;
            let fault = result.err().map(|error| format!("{}: {error}", path.display()));
            let before = std::mem::replace(&mut *locked(&self.fault), fault.clone());
            match fault {
                None => (written, written_at) = (marks, Instant::now()),
                Some(fault) if before.is_none() => tracing::error!("sites: {fault}"),
                Some(_) => {}
            }
        }
    }
}

pub(super) fn encode(all: &BTreeMap<Prefix, Stored>) -> Vec<u8> {
    let mut out = [MAGIC, &[VERSION]].concat();
    put_varint(&mut out, all.len() as u64);
    for ((site, prefix), stored) in all {
        put_bytes(&mut out, site.as_bytes());
        put_bytes(&mut out, prefix);
        put_varint(&mut out, stored.fresh_ms);
        put_varint(&mut out, stored.pairs.len() as u64);
        for (key, value) in &stored.pairs {
            put_bytes(&mut out, key);
            put_bytes(&mut out, value);
        }
    }
    // A file that release 0.4 has stored ends before these.
    for stored in all.values() {
        put_varint(&mut out, stored.version.unwrap_or(NO_VERSION));
    }

    let checksum = blake3::hash(&out);
    out.extend_from_slice(checksum.as_bytes());
    out
}

pub(super) fn decode(bytes: &[u8]) -> Decoded<BTreeMap<Prefix, Stored>> {
    let (content, checksum) = bytes.split_last_chunk().ok_or(DecodeError::Truncated("checksum"))?;
    if blake3::hash(content).as_bytes() != checksum {
        return Err(DecodeError::Invalid("checksum"));
    }
    let r = &mut Reader::new(content);
    if r.take(MAGIC.len(), "format")? != MAGIC || r.u8("format")? != VERSION {
        return Err(DecodeError::Invalid("format"));
    }
    let mut all = BTreeMap::new();
    for _ in 0..r.count(usize::MAX, 4, "prefixes")? {
        let site = r.text(SITE_BYTES_MAX, "site")?.to_owned();
        let (prefix, fresh_ms) = (r.bytes(KEY_BYTES_MAX, "prefix")?.to_vec(), r.varint("time")?);
        let mut pairs = Vec::new();
        for _ in 0..r.count(usize::MAX, 2, "keys")? {
            pairs.push((
                r.bytes(KEY_BYTES_MAX, "key")?.into(),
                r.bytes(ITEM_BYTES_MAX, "value")?.into(),
            ));
        }
        all.insert((site, prefix), Stored { fresh_ms, version: None, pairs });
    }

    if !r.is_empty() {
        for stored in all.values_mut() {
            stored.version = Some(r.varint("version")?).filter(|&version| version != NO_VERSION);
        }
    }
    Ok(all)
}

/// In the data directory.
pub(super) const FILE: &str = "sites.kept";
const MAGIC: &[u8] = b"tidings kept\n";
const VERSION: u8 = 1;
const NO_VERSION: u64 = 0;
/// This replaces a file that was deleted or damaged, and renews the times in it.
const REWRITING_PERIOD: Duration = Duration::from_secs(60);
const STORING_PAUSE: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_a_flipped_bit_or_without_its_end_is_refused() {
        let pairs = vec![(b"config/a"[..].into(), b"1"[..].into())];
        let all = [(
            ("west".into(), b"config/".to_vec()),
            Stored { fresh_ms: 7, version: Some(3), pairs },
        )]
        .into();
        let bytes = encode(&all);
        assert_eq!(decode(&bytes), Ok(all));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(decode(&damaged).is_err() && decode(&bytes[..at]).is_err(), "byte {at}");
        }
    }
}
