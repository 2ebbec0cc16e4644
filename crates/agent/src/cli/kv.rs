//! `tidings kv`: reads and writes keys and values of any bytes.

use std::ffi::{OsStr, OsString};
use std::io::{ErrorKind, IsTerminal, Write as _};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Subcommand;
use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde::de::IgnoredAny;
use tidings::session::Session;
use tidings_proto::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use tidings_settings::duration;
use tokio::signal::unix::{SignalKind, signal};

use super::client::{Client, refused, segment, segment_of_bytes};
use super::flags::{Json, how_many, timeout, word};
use super::progress::Progress;
use super::{
    backup, block_on, confirm, counted, follow, print, print_json, print_line, read_json,
    read_some, read_stdin, shown, table, to_json,
};
use crate::api::conflict::{Conflict, Write};
use crate::api::kv::{Entry, Key, OperationRequest};
use crate::api::watch::{Line, Record};
use crate::api::writers::Author;
use crate::failure::{Failure, print_error};
use crate::text;

#[derive(Subcommand, Debug)]
pub(crate) enum Kv {
    /// Print the value of a key.
    Get {
        key: OsString,
        /// Print all keys that start with KEY, with their values.
        #[arg(long, alias = "prefix")]
        recurse: bool,
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        /// Print the whole entry as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        session: InSession,
    },
    /// Write a key.
    #[command(alias = "set")]
    Put {
        key: OsString,
        /// The value; "-" reads standard input.
        #[arg(required_unless_present = "file", conflicts_with = "file")]
        value: Option<OsString>,
        /// Read the value from a file.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// Delete the key after this time, such as 30s.
        #[arg(long, value_name = "TIME", value_parser = word)]
        ttl: Option<String>,
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        /// Wait until this many members have the write: all, certified, quorum, a share such as
        /// 0.9, or a count.
        #[arg(long, value_name = "HOW_MANY", value_parser = how_many)]
        receipt: Option<String>,
        /// How long to wait for them, such as 5s [default: three times what an update takes to
        /// reach all nodes].
        #[arg(long, value_name = "DURATION", requires = "receipt", value_parser = timeout)]
        timeout: Option<Duration>,
        /// Count only members that have the write on disk.
        #[arg(long, requires = "receipt")]
        durable: bool,
        /// Print the token and the receipt as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        session: InSession,
    },
    /// Write a key, renew it until this command is interrupted, then delete it. This is not a lock.
    Lease {
        key: OsString,
        value: OsString,
        /// How long the key survives if this command dies, such as 30s.
        #[arg(long, value_name = "TIME", value_parser = word, default_value = "30s")]
        ttl: String,
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
    },
    /// List the writes that lost against concurrent writes, oldest first.
    Conflicts {
        #[command(flatten)]
        json: Json,
    },
    /// Change a value that merges: a counter, set, flag, register, bound or map.
    Update {
        key: OsString,
        /// assign, add, insert, remove, enable, disable, raise, lower or clear.
        #[arg(value_parser = word)]
        operation: String,
        /// The number or text that the operation needs.
        #[arg(allow_hyphen_values = true)]
        with: Option<String>,
        /// Change this field of a map.
        #[arg(long, value_name = "NAME")]
        field: Option<String>,
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        #[command(flatten)]
        session: InSession,
    },
    /// Delete a key.
    #[command(aliases = ["rm", "del"])]
    Delete {
        key: OsString,
        /// Delete every key that starts with KEY.
        #[arg(long)]
        recurse: bool,
        /// Print the keys that would be deleted, without deleting them.
        #[arg(long, requires = "recurse")]
        dry_run: bool,
        /// Do not ask on a terminal before deleting all keys of the keyspace.
        #[arg(long, short, requires = "recurse")]
        yes: bool,
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        #[command(flatten)]
        session: InSession,
    },
    /// List the keys that start with a prefix.
    #[command(alias = "ls")]
    List {
        #[arg(default_value = "")]
        prefix: OsString,
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        /// Print the entries as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        session: InSession,
    },
    /// Print the keys that start with a prefix in the format of `consul kv export`.
    Export(backup::Export),
    /// Write the keys of an export from Tidings or Consul.
    Import(backup::Import),
    /// Print every change of the keys that start with a prefix.
    Watch {
        /// Print the existing keys first, then every later change, without a gap.
        #[arg(long)]
        initial: bool,
        #[arg(default_value = "")]
        prefix: OsString,
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
}

/// The client session of a command.
#[derive(clap::Args, Debug)]
pub(crate) struct InSession {
    /// A session token, or a file that stores it (created if missing).
    /// The command never reads data older than what the session has seen.
    #[arg(long, value_name = "SESSION|FILE")]
    session: Option<String>,
}

pub(crate) fn run(agent: &Client, command: Kv) -> Result<(), Failure> {
    match &command {
        Kv::Get { key, recurse: false, .. }
        | Kv::Put { key, .. }
        | Kv::Lease { key, .. }
        | Kv::Update { key, .. } => check_key(key)?,
        Kv::Delete { key, recurse: false, .. } => check_key(key)?,
        Kv::Get { .. }
        | Kv::Delete { .. }
        | Kv::List { .. }
        | Kv::Watch { .. }
        | Kv::Conflicts { .. }
        | Kv::Export(_)
        | Kv::Import(_) => {}
    }
    let kept = SessionFile::of(&command)?;
    let session = kept.as_ref().map(|kept| kept.text.clone());
    let agent = &agent.in_session(session);
    execute(agent, command)?;
    match (kept, agent.session()) {
        (Some(kept), Some(text)) => kept.keep(&text),
        _ => Ok(()),
    }
}

/// A client session and the file that keeps it.
struct SessionFile {
    text: String,
    file: Option<PathBuf>,
}

impl SessionFile {
    fn of(command: &Kv) -> Result<Option<SessionFile>, Failure> {
        let (Kv::Get { session, .. }
        | Kv::Put { session, .. }
        | Kv::Update { session, .. }
        | Kv::Delete { session, .. }
        | Kv::List { session, .. }) = command
        else {
            return Ok(None);
        };
        let Some(named) = &session.session else { return Ok(None) };
        if text::trim(named).parse::<Session>().is_ok() {
            return Ok(Some(SessionFile { text: text::trim(named).to_owned(), file: None }));
        }
        let text = match text::read(Path::new(named)) {
            Ok(text) => text.trim().to_owned(),
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            Err(error) => {
                let expected = "expected a session or a readable file";
                return Err(Failure::Misuse(format!("--session {named:?}: {error}: {expected}")));
            }
        };
        if !text.is_empty() {
            text.parse::<Session>()
                .map_err(|error| Failure::Misuse(format!("--session {named:?}: {error}")))?;
        }
        Ok(Some(SessionFile { text, file: Some(named.into()) }))
    }

    /// Saves the session in its file, or prints it on standard error.
    fn keep(&self, text: &str) -> Result<(), Failure> {
        let Some(file) = &self.file else {
            print_note(&format!("session {text}"));
            return Ok(());
        };
        std::fs::write(file, format!("{text}\n"))
            .map_err(|error| Failure::Failed(format!("--session {:?}: {error}", file.display())))
    }
}

fn execute(agent: &Client, command: Kv) -> Result<(), Failure> {
    match command {
        Kv::Get { key, recurse: true, keyspace, json, .. } => {
            block_on(list(agent, &keyspace, &key, json, true))
        }
        Kv::Get { key, keyspace, json, .. } => fetch(agent, &keyspace, &key, json),
        Kv::Put { key, value, file, ttl, keyspace, receipt, timeout, durable, json, .. } => {
            let lifetime = ttl.as_deref().map(lifetime).transpose()?;
            let value = match (value, file) {
                (_, Some(file)) => read_file(&file)?,
                (Some(value), None) if value == "-" => read_stdin()?,
                (Some(value), None) => value.into_vec(),
                (None, None) => Vec::new(),
            };
            if value.len() > VALUE_BYTES_MAX {
                let text = format!("VALUE is too long: expected at most {VALUE_BYTES_MAX} bytes");
                return Err(Failure::Misuse(text));
            }
            let url = path(&keyspace, &key);
            let url = lifetime.map_or(url.clone(), |it| format!("{url}?ttl={}", millis(it)));
            if let Some(receipt) = receipt {
                let wanted = (receipt.as_str(), timeout, durable);
                return super::receipt::put(agent, &url, value, wanted, json);
            }
            let written = block_on(agent.put(&url, value))?;
            if json { print_json(&written) } else { confirm("written") }
        }
        Kv::Lease { key, value, ttl, keyspace } => {
            block_on(hold(agent, &path(&keyspace, &key), value.into_vec(), lifetime(&ttl)?))
        }
        Kv::Export(flags) => backup::export(agent, flags),
        Kv::Import(flags) => backup::import(agent, flags),
        Kv::Conflicts { json } => list_conflicts(agent, json.json),
        Kv::Update { key, operation, with, field, keyspace, .. } => {
            let asked = to_json(&asked(operation, with, field)?)?;
            let url = path(&keyspace, &key);
            let answer = block_on(agent.answer(Method::PATCH, &url, asked.into()))?;
            if answer.status.is_success() {
                return Ok(());
            }
            Err(refused(answer.status, String::from_utf8_lossy(&answer.body).into_owned()))
        }
        Kv::Delete { key, dry_run: true, keyspace, .. } => {
            block_on(list(agent, &keyspace, &key, false, false))
        }
        Kv::Delete { key, recurse: true, keyspace, yes, .. } => {
            block_on(delete_all(agent, &keyspace, &key, yes))
        }
        Kv::Delete { key, keyspace, .. } => {
            block_on(agent.delete(&path(&keyspace, &key)))?;
            confirm(&format!("deleted {}", shown(key.as_bytes())))
        }
        Kv::List { prefix, keyspace, json, .. } => {
            block_on(list(agent, &keyspace, &prefix, json, false))
        }
        Kv::Watch { prefix, keyspace, json, initial } => {
            follow(watch(agent, &keyspace, &prefix, json, initial))
        }
    }
}

fn fetch(agent: &Client, keyspace: &str, key: &OsStr, json: bool) -> Result<(), Failure> {
    let query = if json { "" } else { "?raw" };
    let url = format!("{}{query}", path(keyspace, key));
    let answer = block_on(agent.answer(Method::GET, &url, Bytes::new()))?;
    match answer.status {
        // With a text in the answer, it is the keyspace that does not exist.
        StatusCode::NOT_FOUND if answer.body.is_empty() => {
            Err(Failure::Failed(format!("key {}: not found", shown(key.as_bytes()))))
        }
        status if !status.is_success() => {
            Err(refused(status, String::from_utf8_lossy(&answer.body).into_owned()))
        }
        _ if json => print_json(&answer.body),
        _ => {
            print(&answer.body)?;
            let line_end = std::io::stdout().is_terminal() && !answer.body.ends_with(b"\n");
            if line_end { print(b"\n") } else { Ok(()) }
        }
    }
}

/// The operation as JSON, with numbers as numbers.
fn asked(
    operation: String,
    with: Option<String>,
    field: Option<String>,
) -> Result<OperationRequest, Failure> {
    let with = match (operation.as_str(), with) {
        ("add" | "raise" | "lower", Some(text)) => {
            let number: i64 = text.trim().parse().map_err(|_| {
                Failure::Misuse(format!("WITH {text:?}: expected a 64-bit integer"))
            })?;
            Some(number.into())
        }
        (_, with) => with.map(Into::into),
    };
    Ok(OperationRequest { r#do: operation, with, field, kind: None, read: None })
}

fn lifetime(text: &str) -> Result<Duration, Failure> {
    let known = duration::parse(text).filter(|it| !it.is_zero());
    known.ok_or_else(|| {
        Failure::Misuse(format!("--ttl {text:?}: expected a duration of 1ms or more, such as 30s"))
    })
}

fn millis(lifetime: Duration) -> String {
    format!("{}ms", lifetime.as_millis())
}

/// Renews the key three times per lifetime, so two renewals may fail.
async fn hold(
    agent: &Client,
    url: &str,
    value: Vec<u8>,
    lifetime: Duration,
) -> Result<(), Failure> {
    let renewal = format!("{url}?ttl={}", millis(lifetime));
    agent.put(&renewal, value.clone()).await?;
    print_note("key written; renewing it until interrupted");
    let mut ended = signal(SignalKind::terminate())
        .map_err(|error| Failure::Failed(format!("signals: {error}")))?;
    loop {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => break,
            _ = ended.recv() => break,
            () = tokio::time::sleep(lifetime / 3) => {}
        }
        let renewed = match is_replaced(agent, url, &value).await {
            Ok(false) => agent.put(&renewal, value.clone()).await,
            Ok(true) => Err(Failure::Failed("the key has another value now".to_owned())),
            Err(failure) => Err(failure),
        };
        match renewed {
            Err(Failure::Failed(text)) => print_note(&format!("not renewed: {text}")),
            renewed => renewed.map(|_| ())?,
        }
    }
    if !is_replaced(agent, url, &value).await? {
        agent.delete(url).await?;
    }
    Ok(())
}

/// Whether the key has another value than that of the lease.
async fn is_replaced(agent: &Client, url: &str, own: &[u8]) -> Result<bool, Failure> {
    let answer = agent.answer(Method::GET, &format!("{url}?raw"), Bytes::new()).await?;
    match answer.status {
        StatusCode::OK => Ok(answer.body != own),
        StatusCode::NOT_FOUND => Ok(false),
        status => Err(refused(status, String::from_utf8_lossy(&answer.body).into_owned())),
    }
}

fn list_conflicts(agent: &Client, json: bool) -> Result<(), Failure> {
    let body = block_on(agent.get("/v1/tidings/conflicts"))?;
    if json {
        return print_json(&body);
    }
    let conflicts: Vec<Conflict> = read_json(&body)?;
    let row = |lost: Conflict| {
        let value = lost.value.map(|value| BASE64_STANDARD.decode(value).unwrap_or_default());
        let name = |write: Write| {
            let Author { node, writer } = write.dot.by;
            format!("{}:{}", if writer.is_empty() { node } else { writer }, write.dot.seq)
        };
        vec![
            super::plain(&lost.keyspace),
            shown(&lost.key.into_bytes()),
            value.map_or("(delete)".to_owned(), |value| shown(&value).chars().take(40).collect()),
            name(lost.discarded),
            lost.kept.map_or("(an old delete)".to_owned(), name),
        ]
    };
    let rows: Vec<_> = conflicts.into_iter().map(row).collect();
    print_line(&table(&["KEYSPACE", "KEY", "LOST", "WRITE", "LOST TO"], rows))
}

async fn delete_all(
    agent: &Client,
    keyspace: &str,
    prefix: &OsStr,
    yes: bool,
) -> Result<(), Failure> {
    // Some keyspaces refuse a read at times, which must not prevent the delete.
    let keys = under(agent, keyspace, prefix, "keys").await;
    let count = keys.and_then(|keys| read_json::<Vec<IgnoredAny>>(&keys)).ok().map(|it| it.len());
    let keys = count.map_or("all keys".to_owned(), |count| counted(count, "key"));
    if prefix.is_empty() && !yes && count != Some(0) {
        ask_first(&format!("Delete everything in the keyspace {keyspace:?} ({keys})?"))?;
    }
    let url = format!("{}?recurse", path(keyspace, prefix));
    Progress::new().during(&format!("deleting {keys}"), agent.patient().delete(&url)).await?;
    let count = count.map_or(String::new(), |count| format!(" ({count})"));
    confirm(&format!("deleted all keys that start with {}{count}", shown(prefix.as_bytes())))
}

/// Fails unless the user agrees. Without a terminal, there is nobody to ask.
fn ask_first(question: &str) -> Result<(), Failure> {
    let (input, mut output) = (std::io::stdin(), std::io::stderr());
    if !input.is_terminal() || !output.is_terminal() {
        return Ok(());
    }
    let mut answer = String::new();
    write!(output, "{question} [y/N] ")
        .and_then(|()| input.read_line(&mut answer))
        .map_err(|error| Failure::Failed(format!("terminal: {error}")))?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::Failed("nothing was deleted".to_owned())),
    }
}

/// The keys (`keys`) or the entries (`recurse`) with this prefix, as a list in JSON.
async fn under(
    agent: &Client,
    keyspace: &str,
    prefix: &OsStr,
    query: &str,
) -> Result<Bytes, Failure> {
    let url = format!("{}?{query}", path(keyspace, prefix));
    let answer = agent.answer(Method::GET, &url, Bytes::new()).await?;
    match answer.status {
        StatusCode::NOT_FOUND if answer.body.is_empty() => Ok(Bytes::from_static(b"[]")),
        status if status.is_success() => Ok(answer.body),
        status => Err(refused(status, String::from_utf8_lossy(&answer.body).into_owned())),
    }
}

async fn list(
    agent: &Client,
    keyspace: &str,
    prefix: &OsStr,
    json: bool,
    values: bool,
) -> Result<(), Failure> {
    let body = under(agent, keyspace, prefix, "recurse").await?;
    if json {
        return print_json(&body);
    }
    let entries: Vec<Entry> = read_json(&body)?;
    for entry in entries {
        let key = shown(&Key { key: Some(entry.key), key_b64: entry.key_b64 }.into_bytes());
        let value = BASE64_STANDARD.decode(entry.value.unwrap_or_default()).unwrap_or_default();
        print_line(&if values { format!("{key} = {}", shown(&value)) } else { key })?;
    }
    Ok(())
}

async fn watch(
    agent: &Client,
    keyspace: &str,
    prefix: &OsStr,
    json: bool,
    initial: bool,
) -> Result<(), Failure> {
    let mut events = agent.events("/v1/tidings/watch?types=key").await?;
    if initial {
        events.next().await?; // the snapshot of the members shows that the watch has begun
        list(agent, keyspace, prefix, json, true).await?;
    }
    loop {
        let line = events.next().await?;
        let (changed, key, value) = match read_json::<Line>(&line)?.record {
            Record::Key { keyspace, key, value, .. } => (keyspace, key.into_bytes(), value),
            Record::Lagged { .. } => {
                print_note("some changes were lost: list the keys again");
                continue;
            }
            _ => continue,
        };
        if changed != keyspace || !key.starts_with(prefix.as_bytes()) {
            continue;
        }
        if json {
            print_json(&line)?;
        } else {
            let value = value.map(|value| BASE64_STANDARD.decode(value).unwrap_or_default());
            match value {
                Some(value) => print_line(&format!("{} = {}", shown(&key), shown(&value)))?,
                None => print_line(&format!("{} deleted", shown(&key)))?,
            }
        }
    }
}

fn print_note(text: &str) {
    print_error(text);
}

fn path(keyspace: &str, key: &OsStr) -> String {
    format!("/v1/tidings/kv/{}/{}", segment(keyspace), segment_of_bytes(key.as_bytes()))
}

/// Checks the length of a key here, so the error does not need an agent.
fn check_key(key: &OsStr) -> Result<(), Failure> {
    match key.len() {
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => {
            let start: String = shown(key.as_bytes()).chars().take(40).collect();
            Err(Failure::Misuse(format!(
                "KEY {start:?} of {bytes} bytes: expected 1 to {KEY_BYTES_MAX} bytes"
            )))
        }
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, Failure> {
    std::fs::File::open(path).and_then(read_some).map_err(|error| {
        Failure::Misuse(format!("--file {:?}: {error}: expected a readable file", path.display()))
    })
}
