//! The command line: the list of commands, and how it is read. Each command has its own flags.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use tidings_server::config::flags::Agent;
use tidings_server::failure::print_error;
use tidings_server::text;

use super::flags::Json;
use super::lab::{advise, plan, sim::Sim};
use super::{
    aggregate, aliases, config, demo, event, flag, force_leave, join, keyspace, kv, manual,
    members, monitor, receipt, reload, rtt, services, sites, status, tags, validate, why,
};

pub(crate) const HTTP_ADDR_DEFAULT: &str = "http://127.0.0.1:8500";

/// Members, services and keys by gossip, locks by Raft, and a partitioned store.
#[derive(Parser, Debug)]
#[command(name = "tidings", version, max_term_width = 100)]
pub struct Args {
    /// Agent [default: TIDINGS_HTTP_ADDR, or 127.0.0.1:8500].
    #[arg(long, global = true, env = "TIDINGS_HTTP_ADDR", default_value = HTTP_ADDR_DEFAULT)]
    #[arg(value_name = "URL", hide_env = true, hide_default_value = true)]
    pub(crate) http_addr: String,
    /// Whether the address comes from the command line.
    #[arg(skip)]
    pub(crate) names_agent: bool,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Start a cluster on this machine and show what it does, step by step.
    Demo(demo::Flags),
    /// Run an agent in the foreground.
    Agent(Box<Agent>),
    /// List the members of the cluster.
    Members(members::Flags),
    /// List the services of the cluster, or the instances of one with their health.
    Services(services::Flags),
    /// Register and deregister the services of an agent.
    #[command(subcommand)]
    Service(super::service::Service),
    /// Take a node or a service out of service discovery for a while.
    #[command(subcommand)]
    Maintenance(super::maintenance::Maintenance),
    /// Show the cluster's health status, what to do about each problem, and this agent's state.
    Status(status::Flags),
    /// Show how the latest write of a key reached each member, and who deleted it.
    Trace(receipt::Trace),
    /// List suspicious traffic by kind, with its count and its latest source.
    Anomalies(Json),
    /// Explain why a member is suspected or failed, or why a service is not healthy.
    Why(why::Flags),
    /// Estimate the round trip between two members.
    Rtt(rtt::Flags),
    /// Show the sites (datacenters) that the gateways know, and whether they answer.
    Sites(sites::Flags),
    /// Make the agent join a cluster through one of its nodes.
    Join(join::Flags),
    /// Make the agent leave the cluster and stop. A voter first hands its role to a spare voter.
    Leave(super::leave::Flags),
    /// Check whether a member can stop now without the loss of a quorum or of keys.
    CanStop(super::can_stop::Flags),
    /// Mark one failed member, or all of them, as having left.
    ForceLeave(force_leave::Flags),
    /// Make the agent read its settings again, and list what changed and what needs a restart.
    Reload(reload::Flags),
    /// Set up a cluster with TLS, ACLs, signatures, locks and a store, and add hosts to it.
    #[command(subcommand)]
    Setup(super::setup::Setup),
    /// Manage policies, roles and tokens, and import those of Consul.
    #[command(subcommand)]
    Acl(super::acl::Acl),
    /// Add static tokens to an agent's token file. For tokens with policies, see `acl token`.
    #[command(subcommand)]
    TokenFile(super::token::Token),
    /// Make and list the keys that encrypt the traffic between agents.
    #[command(subcommand)]
    Keyring(super::keyring::Keyring),
    /// Manage the signing CA, which issues and revokes the certificates of members. This needs no
    /// agent.
    #[command(subcommand)]
    Authority(super::authority::Command),
    /// List the members' certificates, the signing CAs, and the protected keyspaces.
    Certificates(Json),
    /// Replace all keys of a protected keyspace by a new, signed version.
    Publish(super::publish::Flags),
    /// Declare and list keyspaces: the type of their values and their consistency.
    #[command(subcommand)]
    Keyspace(keyspace::Keyspace),
    /// Read and write replicated keys.
    #[command(subcommand)]
    Kv(kv::Kv),
    /// Run a command while holding a lock, and stop it if the lock is lost.
    Lock(super::lock::Flags),
    /// The processes that `lock` starts for itself.
    #[command(subcommand, hide = true)]
    LockTether(super::lock::tether::Tether),
    /// Back up the cluster to a folder: the Raft log, the store, ACLs and all other keys.
    Backup(super::backup::cluster::Backup),
    /// Restore a folder that `backup` wrote, into a new cluster or one that is in use.
    Restore(super::backup::cluster::Restore),
    /// Set up and operate the Raft log for locks, sessions and strong keys.
    #[command(subcommand)]
    Consensus(super::consensus::Consensus),
    /// Read and write the keys of the partitioned store. `ring` manages its members.
    #[command(subcommand)]
    Store(super::store::Store),
    /// Show and change which members hold the replicas of the store's keys.
    #[command(subcommand)]
    Ring(super::ring::Ring),
    /// Compute sums, means, extremes and quantiles over all members.
    #[command(subcommand)]
    Aggregate(aggregate::Aggregate),
    /// Read and change feature flags, on all nodes at once or in a staged rollout.
    #[command(subcommand)]
    Flag(flag::Flag),
    /// Read and change the tags of the agent's node.
    #[command(subcommand)]
    Tags(tags::Tags),
    /// Send events to all nodes, and list the events that the agent received.
    #[command(subcommand)]
    Event(event::Event),
    /// Send a query to members, group their answers, and name those that did not answer.
    Query(super::query::Flags),
    /// Print changes in the cluster as they happen.
    Monitor(monitor::Flags),
    /// Set a condition on each Kubernetes Node whose agent has failed.
    KubernetesReporter(super::kubernetes::Flags),
    /// Show the settings that result from an agent's file, flags and environment variables.
    #[command(subcommand)]
    Config(config::Config),
    /// Check settings and service files, or translate the configuration of a Consul agent.
    Validate(validate::Flags),
    /// Print shell completions.
    Completions(manual::Completions),
    /// Write the man pages of all commands into a directory.
    #[command(hide = true)]
    Man(manual::Pages),
    /// Print the version.
    #[command(hide = true)]
    Version,
    /// Calculate how long an update takes to reach all nodes, and what it costs.
    Plan(plan::Flags),
    /// Recommend gossip, consensus or the store for what you need, with reasons.
    Advise(advise::Flags),
    /// Simulate: scenarios, epidemics, experiments from papers, random faults.
    #[command(subcommand)]
    Sim(Sim),
}

/// The definition of the command line, with its aliases and examples.
pub fn definition() -> clap::Command {
    super::examples::add(aliases::add(Args::command()))
}

/// Reads the command line. Prints help and the version itself; reports misuse in one line, exit 2.
pub fn parse() -> Result<Args, ExitCode> {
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
        _ => print_error(&(one_line(&error.render().to_string()) + pointer_to_help(&error))),
    }
    Err(ExitCode::from(2))
}

fn read(line: impl IntoIterator<Item = OsString>) -> Result<Args, clap::Error> {
    let words = output_as_json(line);
    // The `help` of clap takes no flags.
    if words.iter().skip(1).eq(["help", "--all"]) {
        let program = definition().override_help(super::help::all(&definition()));
        return Err(program.try_get_matches_from(["tidings", "--help"]).expect_err("the help"));
    }

    let matches = matches(definition(), words.clone()).or_else(|error| match error.kind() {
        ErrorKind::UnknownArgument => {
            matches(definition(), with_two_dashes(words)).map_err(explained)
        }
        ErrorKind::InvalidSubcommand => Err(aliases::suggest_shown(error, &definition(), &words)),
        _ => Err(error),
    })?;

    let mut args = Args::from_arg_matches(&matches)?;
    // The variable may be set for the other commands of this shell. Only the flag is a mistake.
    let asked = matches.value_source("http_addr") == Some(ValueSource::CommandLine);
    args.names_agent = asked;
    if let (Command::Agent(_), true) = (&args.command, asked) {
        let text = format!(
            "--http-addr {}: expected --http IP:PORT for the agent itself; --http-addr is \
             for the other commands",
            args.http_addr
        );
        return Err(Args::command().error(ErrorKind::ArgumentConflict, text));
    }
    // Without a file or a flag of the agent, the defaults would pass for that agent's settings.
    if let Command::Config(config::Config::Show { agent, .. }) = &args.command
        && asked
        && agent.is_empty()
    {
        let text = "--http-addr: `config show` cannot ask a running agent: expected its file \
            in --config FILE, or its flags";
        return Err(Args::command().error(ErrorKind::ArgumentConflict, text));
    }
    Ok(args)
}

/// Says what to type if a stray word is a habit from the commands of Consul.
fn explained(error: clap::Error) -> clap::Error {
    let part = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let word = part(ContextKind::InvalidArg);
    let is_stray = error.kind() == ErrorKind::UnknownArgument && !word.starts_with('-');
    let expected = match part(ContextKind::Usage) {
        _ if !is_stray => return error,
        usage if usage.contains("-- <COMMAND>") => "-- before the command: lock NAME -- COMMAND",
        usage if usage.contains(" services ") => "one name; `tidings service` changes services",
        _ => return error,
    };
    Args::command().error(ErrorKind::UnknownArgument, format!("{word:?}: expected {expected}"))
}

/// Reads the value of a flag again as a [`text::word`] if it is refused as it was typed.
fn matches(
    definition: clap::Command,
    mut words: Vec<OsString>,
) -> Result<clap::ArgMatches, clap::Error> {
    let mut command = super::help::grouped(definition);
    let mut refused: Option<(String, clap::Error)> = None;
    // This ends, because each further round needs another flag whose value changes.
    loop {
        let error = match command.try_get_matches_from_mut(&words) {
            Err(error) if INVALID.contains(&error.kind()) => error,
            other => return other,
        };
        let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
        let flag = flag.split(' ').next().unwrap_or_default().to_owned();
        match refused {
            // The first error shows the value as it was typed.
            Some((before, first)) if before == flag => return Err(first),
            _ if !make_words(&mut words, &flag) => return Err(error),
            _ => refused = Some((flag, error)),
        }
    }
}

const INVALID: [ErrorKind; 2] = [ErrorKind::InvalidValue, ErrorKind::ValueValidation];

/// Makes each value of a flag a [`text::word`], and returns whether any has changed.
fn make_words(words: &mut [OsString], flag: &str) -> bool {
    let (mut follows_flag, mut changed) = (false, false);
    for word in words.iter_mut().take_while(|word| *word != "--") {
        let typed = word.to_string_lossy().into_owned();
        let tidy = match typed.split_once('=') {
            _ if follows_flag => text::word(&typed),
            Some((name, value)) if name == flag => format!("{name}={}", text::word(value)),
            _ => typed.clone(),
        };
        follows_flag = typed == flag;
        if tidy != typed {
            (*word, changed) = (tidy.into(), true);
        }
    }
    changed
}

/// Takes `-o json`, which other tools have, for `--json`.
fn output_as_json(line: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut words: Vec<OsString> = line.into_iter().collect();
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let pair = words[..end]
        .windows(2)
        .position(|pair| pair[0] == "-o" && pair[1].eq_ignore_ascii_case("json"));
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

/// An ending for the errors that do not say what would be right.
fn pointer_to_help(error: &clap::Error) -> &'static str {
    use clap::error::ContextKind::{InvalidSubcommand, SuggestedSubcommand};

    if error.kind() == ErrorKind::MissingRequiredArgument {
        "; --help explains them"
    } else if error.get(InvalidSubcommand).is_some() && error.get(SuggestedSubcommand).is_none() {
        "; --help in its place lists the commands"
    } else {
        ""
    }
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
        definition().debug_assert();
    }

    /// All commands that the help lists, each with the words that lead to it.
    fn visible(path: &str, parent: &clap::Command) -> Vec<(String, clap::Command)> {
        let mut all = Vec::new();
        for command in parent.get_subcommands().filter(|it| !it.is_hide_set()) {
            let path = format!("{path} {}", command.get_name());
            all.extend(visible(&path, command));
            all.push((path, command.clone()));
        }
        all
    }

    /// Splits a line as a shell does, if its only quotes are single ones around whole words.
    fn parsed(line: &str) -> Result<Args, clap::Error> {
        let words = line.split('\'').enumerate().flat_map(|(at, part)| match at % 2 {
            0 => {
                assert!(!part.contains(|c| "|<>$*?;&\"\\".contains(c)), "{line} needs quotes");
                part.split_whitespace().collect()
            }
            _ => vec![part],
        });
        read(words.map(OsString::from))
    }

    #[test]
    fn each_help_has_an_example_and_describes_each_argument() {
        let (all, mut lacking) = (visible("tidings", &definition()), Vec::new());
        assert!(all.len() > 100, "only {} commands were found", all.len());
        for (path, command) in all {
            let help = parsed(&format!("{path} --help")).unwrap_err().to_string();
            if !help.contains(&format!("Examples:\n  {path}")) {
                lacking.push(format!("{path}: a line in examples.txt"));
            }
            lacking.extend(command.get_about().is_none().then(|| format!("{path}: a summary")));
            let bare = command.get_arguments().filter(|it| it.get_help().is_none());
            lacking.extend(bare.map(|it| format!("{path}: a description of {}", it.get_id())));
        }
        assert!(lacking.is_empty(), "{lacking:#?}");
    }

    #[test]
    fn each_example_is_understood_and_fits_one_line() {
        for line in crate::examples::ALL.lines().filter(|it| !it.is_empty()) {
            parsed(line).unwrap_or_else(|error| panic!("{line}: {error}"));
            assert!(line.starts_with("tidings ") && line.len() <= 96, "{line}");
        }
    }

    #[test]
    fn an_alias_means_the_same_as_its_command() {
        let meaning = |line| format!("{:?}", parsed(&format!("tidings {line}")).unwrap());
        for (alias, name) in [
            ("nodes", "members"),
            ("tag rm a", "tags unset a"),
            ("flags put a b", "flag set a b"),
            ("events ls", "event list"),
            ("service delete a", "service deregister a"),
            ("store set a b", "store put a b"),
            ("store del a", "store delete a"),
            ("consensus prefix ls", "consensus prefix list"),
            ("kv save f", "kv backup f"),
        ] {
            assert_eq!(meaning(alias), meaning(name));
        }
    }

    #[test]
    fn a_misspelt_command_is_corrected_only_to_shown_names() {
        let error = |line| parsed(line).unwrap_err().to_string();

        assert!(error("tidings nodez").contains("'members'"));
        assert!(error("tidings ring comit").contains("'commit'"));
        assert!(!error("tidings lock-tethr").contains("'lock-tether'"));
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
    fn named_values_ignore_case_and_spaces_but_keys_and_values_do_not() {
        let parsed =
            |line: &str| read(line.split('|').map(OsString::from)).map(|it| format!("{it:?}"));
        for (typed, clean) in [
            ("members|--status| Failed |-o|JSON", "members|--status|failed|--json"),
            ("members|-status=FAILED", "members|--status|failed"),
            (
                "kv|put|ALL| All|--receipt|ALL|--timeout=5S",
                "kv|put|ALL| All|--receipt|all|--timeout=5s",
            ),
            ("kv|update|K|Assign|V|--field|F", "kv|update|K|assign|V|--field|F"),
            ("kv|lease|K|V|--ttl|30S ", "kv|lease|K|V|--ttl|30s"),
            ("keyspace|set|A|--kind|LWW|--hot|On", "keyspace|set|A|--kind|lww|--hot|on"),
            ("flag|set|F|V|--type|Text", "flag|set|F|V|--type|text"),
            ("monitor|--types|Member, KEY", "monitor|--types|member,key"),
            ("completions|BASH", "completions|bash"),
            ("plan|--nodes| 5|--mode|PUSH", "plan|--nodes|5|--mode|push"),
            ("sim|epidemic|--timers|Jittered", "sim|epidemic|--timers|jittered"),
        ] {
            let [typed, clean] = [typed, clean].map(|it| parsed(&format!("tidings|{it}")).unwrap());
            assert_eq!(typed, clean);
        }
        let put = parsed("tidings|kv|put|ALL| All|--receipt|ALL").unwrap();
        assert!(put.contains(r#"key: "ALL", value: Some(" All")"#), "{put}");
        let refused = parsed("tidings|members|--status|Gone").unwrap_err().to_string();
        assert!(refused.contains("'Gone'"), "{refused}");
    }

    #[test]
    fn usage_errors_are_one_line() {
        let error = Args::try_parse_from(["tidings", "agent", "--nope"]).unwrap_err();
        assert!(one_line(&error.to_string()).starts_with("unexpected argument '--nope' found"));
        let error = Args::try_parse_from(["tidings", "kv", "put", "k"]).unwrap_err();
        assert!(!one_line(&error.to_string()).contains('\n'));
    }
}
