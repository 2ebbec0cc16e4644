//! Gives the node its seeds: those of `join`, and those that the program of `join_command` prints.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidings::watch::Alarm;
use tidings::{Builder, Error, Node};
use tidings_proto::limits::SEEDS_MAX;
use tidings_settings::duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::children::{self, Background, End, Finished, OutputLimit};
use crate::config::{self, Settings, join};
use crate::journal::{Cause, Journal};
use crate::{launcher, os, text};

/// Dropping this kills the program if it runs.
pub struct Joining {
    printed: watch::Sender<Printed>,
    task: JoinSet<()>,
}

/// The seeds of the last run, or why it gave none. Earlier ones are not kept, because another cluster
/// may get their addresses.
type Printed = Result<Vec<String>, String>;

impl Joining {
    /// Runs the program before the node starts, whose seeds decide which address it advertises and
    /// whether it begins a cluster.
    pub async fn prepare(settings: &Settings, builder: Builder) -> (Joining, Builder) {
        let mut printed = Ok(Vec::new());
        if let Some(program) = settings.join_command.first() {
            tracing::info!("asking {program:?} for seeds");
            printed = ask(settings, &printed).await;
        }
        let builder = builder.join(further(settings, &printed)).lacks_seeds(printed.is_err());
        (Joining { printed: watch::Sender::new(printed), task: JoinSet::new() }, builder)
    }

    /// Runs the program again and again, if there is one.
    pub fn follow(&mut self, settings: &Settings, node: &Node) {
        self.spawn(settings, node, REFRESH);
    }

    /// Ends the alarms of the program whenever it succeeds or is removed, until this is dropped.
    pub fn end_alarms_in(&self, journal: Arc<Journal>, node: Node) {
        let mut printed = self.printed.subscribe();
        tokio::spawn(async move {
            while printed.changed().await.is_ok() {
                let cause = Cause::lasts_if(printed.borrow().is_err());
                for open in journal.open_alarms() {
                    if matches!(open.alarm, Alarm::JoinCommandFailed { .. })
                        && journal.review(&open, cause, os::unix_ms())
                    {
                        node.end_alarm(open.alarm).await;
                    }
                }
            }
        });
    }

    /// Applies `join` at once. The program runs in the background.
    pub async fn reload(&mut self, settings: &Settings, node: &Node) -> Result<(), Error> {
        let printed = match settings.join_command.is_empty() {
            true => Ok(Vec::new()),
            false => self.printed.borrow().clone(),
        };
        give(settings, &printed, node).await?;
        self.printed.send_modify(|last| *last = printed);
        self.spawn(settings, node, Duration::ZERO);
        Ok(())
    }

    fn spawn(&mut self, settings: &Settings, node: &Node, first: Duration) {
        self.task = JoinSet::new();
        if settings.join_command.is_empty() {
            return;
        }
        let (settings, node, printed) = (settings.clone(), node.clone(), self.printed.clone());
        self.task.spawn(report(node.clone(), printed.subscribe()));
        self.task.spawn(async move {
            if let Err(error) = repeat(&settings, &node, &printed, first).await {
                tracing::warn!("join_command no longer runs: {error}");
            }
        });
    }
}

/// Reads the output of the program: addresses with spaces, line ends or commas between them. They are
/// sorted, so that all hosts keep the same ones if there are too many.
pub fn parse(output: &[u8]) -> Result<Vec<String>, String> {
    let text = text::read_from(output, OUTPUT.allowed as u64).map_err(|error| error.to_string())?;
    let mut seeds = BTreeSet::new();
    for (line, number) in text.lines().zip(1..) {
        let words = line.split(|it: char| it.is_whitespace() || it == ',');
        // The tools of clouds and jq print these words for a host without an address.
        for word in words.filter(|word| !["", "None", "null", "<none>"].contains(word)) {
            // The line is not shown, because a wrong query may print secrets.
            let refused =
                || format!("line {number} of its output: expected only HOST or HOST:PORT");
            seeds.insert(config::contact(word).ok_or_else(refused)?);
        }
    }
    if seeds.is_empty() {
        Err("it printed no address".to_owned())
    } else {
        Ok(Vec::from_iter(seeds))
    }
}

async fn repeat(
    settings: &Settings,
    node: &Node,
    printed: &watch::Sender<Printed>,
    first: Duration,
) -> Result<(), Error> {
    let (mut due, mut pause) = (Instant::now() + first, RETRY_MIN);
    loop {
        sleep(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
        let last = printed.borrow().clone();
        let is_synced = node.query(|view, _| view.why_not_synced().is_none()).await?;
        let has_company = node.members().healthy().nth(1).is_some();
        if last.is_ok() && is_synced && has_company && Instant::now() < due {
            continue;
        }
        let newer = ask(settings, &last).await;
        due = Instant::now() + REFRESH;
        give(settings, &newer, node).await?;
        printed.send_modify(|last| *last = newer);
    }
}

/// Keeps the alarm open while the last run has failed.
async fn report(node: Node, mut printed: watch::Receiver<Printed>) {
    loop {
        let failure = printed.wait_for(Result::is_err).await.map(|failed| failed.clone());
        let Ok(Err(reason)) = failure else { return };
        node.raise_alarm(Alarm::JoinCommandFailed { reason }).await;
        sleep(ALARM_PERIOD).await;
    }
}

async fn give(settings: &Settings, printed: &Printed, node: &Node) -> Result<(), Error> {
    // A program that a reload has just added has printed nothing yet.
    let lacks_some = !settings.join_command.is_empty() && printed.iter().all(Vec::is_empty);
    node.replace_seeds([settings.join.clone(), further(settings, printed)].concat(), lacks_some)
        .await
}

/// The printed seeds for which `join` leaves room.
fn further(settings: &Settings, printed: &Printed) -> Vec<String> {
    let new = printed.iter().flatten().filter(|seed| !settings.join.contains(seed));
    new.take(SEEDS_MAX.saturating_sub(settings.join.len())).cloned().collect()
}

async fn ask(settings: &Settings, last: &Printed) -> Printed {
    let name = &settings.join_command[0];
    let printed = run(settings).await.map_err(|reason| format!("{name:?}: {reason}"));
    if printed.is_ok() && printed != *last {
        tracing::info!("seeds from join_command: [{}]", further(settings, &printed).join(", "));
    }
    printed
}

async fn run(settings: &Settings) -> Printed {
    let (mut command, limit) =
        (launcher::command(&settings.join_command), settings.join_command_timeout);
    command.env_remove("NOTIFY_SOCKET");
    let ran = children::run(command, &[], [OUTPUT; 2], sleep(limit), Background::Killed).await;
    let Finished { end, stdout, stderr, .. } =
        ran.map_err(|error| format!("cannot run {error}"))?;
    let said = stderr.last_line().map_or(String::new(), |line| format!(": {line}"));
    let seeds = match end {
        End::Exited(status) if status.success() => parse(&stdout.head),
        End::Exited(status) => Err(status.to_string()),
        End::TimedOut => {
            Err(format!("killed after join_command_timeout, {}", duration::show(limit)))
        }
        End::Flooded(bytes) => Err(format!("killed because it wrote more than {bytes} bytes")),
    };
    let seeds = seeds.map_err(|reason| reason + &said)?;
    let is_confined = settings.keyring.is_none() && !settings.plaintext;
    match seeds.iter().find(|seed| is_confined && !join::is_local(seed)) {
        Some(seed) => Err(format!("{seed} is on another host, which needs `keyring`")),
        None => Ok(seeds),
    }
}

/// A program that writes more is killed. This is enough for 10,000 addresses.
const OUTPUT: OutputLimit = OutputLimit { kept: 256 << 10, allowed: 256 << 10 };
/// The pauses after a failure, and while the node is alone or not ready.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// A member needs seeds only after a partition, and clouds limit the rate of requests.
const REFRESH: Duration = Duration::from_secs(600);
const ALARM_PERIOD: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_separators_give_the_same_seeds() {
        let separators = [" ", "\t", "\n", "\r\n", ", ", "\u{a0}", "\tNone\n", "\nnull\n"];
        let mut random = blake3::Hasher::new().update(b"seeds").finalize_xof();
        for _ in 0..500 {
            let mut bytes = [0; 4];
            random.fill(&mut bytes);
            let [a, b, c, d] = bytes.map(|byte| separators[usize::from(byte) % separators.len()]);
            let output = format!("\u{feff}seed:1{a}10.0.0.1{b}fd00::1{c}10.0.0.1:7946{d}");
            assert_eq!(
                parse(output.as_bytes()).unwrap(),
                ["10.0.0.1:7946", "[fd00::1]:7946", "seed:1"]
            );
        }
    }

    #[test]
    fn output_with_anything_else_gives_no_seeds() {
        for bad in ["", "None\n", "[\"10.0.0.1\"]", "10.0.0.1\nerror: denied", "10.0.0"] {
            assert!(parse(bad.as_bytes()).is_err(), "{bad:?}");
        }
    }
}
