//! Functions that all commands share, to run them and to print results.

#[cfg(feature = "lab")]
pub(crate) mod advise;
pub(crate) mod agent;
pub(crate) mod aggregate;
pub(crate) mod anomalies;
pub(crate) mod backup;
pub(crate) mod config;
pub(crate) mod demo;
pub(crate) mod event;
pub(crate) mod flag;
pub(crate) mod force_leave;
pub(crate) mod help;
pub(crate) mod join;
pub(crate) mod keygen;
pub(crate) mod keys;
pub(crate) mod keyspace;
pub(crate) mod kv;
pub(crate) mod leave;
pub(crate) mod manual;
pub(crate) mod members;
pub(crate) mod monitor;
#[cfg(feature = "lab")]
pub(crate) mod plan;
mod progress;
pub(crate) mod receipt;
pub(crate) mod reload;
pub(crate) mod rtt;
pub(crate) mod services;
#[cfg(feature = "lab")]
pub(crate) mod sim;
pub(crate) mod status;
pub(crate) mod tags;
pub(crate) mod why;

use std::io::{ErrorKind, IsTerminal, Read, Write};

use rustix::event::{PollFd, PollFlags};
use rustix::io::Errno;
use serde::de::DeserializeOwned;
use tidings_proto::limits::VALUE_BYTES_MAX;
use tokio::sync::oneshot;

use crate::Failure;

/// Runs a future to its end on this thread.
fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    crate::client::runtime()?.block_on(work)
}

/// Runs a command that follows events until its reader closes the output.
fn follow(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    block_on(async {
        tokio::select! {
            result = work => result,
            () = reader_gone() => Err(Failure::PipeClosed),
        }
    })
}

/// Completes when the reader of standard output closes it. A failed write would show this too, but
/// there may be nothing to write for a long time.
async fn reader_gone() {
    let (gone, closed) = oneshot::channel();
    std::thread::spawn(move || {
        let out = std::io::stdout();
        let mut fds = [PollFd::new(&out, PollFlags::empty())];
        while rustix::event::poll(&mut fds, None) == Err(Errno::INTR) {}
        if !fds[0].revents().is_empty() {
            let _ = gone.send(());
        }
    });
    if closed.await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Writes to standard output without buffering.
fn print(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(output_failure)
}

fn output_failure(error: std::io::Error) -> Failure {
    match error.kind() {
        ErrorKind::BrokenPipe => Failure::PipeClosed,
        _ => Failure::Failed(format!("standard output: {error}")),
    }
}

fn print_line(text: &str) -> Result<(), Failure> {
    print(format!("{text}\n").as_bytes())
}

/// Says on a terminal what was done. Scripts see only the exit code.
fn confirm(text: &str) -> Result<(), Failure> {
    if std::io::stdout().is_terminal() { print_line(text) } else { Ok(()) }
}

/// Prints JSON as the agent sent it, and a line end.
fn print_json(json: &[u8]) -> Result<(), Failure> {
    print(&[json, b"\n"].concat())
}

fn read_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(json)
        .map_err(|error| Failure::Failed(format!("cannot parse the agent's response: {error}")))
}

fn read_stdin() -> Result<Vec<u8>, Failure> {
    read_some(std::io::stdin().lock())
        .map_err(|error| Failure::Failed(format!("standard input: {error}")))
}

/// Reads everything, but not much more than a value may have, because some sources never end.
fn read_some(source: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Formats a count with its noun: "1 update", "2 updates".
fn counted(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    let plural = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Formats rows as columns under a header.
fn table(header: &[&str], rows: Vec<Vec<String>>) -> String {
    let mut table = comfy_table::Table::new();
    table.load_style(comfy_table::presets::NOTHING);
    table.set_header(header.to_vec());
    table.add_rows(rows);
    // The first column begins at the margin, even if its header is empty.
    let line = |line: String| line.strip_prefix(' ').unwrap_or(&line).trim_end().to_owned();
    table.lines().map(line).collect::<Vec<_>>().join("\n")
}

/// Escapes control characters in text from other nodes, so they cannot change the terminal.
fn plain(text: &str) -> String {
    text.chars()
        .flat_map(|c| {
            let escaped: Vec<char> =
                if c.is_control() { c.escape_default().collect() } else { vec![c] };
            escaped
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_align_with_their_columns() {
        let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
        let text = table(&["", "rounds", "time"], vec![row(["p50", "4", "1 s"])]);
        assert_eq!(text, "     rounds  time\np50  4       1 s");
    }
}
