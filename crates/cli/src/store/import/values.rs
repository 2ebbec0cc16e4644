//! Reads keys of Redis in four pipelines: their types, sizes, values and lifetimes. A large set or
//! hash is scanned by itself.

use std::collections::BTreeMap;

use tidings_server::backup::store::Item;
use tidings_server::failure::Failure;
use tidings_server::outbound::resp::Reply;
use tidings_store::Bytes;
use tidings_store::key::Key;
use tidings_store::limits::{COLLECTION_BYTES_MAX, STRING_BYTES_MAX};
use tidings_store::record::{ELEMENT_BYTES, Score, SortedSet, Value, integer};

use super::source::Source;

/// The name of a type, the commands for its size and its value, and how that value is read.
type Kind = (&'static str, &'static str, &'static str, fn(Vec<Bytes>) -> Value);

const KINDS: [Kind; 4] = [
    ("zset", "ZCARD", "ZSCAN", |words| {
        let member = |[name, score]: &[Bytes; 2]| Some((Score::parse(score)?, name.clone()));
        let members = words.as_chunks().0.iter().map(member).collect::<Option<Vec<_>>>();

        // The store refuses an empty set, and names its key.
        Value::Sorted(SortedSet::of(
            members.iter().flatten().map(|(score, name)| (*score, &name[..])),
        ))
    }),
    ("string", "STRLEN", "GET", |words| Value::Bytes(words[0].clone())),
    ("set", "SCARD", "SMEMBERS", |words| Value::Set(sorted(words))),
    ("hash", "HLEN", "HGETALL", |words| {
        Value::Hash(sorted(words.as_chunks::<2>().0.iter().cloned().map(Into::into).collect()))
    }),
];

/// A set or a hash with more elements is scanned, in pages of about that size.
const PAGE_ELEMENTS: i64 = 1024;

/// A key that [`Reader::read`] has left for [`Reader::scan`].
pub(super) struct Large(Key, &'static Kind);

pub(super) struct Reader<'a> {
    pub(super) source: &'a mut Source,
    /// Each key that the store cannot take, with the reason.
    pub(super) refused: Vec<String>,
}

impl Reader<'_> {
    /// Leaves out keys that have gone meanwhile. The deadlines count from now.
    pub(super) fn read(&mut self, keys: Vec<Key>) -> Result<(Vec<Item>, Vec<Large>), Failure> {
        let mut large = Vec::new();
        let keys = keys.into_iter().map(|key| (key, "TYPE", ())).collect();
        let typed = self.step(keys, |key, (), reply| {
            let name = reply?.concat();
            match KINDS.iter().find(|kind| kind.0.as_bytes() == name) {
                Some(kind) => Ok(Some((key, kind.1, kind))),
                None if name == b"none" => Ok(None),
                None => Err(format!("the store lacks the type {}", name.escape_ascii())),
            }
        })?;
        // Fetching a huge value would stall the other clients of the server.
        let sized = self.step(typed, |key, kind, reply| match number(reply)? {
            size if size > PAGE_ELEMENTS && kind.0 != "string" || kind.0 == "zset" => {
                large.push(Large(key, kind));
                Ok(None)
            }
            size if size <= STRING_BYTES_MAX as i64 => Ok(Some((key, kind.2, kind))),
            _ => Err(format!("it has more than {STRING_BYTES_MAX} bytes")),
        })?;
        let valued = self.step(sized, |key, kind, reply| {
            // Few fields can be long. Any other error comes again in the scan.
            if reply.is_err() && kind.0 != "string" {
                large.push(Large(key, kind));
                return Ok(None);
            }
            let words = Vec::from_iter(reply?.into_iter().map(Bytes::from));
            Ok((!words.is_empty()).then(|| (key, "PTTL", kind.3(words))))
        })?;
        Ok((self.with_lifetimes(valued)?, large))
    }

    /// Returns no item if the key has gone, or is refused.
    pub(super) fn scan(&mut self, Large(key, kind): Large) -> Result<Vec<Item>, Failure> {
        let (command, width) = match kind.0 {
            "set" => (b"SSCAN", 1),
            "zset" => (b"ZSCAN", 2),
            _ => (b"HSCAN", 2),
        };
        let (mut all, mut bytes, mut cursor) = (BTreeMap::new(), 0, b"0".to_vec());
        let count = PAGE_ELEMENTS.to_string();
        // The text of a score is longer than what the store keeps, so that makes the exact check.
        let most = if kind.0 == "zset" { STRING_BYTES_MAX } else { COLLECTION_BYTES_MAX };
        let why = loop {
            let page = match self.source.ask_one(&[
                command,
                &key.bytes,
                &cursor,
                b"COUNT",
                count.as_bytes(),
            ])? {
                Ok(page) if !page.is_empty() => page,
                other => break other.err().unwrap_or_else(|| "expected a cursor".to_owned()),
            };
            // A scan can repeat elements.
            for words in page[1..].chunks_exact(width) {
                let value = words.get(1).map(|it| Bytes::from(&it[..]));
                if all.insert(Bytes::from(&words[0][..]), value).is_none() {
                    bytes += words.iter().map(Vec::len).sum::<usize>();
                }
            }
            cursor.clone_from(&page[0]);
            if bytes + all.len() * ELEMENT_BYTES > most {
                break format!("it has more than {most} bytes");
            } else if cursor == b"0" {
                let exists = !all.is_empty();
                let value = kind.3(
                    all.into_iter().flat_map(|(name, it)| [Some(name), it]).flatten().collect(),
                );
                return self.with_lifetimes(Vec::from_iter(exists.then_some((key, "PTTL", value))));
            }
        };
        self.refused.push(format!("{key}: {why}"));
        Ok(Vec::new())
    }

    fn with_lifetimes(
        &mut self,
        valued: Vec<(Key, &'static str, Value)>,
    ) -> Result<Vec<Item>, Failure> {
        self.step(valued, |key, value, reply| {
            let ms = Some(number(reply)?).filter(|&ms| ms != -2);
            Ok(ms.map(|ms| Item { key, value, deadline_ms: ms.try_into().ok() }))
        })
    }

    /// Refuses a hash whose fields have lifetimes, because they would stay for good.
    pub(super) fn admits_fields(&mut self, item: &Item) -> Result<bool, Failure> {
        let Value::Hash(fields) = &item.value else { return Ok(true) };
        let count = fields.len().to_string();
        let mut words = vec![&b"HPTTL"[..], &item.key.bytes, b"FIELDS", count.as_bytes()];
        words.extend(fields.iter().map(|(name, _)| &name[..]));
        let admits = self.source.ask(&words)?.iter().all(|ms| ms == b"-1");
        self.refused.extend((!admits).then(|| format!("{}: its fields expire", item.key)));
        Ok(admits)
    }

    /// Sends the command of each key, and gives `take` what is known of it and the reply.
    fn step<T, U>(
        &mut self,
        keys: Vec<(Key, &'static str, T)>,
        mut take: impl FnMut(Key, T, Reply) -> Result<Option<U>, String>,
    ) -> Result<Vec<U>, Failure> {
        let replies = self.source.ask_each(keys.iter().map(|it| (it.1, &it.0.bytes[..])))?;
        let mut taken = Vec::new();
        for ((key, _, known), reply) in keys.into_iter().zip(replies) {
            match take(key.clone(), known, reply) {
                Ok(next) => taken.extend(next),
                Err(why) => self.refused.push(format!("{key}: {why}")),
            }
        }
        Ok(taken)
    }
}

fn number(reply: Reply) -> Result<i64, String> {
    integer(&reply?.concat()).ok_or_else(|| "expected a number from the server".to_owned())
}

fn sorted<T: Ord>(mut all: Vec<T>) -> Vec<T> {
    all.sort();
    all
}
