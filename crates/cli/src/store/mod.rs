//! `tidings store`: reads and writes the keys of the partitioned store, and backs them up.

pub(crate) mod backup;
mod conflicts;
mod import;
mod list;

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tidings_server::api::store::{ACKS, EPOCH, HINTS, KIND, TTL_MS, WARNING};
use tidings_server::failure::{Failure, print_error};
use tidings_store::limits::DATABASES;

use super::client::{Answer, Client, segment, segment_of_bytes};
use super::flags::{Json, read_value, word};
use super::input::read_json;
use super::output::{confirm, counted, print_json, shown, to_json};
use super::running::block_on;
use super::value::print_value;

#[derive(clap::Subcommand, Debug)]
pub(crate) enum Store {
    /// Print the value of a key; a set or a hash as JSON.
    Get {
        /// The key, such as session/7.
        key: OsString,
        /// Print the value, its elements or its fields in Base64.
        #[arg(long)]
        base64: bool,
        #[command(flatten)]
        quorums: Quorums,
        #[command(flatten)]
        output: Json,
    },
    /// Write a key.
    Put {
        /// The key, such as session/7.
        key: OsString,
        /// The value; "-" reads standard input.
        #[arg(required_unless_present = "file", conflicts_with = "file")]
        value: Option<OsString>,
        /// Read the value from a file.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// Let the key expire after this time, such as 30s.
        #[arg(long, value_name = "TIME", value_parser = word)]
        ttl: Option<String>,
        #[command(flatten)]
        quorums: Quorums,
    },
    /// Delete a key.
    Delete {
        /// The key, such as session/7.
        key: OsString,
        #[command(flatten)]
        quorums: Quorums,
    },
    /// List the keys, in no order. This reads the whole store, even with a prefix.
    List(list::Flags),
    /// List or resolve conflicts in which an older value may have replaced a write. They can follow
    /// a restore, and each agent shows only those of its own replicas.
    Conflicts(conflicts::Flags),
    /// Save only the keys of the store. `tidings backup` saves everything.
    Backup {
        /// The file, which is replaced only by a complete backup; "-" is standard output.
        file: PathBuf,
    },
    /// Restore the keys of a backup. Other keys stay as they are.
    Restore {
        /// The file; "-" reads standard input.
        file: PathBuf,
        /// Only check the file and count its keys. This needs no agent.
        #[arg(long)]
        dry_run: bool,
    },
    /// Copy the keys of a running Redis or Valkey, with their databases and TTLs.
    Import(import::Flags),
}

#[derive(clap::Args, Debug)]
pub(crate) struct Quorums {
    /// How many replicas have to answer a read [default: a majority].
    #[arg(long, short, value_name = "R")]
    read_quorum: Option<u8>,
    /// How many replicas have to store a write [default: a majority].
    #[arg(long, short, value_name = "W")]
    write_quorum: Option<u8>,
    /// Use a sloppy quorum: other members stand in for unresponsive replicas. Reads may then be
    /// stale.
    #[arg(long)]
    sloppy: bool,
    #[command(flatten)]
    database: Database,
}

#[derive(clap::Args, Debug)]
struct Database {
    /// The database, as in SELECT of Redis [default: 0].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(..DATABASES as i64))]
    db: Option<u8>,
}

pub(crate) fn run(agent: &Client, command: Store) -> Result<(), Failure> {
    match command {
        Store::Get { key, base64, quorums, output } => {
            let path = format!("{}&base64={base64}", quorums.path(&key));
            let answer = send(agent, Method::GET, &path, Bytes::new())?;
            if answer.status == StatusCode::NOT_FOUND {
                return Err(Failure::Failed(format!("key {}: not found", shown(key.as_bytes()))));
            }
            if output.json { print_json(&described(&answer)?) } else { print_value(&answer.body) }
        }
        Store::Put { key, value, file, ttl, quorums } => {
            let ttl = ttl.map(|ttl| format!("&ttl={}", segment(&ttl))).unwrap_or_default();
            let (path, value) = (quorums.path(&key) + &ttl, read_value(value, file)?);
            confirm(&format!("written {}", copies(&send(agent, Method::PUT, &path, value.into())?)))
        }
        Store::Delete { key, quorums } => {
            let answer = send(agent, Method::DELETE, &quorums.path(&key), Bytes::new())?;
            match read_json(&answer.body)? {
                true => confirm(&format!("deleted {}", copies(&answer))),
                false => confirm("the key had no value"),
            }
        }
        Store::Import(flags) => import::run(agent, &flags),
        Store::List(flags) => list::run(agent, &flags),
        Store::Conflicts(flags) => conflicts::run(agent, &flags),
        Store::Backup { file } => backup::save(agent, &file),
        Store::Restore { file, dry_run } => {
            if !dry_run {
                crate::origin::check_file(agent, &file);
            }
            backup::restore(agent, &file, dry_run)
        }
    }
}

impl Quorums {
    fn path(&self, key: &OsStr) -> String {
        let quorum = if self.sloppy { "sloppy" } else { "strict" };
        let numbers = [("r", self.read_quorum), ("w", self.write_quorum), ("db", self.database.db)];
        let numbers = numbers.into_iter().filter_map(|(name, it)| Some(format!("&{name}={}", it?)));
        // Unlike the path, the parameter can hold the empty key.
        let key = segment_of_bytes(key.as_bytes());
        format!("/v1/tidings/store/?key={key}&quorum={quorum}{}", numbers.collect::<String>())
    }
}

/// Fails unless the store has served the request, which includes a key that is not found.
fn send(agent: &Client, method: Method, path: &str, body: Bytes) -> Result<Answer, Failure> {
    let answer = block_on(agent.answer(method, path, body))?;
    if !answer.headers.contains_key(EPOCH) {
        return Err(answer.refusal());
    }
    if let Some(warning) = header(&answer, WARNING) {
        print_error(warning);
    }
    Ok(answer)
}

fn header<'a>(answer: &'a Answer, name: &str) -> Option<&'a str> {
    answer.headers.get(name)?.to_str().ok()
}

fn number(answer: &Answer, name: &str) -> Option<u64> {
    header(answer, name)?.parse().ok()
}

fn copies(answer: &Answer) -> String {
    let owners = counted(number(answer, ACKS).unwrap_or(0), "replica");
    match number(answer, HINTS).unwrap_or(0) {
        0 => format!("at {owners}"),
        hints => format!("at {owners} and {}", counted(hints, "other member")),
    }
}

/// The value with its headers as one object. Bytes that are not UTF-8 are under `value_b64`.
fn described(answer: &Answer) -> Result<Vec<u8>, Failure> {
    let kind = header(answer, KIND);
    let (name, value): (_, Value) = match (kind, std::str::from_utf8(&answer.body)) {
        (Some("bytes"), Ok(text)) => ("value", text.into()),
        (Some("bytes"), Err(_)) => ("value_b64", BASE64_STANDARD.encode(&answer.body).into()),
        _ => ("value", read_json(&answer.body)?),
    };
    let [ttl_ms, epoch, acks, hints] = [TTL_MS, EPOCH, ACKS, HINTS].map(|it| number(answer, it));
    to_json(&json!({
        "kind": kind, name: value, "ttl_ms": ttl_ms, "epoch": epoch, "acks": acks, "hints": hints,
    }))
}
