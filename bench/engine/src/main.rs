//! Tests the files of the store with kills, measures their costs, and prints the results.

mod costs;
mod kills;
mod load;
mod usage;

use std::path::Path;
use std::process::ExitCode;
use std::{fs, io};

use self::costs::Cost;
use self::kills::Outcome;
use self::load::{BATCH_WRITES, KEYS};
use self::usage::Usage;

struct Size {
    batches: u64,
    kills: u64,
    compared_batches: u64,
    grown_keys: u64,
}

const FULL: Size =
    Size { batches: 40_000, kills: 100, compared_batches: 800, grown_keys: 5_000_000 };
const QUICK: Size = Size { batches: 800, kills: 6, compared_batches: 40, grown_keys: 100_000 };

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let result = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => report(&FULL).map(|text| print!("{text}")),
        ["--quick"] => report(&QUICK).map(|text| print!("{text}")),
        ["write", dir, batches] if let Ok(batches) = batches.parse() => {
            kills::write(Path::new(dir), batches)
        }
        _ => Err(io::Error::other("usage: bench/engine/run [--quick]")),
    };
    result
        .inspect_err(|error| eprintln!("{error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn report(size: &Size) -> io::Result<String> {
    let scratch = || tempfile::tempdir_in("/var/tmp");
    eprintln!("writing {} keys", size.grown_keys);
    let growth = memory(size, costs::growth(scratch()?.path(), size.grown_keys)?);
    eprintln!("{growth}\ncomparing with redb");
    let fjall = costs::of_fjall(scratch()?.path(), size.compared_batches)?;
    let redb = costs::of_redb(&scratch()?.path().join("redb"), size.compared_batches)?;
    let outcome = kills::run(scratch()?.path(), size.batches, size.kills)?;
    let parts = [head()?, safety(&outcome), writes(size, [fjall, redb], &outcome), growth];
    Ok(parts.join("\n"))
}

fn head() -> io::Result<String> {
    let cpus = fs::read_to_string("/proc/cpuinfo")?;
    let models: Vec<_> = cpus.lines().filter(|line| line.starts_with("model name")).collect();
    let model = models.first().and_then(|line| line.split_once(": ")).map_or("?", |it| it.1);
    let loads = fs::read_to_string("/proc/loadavg")?;
    let (cores, load) = (models.len(), loads.split(' ').nth(1).unwrap_or("?"));
    let version = tidings_bench_report::version();
    Ok(format!(
        "# The storage engine of the store

Measured with Tidings {version}. The machine had {cores} cores
({model}) and a load average of {load}. Rates and times suffer from other load; counts and bytes do not.

The store keeps its records with fjall 3. Here a process writes through the store's own `disk` module, in batches of {BATCH_WRITES}
with one fsync each. A record has 125 bytes with its key. Keys are drawn at random from {}, one write in five is a
delete, and each key is read before it is written.
",
        grouped(KEYS as f64)
    ))
}

fn safety(outcome: &Outcome) -> String {
    let Outcome { kills, early_kills, arrived, .. } = outcome;
    let writes = grouped((outcome.batches * BATCH_WRITES) as f64);
    let (records, open) = (grouped(outcome.records as f64), outcome.longest_open.as_secs_f64());
    format!(
        "## Kills

No acknowledged record was missing, no deleted one came back, and no batch was torn. Any of these ends the run with an error.

| | |
|---|--:|
| acknowledged writes | {writes} |
| kills (SIGKILL) while it wrote | {kills} |
| further kills soon after its start | {early_kills} |
| kills after which the unacknowledged batch was there, whole | {arrived} |
| longest time to open the files after a kill | {open:.1} s |
| records at the end | {records} |

After each kill, the next process checks the batch that was under way, the 40 before it and 5,000 random keys against a
model. The read before each write is checked too, so an overwrite cannot hide a loss. At the end, every key is read, and a
scan must return exactly the records of the model.

**A kill does not test a power cut.** The kernel keeps what a killed process has written, with or without fsync.
"
    )
}

fn writes(size: &Size, costs: [Cost; 2], outcome: &Outcome) -> String {
    let row = |name: &str, batches: u64, usage: Usage, rate: &str| {
        let writes = (batches * BATCH_WRITES) as f64;
        let [written, stored] = [usage.written, usage.stored].map(|it| grouped(it / writes));
        let cpu = usage.cpu_seconds * 1e6 / writes;
        format!("| {name} | {} | {written} | {stored} | {cpu:.1} | {rate} |", grouped(writes))
    };
    let [fjall, redb] = [("fjall", &costs[0]), ("redb 4", &costs[1])].map(|(name, cost)| {
        let rate = (size.compared_batches * BATCH_WRITES) as f64 / cost.elapsed.as_secs_f64();
        row(name, size.compared_batches, cost.usage, &grouped(rate))
    });
    let long = row("fjall, with the kills", outcome.batches, outcome.usage, "");
    format!(
        "## The cost of a write, beside redb

| engine | writes | bytes written for each | bytes of pages for each | CPU time for each, µs | writes per second |
|---|--:|--:|--:|--:|--:|
{fjall}
{redb}
{long}

Both engines start empty and get the same batches; redb has its default settings. Bytes are `wchar` and `write_bytes` of
`/proc/PID/io`. The short run ends before most of fjall's compaction. The last row includes it, and also the recoveries and
their checks.
"
    )
}

fn memory(size: &Size, [before, after]: [f64; 2]) -> String {
    let [tenth, all] = [size.grown_keys / 10, size.grown_keys].map(|keys| grouped(keys as f64));
    format!(
        "## Memory

One process without the rest of the agent writes new keys in batches of 1,000. PSS does not count the kernel's page cache.

| | |
|---|--:|
| PSS with {tenth} keys | {before:.0} MB |
| PSS with {all} keys | {after:.0} MB |
"
    )
}

/// Rounded, and with commas between thousands.
fn grouped(number: f64) -> String {
    match number.round() as u64 {
        small @ ..1000 => small.to_string(),
        large => format!("{},{:03}", grouped((large / 1000) as f64), large % 1000),
    }
}
