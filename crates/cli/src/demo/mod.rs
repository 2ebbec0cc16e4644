//! `tidings demo`: runs a cluster on loopback and checks each step.

mod cluster;
mod locks;
mod sites;
mod store;

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use hyper::Method;
use hyper::body::Bytes;
use tidings_server::failure::Failure;
use tokio::signal::unix::{SignalKind, signal};

use self::cluster::Cluster;
use super::input::read_json;
use super::output::print_line;
use super::running::block_on;
use super::why;

/// Time for all steps together. It is long enough for a busy machine.
const STEPS_WAIT: Duration = Duration::from_secs(180);
/// Time between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// How many agents to start.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(3..=50))]
    nodes: u16,
    /// Show a lock that passes from one holder to the next while voters and holders are killed.
    #[arg(long, conflicts_with = "nodes")]
    locks: bool,
    /// Show the partitioned store while one of its members is killed and returns.
    #[arg(long, conflicts_with_all = ["nodes", "locks"])]
    store: bool,
    /// Show failover between three sites while one of them is killed and returns.
    #[arg(long, conflicts_with_all = ["nodes", "locks", "store"])]
    sites: bool,
    /// Exit after the last step, even on a terminal.
    #[arg(long)]
    exit: bool,
}

/// Runs the demonstration. If a signal interrupts it, it stops the agents, and fails unless all
/// steps are done.
pub(crate) fn run(flags: &Flags) -> Result<(), Failure> {
    if flags.sites {
        demonstrate(sites::AGENTS, flags.exit, sites::show)
    } else if flags.store {
        demonstrate(store::AGENTS, flags.exit, store::show)
    } else if flags.locks {
        // Its voters are dead at the end, so there is nothing left to try.
        demonstrate(locks::AGENTS, true, locks::show)
    } else {
        demonstrate(usize::from(flags.nodes), flags.exit, show)
    }
}

fn demonstrate(
    agents: usize,
    exit: bool,
    show: impl AsyncFnOnce(&mut Cluster) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let stays = std::io::stdout().is_terminal() && !exit;
    block_on(async {
        let failed = |error: std::io::Error| Failure::Failed(format!("signals: {error}"));
        let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
        let mut hangup = signal(SignalKind::hangup()).map_err(failed)?;
        let mut ended = async || {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
                _ = hangup.recv() => {}
            }
        };
        let mut cluster = Cluster::plan(agents)?;
        let steps = tokio::time::timeout(STEPS_WAIT, show(&mut cluster));
        let result = tokio::select! {
            result = steps => result.unwrap_or_else(|_| {
                Err(Failure::Failed(format!("demo: not done within {STEPS_WAIT:?}")))
            }),
            () = ended() => Err(Failure::Failed("demo: interrupted".to_owned())),
        };
        if matches!(result, Err(Failure::Failed(_) | Failure::Refused(..))) {
            cluster.print_logs();
        }
        result?;
        if stays {
            let first = cluster.agents[0].http;
            print_line(&format!("\nThe cluster keeps running. Its dashboard is http://{first}/"))?;
            print_line("Press Ctrl-C to stop it.")?;
            ended().await;
        }
        Ok(())
    })
}

/// Starts all agents, and waits until they know each other.
async fn assemble(cluster: &mut Cluster) -> Result<(), Failure> {
    let count = cluster.agents.len();
    print_line(&format!("Starting {count} agents, data in {}", cluster.dir.0.display()))?;
    print_line("  They use the profile local, whose timers are faster than the default, lan.")?;
    let began = Instant::now();
    cluster.start(0)?;
    cluster.all_see(&[0], 1).await?; // there is a node to join
    for index in 1..count {
        cluster.start(index)?;
    }
    for agent in &cluster.agents {
        let line = format!("  {}  gossip {}  http://{}", agent.name, agent.gossip, agent.http);
        print_line(&line)?;
    }
    let first = cluster.agents[0].http;
    print_line(&format!("  dashboard: http://{first}/"))?;
    print_line(&format!("  try: tidings members --http-addr http://{first}"))?;
    print_line(&format!("       tidings monitor --http-addr http://{first}"))?;

    let everyone: Vec<usize> = (0..count).collect();
    cluster.all_see(&everyone, count).await?;
    done(&format!("all {count} see each other after {} ms", ms(began)))
}

/// Runs the steps.
async fn show(cluster: &mut Cluster) -> Result<(), Failure> {
    assemble(cluster).await?;
    let count = cluster.agents.len();
    let everyone: Vec<usize> = (0..count).collect();
    spread_key(cluster, &everyone, "demo/greeting", "hello").await?;
    let victim = count - 1;
    kill_and_await_failure(cluster, victim).await?;
    let rest: Vec<usize> = (0..victim).collect();
    spread_key(cluster, &rest, "demo/news", "written while it was away").await?;
    restart_victim(cluster, victim, "demo/news", "written while it was away").await?;
    print_line("All steps passed.")
}

/// Writes a key at the first reader and reads it at the others.
async fn spread_key(
    cluster: &Cluster,
    readers: &[usize],
    key: &str,
    value: &str,
) -> Result<(), Failure> {
    let path = format!("/v1/kv/{key}");
    let writer = &cluster.agents[readers[0]];
    eventually(async || {
        let body = Bytes::copy_from_slice(value.as_bytes());
        writer.client.call(Method::PUT, &path, body).await.ok()
    })
    .await;
    let written = Instant::now();
    let mut times = Vec::new();
    for index in &readers[1..] {
        let agent = &cluster.agents[*index];
        agent.has(key, value).await;
        times.push(format!("{} {} ms", agent.name, ms(written)));
    }
    done(&format!("key {key} written at {}, read at {}", writer.name, times.join(", ")))
}

/// Kills one agent and waits until the others declare it failed.
async fn kill_and_await_failure(cluster: &mut Cluster, victim: usize) -> Result<(), Failure> {
    let name = cluster.agents[victim].name.clone();
    cluster.agents[victim].kill();
    let killed = Instant::now();
    print_line(&format!("  {name} killed with SIGKILL"))?;
    let mut times = Vec::new();
    for agent in &cluster.agents[..victim] {
        agent.sees(&name, "failed").await;
        times.push(format!("{} {} ms", agent.name, ms(killed)));
    }
    done(&format!("{name} declared failed at {}", times.join(", ")))?;
    let answer = cluster.agents[0].client.get(&format!("/v1/tidings/why/{name}")).await?;
    print_line(&format!(
        "  why: {}",
        why::describe(&read_json(&answer)?).replace('\n', "\n       ")
    ))
}

/// Restarts the killed agent with its data directory.
async fn restart_victim(
    cluster: &mut Cluster,
    victim: usize,
    key: &str,
    value: &str,
) -> Result<(), Failure> {
    let id_before = cluster.agents[victim].id.clone();
    cluster.start(victim)?;
    let started = Instant::now();
    let everyone: Vec<usize> = (0..cluster.agents.len()).collect();
    cluster.all_see(&everyone, everyone.len()).await?;
    let seen = ms(started);
    let agent = &cluster.agents[victim];
    agent.has(key, value).await;
    let name = &agent.name;
    if id_before.is_none() || agent.id != id_before {
        let (before, after) = (id_before.unwrap_or_default(), agent.id.clone().unwrap_or_default());
        return Err(Failure::Failed(format!(
            "demo: {name} came back as {after}: expected its identity {before}"
        )));
    }
    done(&format!(
        "{name} is back with its identity, seen by all after {seen} ms, has {key} after {} ms",
        ms(started)
    ))
}

fn done(text: &str) -> Result<(), Failure> {
    let colours = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    print_line(&if colours { format!("\x1b[32mok\x1b[0m {text}") } else { format!("ok {text}") })
}

fn ms(since: Instant) -> u128 {
    since.elapsed().as_millis()
}

/// Repeats `look` until it returns a value. The deadline of the demonstration limits this.
async fn eventually<T>(mut look: impl AsyncFnMut() -> Option<T>) -> T {
    loop {
        if let Some(found) = look().await {
            return found;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
