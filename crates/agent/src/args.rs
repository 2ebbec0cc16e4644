//! The command line: every subcommand and flag, with its default.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::cmd::backup;
#[cfg(feature = "lab")]
use crate::cmd::{advise, plan, sim::Sim};
use crate::config::flags::Agent;
use crate::http::WATCH_TYPES;

pub(crate) const HTTP_ADDR_DEFAULT: &str = "http://127.0.0.1:8500";

/// Gossip: membership, failure detection and shared keys without a coordinator.
#[derive(Parser, Debug)]
#[command(name = "tidings", version, max_term_width = 100)]
pub(crate) struct Args {
    /// Address of the agent [default: TIDINGS_HTTP_ADDR, or http://127.0.0.1:8500].
    #[arg(long, global = true, env = "TIDINGS_HTTP_ADDR", default_value = HTTP_ADDR_DEFAULT)]
    #[arg(value_name = "URL", hide_env = true, hide_default_value = true)]
    pub(crate) http_addr: String,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Start a cluster on this machine and show what it does, step by step.
    Demo(Demo),
    /// Run an agent in the foreground.
    Agent(Box<Agent>),
    /// List the members of the cluster.
    Members(Members),
    /// List the services of the cluster, or the instances of one with their health.
    Services(Services),
    /// Show the state of this agent on one screen.
    #[command(alias = "info")]
    Status(Status),
    /// Show how the latest write of a key reached each member.
    Trace(Trace),
    /// List suspicious traffic by kind, with its count and its latest source.
    Anomalies(Json),
    /// Explain why a member is suspected or failed, or why a service is not healthy.
    Why(Why),
    /// Estimate the round trip between two members.
    Rtt(Rtt),
    /// Make the agent join a cluster through one of its nodes.
    Join(Join),
    /// Make the agent leave the cluster and stop.
    Leave,
    /// Mark a failed member as having left.
    ForceLeave(ForceLeave),
    /// Make the agent read its settings again, and list what changed and what needs a restart.
    Reload(Reload),
    /// Add a new random key to a keyring file, creating the file if necessary.
    Keygen(Keygen),
    /// List the encryption keys: which one is in use, and which members lack each key.
    Keys(Json),
    /// Declare and list keyspaces: the type of their values and their consistency.
    #[command(subcommand)]
    Keyspace(Keyspace),
    /// Read and write replicated keys.
    #[command(subcommand)]
    Kv(Kv),
    /// Back up keys and flags to a file, and restore them.
    #[command(subcommand)]
    Snapshot(backup::Snapshot),
    /// Compute sums, means, extremes and quantiles over all members.
    #[command(subcommand)]
    Aggregate(Aggregate),
    /// Read and change typed settings of the whole cluster, at once or in stages.
    #[command(subcommand, alias = "flags")]
    Flag(Flag),
    /// Read and change the tags of the agent's node.
    #[command(subcommand)]
    Tags(Tags),
    /// Send events to all nodes, and list the events that the agent received.
    #[command(subcommand)]
    Event(Event),
    /// Print changes in the cluster as they happen.
    #[command(alias = "watch")]
    Monitor(Monitor),
    /// Show the settings of an agent and where each value comes from.
    #[command(subcommand)]
    Config(Config),
    /// Print shell completions.
    Completions(Completions),
    /// Write the man pages of all commands into a directory.
    #[command(hide = true)]
    Man(Man),
    /// Print the version.
    #[command(hide = true)]
    Version,
    /// Calculate how long an update takes to reach all nodes, and what it costs.
    #[cfg(feature = "lab")]
    Plan(plan::Flags),
    /// Recommend gossip or consensus for what you need, with reasons.
    #[cfg(feature = "lab")]
    Advise(advise::Flags),
    /// Simulate: scenarios, epidemics, published tables, random faults.
    #[cfg(feature = "lab")]
    #[command(subcommand)]
    Sim(Sim),
    /// `sim`, `plan` and `advise` in a build without them: prints how to get them.
    #[cfg(not(feature = "lab"))]
    #[command(name = "sim", aliases = ["plan", "advise"], hide = true, disable_help_flag = true)]
    WithoutLab {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        _flags: Vec<OsString>,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct Json {
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Members {
    /// Only members with this status: alive, suspect, failed, leaving or left.
    #[arg(long, value_name = "STATUS")]
    #[arg(value_parser = ["alive", "suspect", "failed", "leaving", "left"])]
    pub(crate) status: Option<String>,
    /// Only members with this tag. Repeat it to require several.
    #[arg(long, short = 'l', value_name = "KEY[=VALUE]")]
    pub(crate) tag: Vec<String>,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Services {
    /// Name of a service [default: all].
    #[arg(value_name = "SERVICE")]
    pub(crate) name: Option<String>,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Status {
    /// Wait until all live members know the same members and have the same data.
    #[arg(long)]
    pub(crate) wait: bool,
    /// How long to wait, such as 5s [default: three times what an update takes to reach all nodes].
    #[arg(long, value_name = "DURATION", requires = "wait", value_parser = timeout)]
    pub(crate) timeout: Option<Duration>,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Trace {
    pub(crate) key: OsString,
    #[arg(long, default_value = "kv", value_name = "NAME")]
    pub(crate) keyspace: String,
    /// How long to wait for the members, such as 5s.
    #[arg(long, value_name = "DURATION", value_parser = timeout)]
    pub(crate) timeout: Option<Duration>,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Parses a timeout that the agent accepts.
fn timeout(text: &str) -> Result<Duration, String> {
    let most = Duration::from_secs(600);
    let parsed = tidings_settings::duration::parse(text).filter(|timeout| *timeout <= most);
    parsed.ok_or_else(|| "expected a duration up to 10m such as 5s".to_owned())
}

/// Checks how many members have to acknowledge a write.
fn receipt(text: &str) -> Result<String, String> {
    match text.parse::<tidings::receipt::Receipt>() {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

#[derive(clap::Args, Debug)]
pub(crate) struct Demo {
    /// How many agents to start.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(3..=50))]
    pub(crate) nodes: u16,
    /// Exit after the last step, even on a terminal.
    #[arg(long)]
    pub(crate) exit: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Why {
    /// Name or id of a member, or name of a service.
    #[arg(value_name = "MEMBER|SERVICE")]
    pub(crate) node: String,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Rtt {
    /// Name or id of a member.
    pub(crate) a: String,
    /// Name or id of the other member [default: the agent's own node].
    pub(crate) b: Option<String>,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Join {
    /// Addresses of nodes, HOST:PORT [default port: 7946].
    #[arg(required = true, value_name = "ADDR")]
    pub(crate) addrs: Vec<String>,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Keygen {
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Completions {
    pub(crate) shell: clap_complete::Shell,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Man {
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Reload {
    /// Load the keyring even if this cuts off a live member.
    #[arg(long)]
    pub(crate) force: bool,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(clap::Args, Debug)]
pub(crate) struct ForceLeave {
    /// Name of the failed member.
    pub(crate) name: String,
    /// Also retire its identity forever; writes that only this member had are lost.
    #[arg(long)]
    pub(crate) prune: bool,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Keyspace {
    /// Declare a keyspace for all nodes. Options that you omit keep their value.
    Set {
        name: String,
        /// any, lww, register, counter, set, flag, map, max or min.
        #[arg(long, value_name = "KIND")]
        kind: Option<String>,
        /// eventual or causal. Stronger guarantees need consensus, see `tidings advise`.
        #[arg(long, value_name = "PROMISE")]
        consistency: Option<String>,
        /// How long plain values live unless a write sets another lifetime, such as 60s; 0s: forever.
        #[arg(long, value_name = "TIME")]
        lifetime: Option<String>,
        /// How updates travel: push, pull (for updates that can wait) or push-pull.
        #[arg(long, value_name = "MODE")]
        mode: Option<String>,
        /// on: members that read a key often receive its updates first.
        #[arg(long, value_name = "on|off")]
        hot: Option<String>,
    },
    /// List the keyspaces with their declarations.
    List {
        /// Print JSON.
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
    pub(crate) session: Option<String>,
}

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
        #[arg(long, value_name = "TIME")]
        ttl: Option<String>,
        #[arg(long, default_value = "kv", value_name = "NAME")]
        keyspace: String,
        /// Wait until this many members have the write: all, certified, quorum, a share such as
        /// 0.9, or a count.
        #[arg(long, value_name = "HOW_MANY", value_parser = receipt)]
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
        #[arg(long, value_name = "TIME", default_value = "30s")]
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

#[derive(Subcommand, Debug)]
pub(crate) enum Aggregate {
    /// Print the sum.
    Sum(Aggregated),
    /// Print the mean.
    Avg(Aggregated),
    /// Print the minimum.
    Min(Aggregated),
    /// Print the maximum.
    Max(Aggregated),
    /// Print how many nodes contribute a number.
    Count(Aggregated),
    /// Print the variance.
    Variance(Aggregated),
    /// Print a quantile of the nodes' numbers, within 1 %.
    Quantile {
        #[command(flatten)]
        of: Aggregated,
        /// The quantile, from 0 to 1.
        #[arg(short, long, default_value_t = 0.5)]
        q: f64,
    },
    /// Set the number that this agent's node contributes.
    Put {
        name: String,
        #[arg(allow_negative_numbers = true)]
        value: f64,
        /// Include the number in quantiles.
        #[arg(long)]
        quantiles: bool,
    },
    /// Remove the number that this agent's node contributes.
    Withdraw { name: String },
    /// List the aggregates.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct Aggregated {
    pub(crate) name: String,
    /// Print the current estimate with its age and error, as JSON. Without this option, the command
    /// waits until the members agree.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Flag {
    /// Print the flag's value at the agent's node.
    Get {
        name: String,
        /// Print the type, the base value and the stage too, as JSON.
        #[arg(long)]
        json: bool,
    },
    /// List all flags.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Give a flag one value on all nodes at once. This cancels any rollout.
    Set {
        name: String,
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// bool, integer, number, text or json [default: the flag's type, text for a new flag].
        #[arg(long = "type", value_name = "TYPE")]
        kind: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Roll out a new value to a percentage of the nodes. Run it again to change the percentage.
    ///
    /// The stage stops by itself when a node that has the new value fails.
    Stage {
        name: String,
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// Share of the nodes, which are selected by name.
        #[arg(long, value_name = "PERCENT", default_value_t = 100.0)]
        percent: f64,
        /// Only nodes whose tag "zone" has this value.
        #[arg(long, value_name = "ZONE")]
        zone: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Give all nodes the staged value.
    Promote {
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// End the stage: all nodes return to the old value.
    Rollback {
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Stop the stage because something is wrong: all nodes return to the old value.
    Alarm { name: String, reason: String },
    /// Delete a flag.
    Delete {
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Print each change of a flag's value at the agent's node.
    Watch {
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
}

/// How long a change waits for other members.
#[derive(clap::Args, Debug, Default)]
pub(crate) struct Wait {
    /// Wait until this many members have the change: all, certified, quorum, a share such as 0.9,
    /// or a count.
    #[arg(long, value_name = "HOW_MANY", value_parser = receipt)]
    pub(crate) receipt: Option<String>,
    /// How long to wait for them, such as 5s [default: three times what an update takes to reach
    /// all nodes].
    #[arg(long, value_name = "DURATION", requires = "receipt", value_parser = timeout)]
    pub(crate) timeout: Option<Duration>,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Tags {
    /// Set tags.
    Set {
        #[arg(required = true, value_name = "KEY=VALUE")]
        tags: Vec<String>,
    },
    /// Remove tags.
    Unset {
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
    },
    /// List the tags.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Subcommand, Debug)]
pub(crate) enum Event {
    /// Send an event to all nodes.
    Send {
        name: String,
        /// At most 700 bytes; "-" reads standard input.
        #[arg(default_value = "")]
        payload: OsString,
    },
    /// List the recent events, oldest first. The agent keeps them for five minutes by default.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct Monitor {
    #[arg(long, value_name = "KINDS", help = kinds())]
    pub(crate) types: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    pub(crate) json: bool,
}

fn kinds() -> String {
    format!("Only these kinds, separated by commas: {}", WATCH_TYPES.join(", "))
}

#[derive(Subcommand, Debug)]
pub(crate) enum Config {
    /// Print every setting, its value and where the value comes from.
    Show {
        #[command(flatten)]
        agent: Box<Agent>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// The definition of the command line, for completions and man pages.
pub(crate) fn definition() -> clap::Command {
    Args::command()
}

/// Reads the command line. Prints help and the version itself; reports misuse in one line, exit 2.
pub(crate) fn parse() -> Result<Args, ExitCode> {
    let error = match read(std::env::args_os()) {
        Ok(args) => return Ok(args),
        Err(error) => error,
    };
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            let _ = error.print();
            return Err(ExitCode::SUCCESS);
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let _ = error.print();
        }
        _ => crate::print_error(&one_line(&error.render().to_string())),
    }
    Err(ExitCode::from(2))
}

fn read(line: impl IntoIterator<Item = OsString>) -> Result<Args, clap::Error> {
    let matches = |words| crate::cmd::help::grouped(Args::command()).try_get_matches_from(words);
    let words = output_as_json(line);
    let matches = matches(words.clone()).or_else(|error| match error.kind() {
        ErrorKind::UnknownArgument => matches(with_two_dashes(words)),
        _ => Err(error),
    })?;
    let args = Args::from_arg_matches(&matches)?;
    // The variable may be set for the other commands of this shell. Only the flag is a mistake.
    let asked = matches.value_source("http_addr") == Some(ValueSource::CommandLine);
    if let (Command::Agent(_), true) = (&args.command, asked) {
        let text = format!(
            "--http-addr {}: expected --http IP:PORT for the agent itself; --http-addr is \
             for the other commands",
            args.http_addr
        );
        return Err(Args::command().error(ErrorKind::ArgumentConflict, text));
    }
    Ok(args)
}

/// Takes `-o json`, which other tools have, for `--json`.
fn output_as_json(line: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut words: Vec<OsString> = line.into_iter().collect();
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let pair = words[..end].windows(2).position(|pair| pair[0] == "-o" && pair[1] == "json");
    if let Some(at) = pair {
        words.splice(at..at + 2, [OsString::from("--json")]);
    }
    words
}

/// Takes `-recurse`, as Consul writes its flags, for `--recurse`.
fn with_two_dashes(mut words: Vec<OsString>) -> Vec<OsString> {
    for word in words.iter_mut().take_while(|word| *word != "--") {
        if let [b'-', b'a'..=b'z', b'a'..=b'z', ..] = word.as_encoded_bytes() {
            *word = OsString::from_iter(["-".as_ref(), word.as_os_str()]);
        }
    }
    words
}

/// The error message of clap on one line, without the usage, and without the advice to pass a
/// misspelt flag as a value.
fn one_line(rendered: &str) -> String {
    let lines: Vec<&str> = rendered
        .lines()
        .take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"))
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("tip: to pass '"))
        .collect();
    lines.join(" ").trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn flag_styles_of_other_tools_are_accepted() {
        let understood = |line: &str| read(line.split(' ').map(OsString::from)).is_ok();
        for line in [
            "tidings members -o json",
            "tidings members --status failed --tag role=web",
            "tidings kv set k v",
            "tidings kv get --recurse app",
            "tidings kv ls",
            "tidings kv rm k",
            "tidings info",
            "tidings version",
            "tidings flags list",
            "tidings watch",
            "tidings kv get -recurse app",
            "tidings members -status=failed -l role=web",
        ] {
            assert!(understood(line), "{line}");
        }
        assert!(!understood("tidings kv get -- -o json"));
    }

    #[test]
    fn usage_errors_are_one_line() {
        let error = Args::try_parse_from(["tidings", "agent", "--nope"]).unwrap_err();
        assert!(one_line(&error.to_string()).starts_with("unexpected argument '--nope' found"));
        let error = Args::try_parse_from(["tidings", "kv", "put", "k"]).unwrap_err();
        assert!(!one_line(&error.to_string()).contains('\n'));
    }
}
