//! Starts a writer again and again, and kills it while it commits or while it recovers.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use tidings_store::io::notes::DAMAGE_FOUND;
use tidings_store::{Disk, disk};

use crate::load::{Model, mix};
use crate::usage::Usage;

#[derive(Default)]
pub struct Outcome {
    /// Those that were acknowledged.
    pub batches: u64,
    pub kills: u64,
    /// Further kills, soon after a start.
    pub early_kills: u64,
    /// Kills after which the batch under way was on the disk.
    pub arrived: u64,
    pub longest_open: Duration,
    pub records: usize,
    pub usage: Usage,
}

pub fn run(dir: &Path, batches: u64, kills: u64) -> io::Result<Outcome> {
    let mut outcome = Outcome::default();
    for kill in 1..=kills {
        if kill % 5 == 1 {
            let delay = outcome.longest_open.max(Duration::from_millis(20));
            round(dir, None, delay * (mix(kill) % 100) as u32 / 200, &mut outcome)?;
            outcome.early_kills += 1;
        }
        let delay = Duration::from_micros(mix(kill) % 5000);
        round(dir, Some(batches * kill / kills), delay, &mut outcome)?;
        outcome.kills += 1;
        eprintln!("kill {kill} of {kills}, after {} batches", outcome.batches);
    }
    let (mut reader, _writer) = disk::open(dir)?;
    // Nothing here removes the note, so it would be left from any start.
    if let Some(text) = reader.get(&DAMAGE_FOUND)? {
        let text = String::from_utf8_lossy(&text);
        return Err(io::Error::other(format!("a kill was taken for damage: {text}")));
    }
    let mut model = Model::after(outcome.batches);
    outcome.arrived += u64::from(model.recover(&mut reader)?);
    outcome.records = model.check_all(&mut reader)?;
    model.advance();
    match model.check_batches(&mut reader, model.batches..=model.batches) {
        Ok(()) => Err(io::Error::other("the check has overlooked a batch that was never written")),
        Err(_) => Ok(outcome),
    }
}

/// The process that is killed. It prints the number of each batch once that is durable.
pub fn write(dir: &Path, acknowledged: u64) -> io::Result<()> {
    let started = Instant::now();
    let (mut reader, mut writer) = disk::open(dir)?;
    let mut out = io::stdout().lock();
    writeln!(out, "opened {}", started.elapsed().as_micros())?;
    let mut model = Model::after(acknowledged);
    if model.recover(&mut reader)? {
        writeln!(out, "arrived {}", model.batches)?;
    }
    loop {
        writer.commit(&model.next_batch(|key| reader.get(key))?)?;
        writeln!(out, "durable {}", model.batches)?;
    }
}

/// Kills a new writer `delay` after it has acknowledged the batch `until`, or after its start.
fn round(dir: &Path, until: Option<u64>, delay: Duration, outcome: &mut Outcome) -> io::Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("write").arg(dir).arg(outcome.batches.to_string());
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
    while until.is_some_and(|until| outcome.batches < until)
        && let Some(line) = lines.next()
    {
        outcome.note(&line?)?;
    }
    std::thread::sleep(delay);
    let usage = Usage::of(child.id());
    child.kill()?;
    let status = child.wait()?;
    if status.signal() != Some(SIGKILL) {
        return Err(io::Error::other(format!("the writer has ended by itself: {status}")));
    }
    outcome.usage = outcome.usage + usage?;
    lines.try_for_each(|line| outcome.note(&line?))
}

impl Outcome {
    fn note(&mut self, line: &str) -> io::Result<()> {
        match line.split_once(' ').map(|(word, number)| (word, number.parse())) {
            Some(("opened", Ok(micros))) => {
                self.longest_open = self.longest_open.max(Duration::from_micros(micros));
            }
            Some(("arrived", Ok(batch))) => {
                (self.batches, self.arrived) = (batch, self.arrived + 1)
            }
            Some(("durable", Ok(batch))) => self.batches = batch,
            _ => return Err(io::Error::other(format!("the writer has printed {line:?}"))),
        }
        Ok(())
    }
}

const SIGKILL: i32 = 9;
