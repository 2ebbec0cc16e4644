//! `tidings kv`: reads and writes keys and values of any bytes.

mod delete;
mod lists;
mod space;
mod watch;

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Subcommand};
use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use tidings::session::Session;
use tidings_proto::limits::KEY_BYTES_MAX;
use tidings_server::api::kv::OperationRequest;
use tidings_server::failure::ErrorCode;
use tidings_server::failure::{Failure, print_error};
use tidings_server::text;
use tidings_settings::duration;
use tokio::signal::unix::{SignalKind, signal};

use self::lists::Search;
use self::space::Space;
use super::backup;
use super::client::Client;
use super::flags::{Json, Site, SiteToRead, how_many, read_value, timeout, word};
use super::output::{confirm, print_json, shown, to_json};
use super::running::{block_on, follow};
use super::value::print_value;

#[derive(Subcommand, Debug)]
#[command(after_help = "\
    Keys under a strong prefix go to the Raft log. For them, --ttl, --receipt, `lease` and \
    `update` are refused, and `watch` may skip a value that is replaced at once.\n\n\
    With --dc, a command acts in another site, and refuses --keyspace, --ttl, --receipt, \
    --session and --gossip-only.")]
pub(crate) enum Kv {
    /// Print the value of a key.
    #[command(group = not_with_dc(&["keyspace", "gossip_only", "session"]))]
    Get {
        /// The key, such as app/config.
        key: OsString,
        /// Print all keys that start with KEY, with their values.
        #[arg(long, alias = "prefix")]
        recurse: bool,
        /// The keyspace; `tidings keyspace list` shows all.
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        #[command(flatten)]
        side: Side,
        /// Print the whole entry as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        session: InSession,
        #[command(flatten)]
        from: SiteToRead,
    },
    /// Write a key.
    #[command(group = not_with_dc(&["keyspace", "ttl", "receipt", "timeout", "durable", "session"]))]
    Put {
        /// The key, such as app/config.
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
        /// The keyspace; `tidings keyspace list` shows all.
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        /// Wait until this many members have the write: all, certified, quorum, a share such as
        /// 0.9, or a count.
        #[arg(long, value_name = "HOW_MANY", value_parser = how_many)]
        receipt: Option<String>,
        /// How long to wait for them, such as 5s [default: three times as long as an update takes
        /// to reach all nodes].
        #[arg(long, value_name = "DURATION", requires = "receipt", value_parser = timeout)]
        timeout: Option<Duration>,
        /// Count only members that have the write on disk.
        #[arg(long, requires = "receipt")]
        durable: bool,
        /// Write a strong key only if its ModifyIndex, which `get --json` shows, is INDEX; with 0,
        /// only if it does not exist.
        #[arg(long, value_name = "INDEX", conflicts_with_all = ["ttl", "receipt"])]
        cas: Option<u64>,
        /// Print the token and the receipt as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        session: InSession,
        #[command(flatten)]
        site: Site,
    },
    /// Write a key, renew it until this command is interrupted, then delete it. This is not a lock;
    /// `tidings lock` is.
    Lease {
        /// The key, such as app/config.
        key: OsString,
        /// The value that the key has while this command runs.
        value: OsString,
        /// How long the key survives if this command dies, such as 30s.
        #[arg(long, value_name = "TIME", value_parser = word, default_value = "30s")]
        ttl: String,
        /// The keyspace; `tidings keyspace list` shows all.
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
    },
    /// List the writes that lost against concurrent writes, oldest first.
    Conflicts {
        #[command(flatten)]
        search: Search,
        #[command(flatten)]
        json: Json,
    },
    /// Update a CRDT: a counter, set, flag, register, max, min or map.
    Update {
        /// The key, such as app/config.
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
        /// Refused, because `--dc=SITE` would otherwise pass for WITH, and be written here.
        #[arg(long, alias = "datacenter", hide = true, value_name = "SITE")]
        #[arg(value_parser = |_: &str| Err::<String, _>("values that merge end at their site"))]
        dc: Option<String>,
        /// The keyspace; `tidings keyspace list` shows all.
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        #[command(flatten)]
        session: InSession,
    },
    /// Delete a key.
    #[command(group = not_with_dc(&["keyspace", "gossip_only", "session"]))]
    Delete {
        /// The key, such as app/config.
        key: OsString,
        /// Delete every key that starts with KEY.
        #[arg(long)]
        recurse: bool,
        /// Delete a strong key only if its ModifyIndex is INDEX.
        #[arg(long, value_name = "INDEX", conflicts_with_all = ["recurse", "gossip_only"])]
        cas: Option<u64>,
        #[command(flatten)]
        side: Side,
        /// Print the keys that would be deleted, without deleting them.
        #[arg(long, requires = "recurse")]
        dry_run: bool,
        /// Do not ask on a terminal before deleting a held lock, or all keys of the keyspace.
        #[arg(long, short)]
        yes: bool,
        /// The keyspace; `tidings keyspace list` shows all.
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        #[command(flatten)]
        session: InSession,
        #[command(flatten)]
        site: Site,
    },
    /// List the keys that start with a prefix.
    #[command(group = not_with_dc(&["keyspace", "gossip_only", "session"]))]
    List {
        /// Only keys that start with this.
        #[arg(default_value = "")]
        prefix: OsString,
        #[command(flatten)]
        search: Search,
        /// The keyspace; `tidings keyspace list` shows all.
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        #[command(flatten)]
        side: Side,
        /// Print the entries as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        session: InSession,
        #[command(flatten)]
        from: SiteToRead,
    },
    /// Save only keys, flags and the policies of keyspaces, as a snapshot. `tidings backup` also
    /// saves ACLs and the store.
    Backup(backup::SaveSnapshot),
    /// Write the content of a snapshot to the running cluster. Other keys stay as they are.
    Restore(backup::RestoreSnapshot),
    /// Print the keys that start with a prefix in the format of `consul kv export`.
    Export(backup::Export),
    /// Write the keys of an export from Tidings or Consul.
    Import(backup::Import),
    /// Print every change of the keys that start with a prefix.
    #[command(group = not_with_dc(&["keyspace"]))]
    Watch {
        /// Print the existing keys first, then every later change, without a gap.
        #[arg(long)]
        initial: bool,
        /// Only keys that start with this.
        #[arg(default_value = "")]
        prefix: OsString,
        /// The keyspace; `tidings keyspace list` shows all.
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        from: SiteToRead,
    },
}

#[derive(clap::Args, Debug, Default)]
pub(crate) struct Side {
    /// Ignore the Raft log, and use gossip keys, even under strong prefixes.
    #[arg(long)]
    gossip_only: bool,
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
        | Kv::Backup(_)
        | Kv::Restore(_)
        | Kv::Export(_)
        | Kv::Import(_) => {}
    }
    let kept = SessionFile::of(&command)?;
    let session = kept.as_ref().map(|kept| kept.text.clone());
    let agent = &in_site(agent, &command).in_session(session);
    execute(agent, command)?;
    match (kept, agent.session()) {
        (Some(kept), Some(text)) => kept.keep(&text),
        _ => Ok(()),
    }
}

/// Runs `tidings trace`, and explains why it cannot find a key.
pub(crate) fn trace(agent: &Client, flags: &super::receipt::Trace) -> Result<(), Failure> {
    let key = flags.key.as_bytes();
    match super::receipt::trace(agent, flags) {
        Err(Failure::Refused(ErrorCode::UnknownKey, _))
            if block_on(Space::ask(agent, &flags.keyspace))?.is_strong(key) =>
        {
            Err(Failure::Failed(format!(
                "key {}: strong keys have no trace, because they are in the Raft log; \
                 `tidings consensus status` shows how much of it each voter has",
                shown(key)
            )))
        }
        Err(Failure::Refused(ErrorCode::UnknownKey, text)) => Err(Failure::Failed(format!(
            "{text}, and this agent remembers no delete of it; \
             if it has restarted or was away, ask another agent"
        ))),
        traced => traced,
    }
}

/// Only Consul's route for keys leads to other sites, and it lacks what these flags need.
fn not_with_dc(flags: &[&'static str]) -> ArgGroup {
    ArgGroup::new("elsewhere").arg("dc").conflicts_with_all(flags)
}

fn in_site(agent: &Client, command: &Kv) -> Client {
    match command {
        Kv::Get { from, .. } | Kv::List { from, .. } | Kv::Watch { from, .. } => {
            agent.in_site(from.site.dc.as_deref(), from.stale)
        }
        Kv::Put { site, .. } | Kv::Delete { site, .. } => agent.in_site(site.dc.as_deref(), false),
        _ => agent.clone(),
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
    let space = |keyspace: &str, Side { gossip_only }| match gossip_only {
        true => Ok(Space::of_gossip(agent, keyspace)),
        false => block_on(Space::ask(agent, keyspace)),
    };
    match command {
        Kv::Get { key, recurse: true, keyspace, json, side, .. } => {
            block_on(lists::keys(&space(&keyspace, side)?, &key, &Search::default(), json, true))
        }
        Kv::Get { key, keyspace, json, side, .. } => fetch(&space(&keyspace, side)?, &key, json),
        Kv::Put {
            key, value, file, ttl, keyspace, receipt, timeout, durable, cas, json, ..
        } => {
            let lifetime = ttl.as_deref().map(lifetime).transpose()?;
            let value = read_value(value, file)?;
            let space = space(&keyspace, Side::default())?;
            if space.is_strong(key.as_bytes()) && (lifetime.is_some() || receipt.is_some()) {
                return Err(Failure::Misuse(STRONG_REFUSES.to_owned()));
            }
            space.warn_of_slash(key.as_bytes());
            let url = space.path(&key);
            let url = lifetime.map_or(url.clone(), |it| format!("{url}?ttl={}", millis(it)));
            if let Some(receipt) = receipt {
                let wanted = (receipt.as_str(), timeout, durable);
                return super::receipt::put(agent, &url, value, wanted, json);
            }
            let written = change(&space, Method::PUT, &url, value, cas)?;
            if json { print_json(&written) } else { confirm("written") }
        }
        Kv::Lease { key, value, ttl, keyspace } => {
            let (lifetime, space) = (lifetime(&ttl)?, space(&keyspace, Side::default())?);
            block_on(hold(agent, &gossip_path(&space, &key)?, value.into_vec(), lifetime))
        }
        Kv::Backup(flags) => backup::save_snapshot(agent, flags),
        Kv::Restore(flags) => backup::restore_snapshot(agent, flags),
        Kv::Export(flags) => backup::export(agent, flags),
        Kv::Import(flags) => backup::import(agent, flags),
        Kv::Conflicts { search, json } => lists::conflicts(agent, &search, json.json),
        Kv::Update { key, operation, with, field, keyspace, .. } => {
            let asked = to_json(&asked(operation, with, field)?)?;
            let url = gossip_path(&space(&keyspace, Side::default())?, &key)?;
            block_on(agent.call(Method::PATCH, &url, asked.into())).map(|_| ())
        }
        Kv::Delete { key, dry_run: true, keyspace, side, .. } => {
            block_on(lists::keys(&space(&keyspace, side)?, &key, &Search::default(), false, false))
        }
        Kv::Delete { key, recurse: true, keyspace, yes, side, .. } => {
            block_on(delete::all(&space(&keyspace, side)?, &key, yes))
        }
        Kv::Delete { key, keyspace, cas, side, yes, .. } => {
            delete::one(&space(&keyspace, side)?, &key, cas, yes)
        }
        Kv::List { prefix, search, keyspace, json, side, .. } => {
            block_on(lists::keys(&space(&keyspace, side)?, &prefix, &search, json, false))
        }
        Kv::Watch { prefix, keyspace, json, initial, .. } => {
            follow(watch::watch(space(&keyspace, Side::default())?, &prefix, json, initial))
        }
    }
}

const STRONG_REFUSES: &str = "the key is under a strong prefix: it cannot expire or merge, and \
    needs no receipt, because a majority of the voters stores each write before it succeeds";

/// The path for what only gossip can do.
fn gossip_path(space: &Space, key: &OsStr) -> Result<String, Failure> {
    space.warn_of_slash(key.as_bytes());
    match space.is_strong(key.as_bytes()) {
        true => Err(Failure::Misuse(STRONG_REFUSES.to_owned())),
        false => Ok(space.path(key)),
    }
}

/// Writes or deletes a key, with `cas` only if it has this index.
fn change(
    space: &Space,
    method: Method,
    url: &str,
    value: Vec<u8>,
    cas: Option<u64>,
) -> Result<Bytes, Failure> {
    let url = cas.map_or(url.to_owned(), |index| format!("{url}?cas={index}"));
    let answer = block_on(space.agent.answer(method, &url, value.into()))?;
    if cas.is_some() && answer.status == StatusCode::NOT_IMPLEMENTED {
        return Err(Failure::Failed(format!(
            "--cas needs a strong key: {}",
            space.strong_advice()
        )));
    }
    let answer = answer.into_body()?;
    let why = match cas.filter(|_| answer.trim_ascii() == b"false") {
        None => return Ok(answer),
        Some(0) => "the key exists".to_owned(),
        Some(index) => format!("the ModifyIndex of the key is not {index}"),
    };
    Err(Failure::Failed(format!("--cas: {why}, so nothing was changed")))
}

fn fetch(space: &Space, key: &OsStr, json: bool) -> Result<(), Failure> {
    let query = if json { "" } else { "?raw" };
    let (agent, url) = (&space.agent, format!("{}{query}", space.path(key)));
    let answer = block_on(agent.answer(Method::GET, &url, Bytes::new()))?;
    match answer.status {
        // With a text in the answer, it is the keyspace that does not exist.
        StatusCode::NOT_FOUND if answer.body.is_empty() => {
            let is_folder = key.as_bytes().ends_with(b"/");
            let advice = if is_folder { "; --recurse reads the keys below it" } else { "" };
            Err(Failure::Failed(format!("key {}: not found{advice}", shown(key.as_bytes()))))
        }
        status if !status.is_success() => Err(answer.refusal()),
        _ if json => print_json(&answer.body),
        _ => print_value(&answer.body),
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
    format!("{}ms", lifetime.as_nanos().div_ceil(1_000_000))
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
            Err(Failure::Failed(text) | Failure::Refused(_, text)) => {
                print_note(&format!("not renewed: {text}"));
            }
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
        _ => Err(answer.refusal()),
    }
}

fn print_note(text: &str) {
    print_error(text);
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
