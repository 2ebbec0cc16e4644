//! `tidings --help` and `tidings help --all`: the commands, grouped by task.

use clap::Command;
use tidings_server::failure::Failure;

use crate::aliases::shown;

/// Each task with its commands.
const GROUPS: [(&str, &[&str]); 12] = [
    ("Try and plan", &["demo", "advise", "plan", "sim"]),
    ("Set up and run", &["setup", "agent", "config", "validate", "reload", "completions"]),
    ("Manage members", &["members", "join", "tags", "can-stop", "leave", "force-leave"]),
    ("Find what is wrong", &["status", "why", "monitor", "anomalies", "trace", "rtt"]),
    ("Discover services", &["services", "service", "maintenance"]),
    ("Share keys", &["kv", "keyspace", "flag", "publish"]),
    ("Broadcast and query", &["event", "query", "aggregate"]),
    ("Use locks and Raft", &["lock", "consensus"]),
    ("Use the store", &["store", "ring"]),
    ("Back up", &["backup", "restore"]),
    ("Secure the cluster", &["acl", "token-file", "keyring", "authority", "certificates"]),
    ("Reach other systems", &["sites", "kubernetes-reporter"]),
];

const FURTHER_HELP: &str = "\
    `tidings help COMMAND` explains a command, and `tidings help --all` lists all.\n\
    The manual is in docs/, which the package puts under /usr/share/doc/tidings.";

/// The commands that ask no agent, or find their own.
const WITHOUT_AGENT: [&str; 10] = [
    "setup",
    "agent",
    "demo",
    "config",
    "validate",
    "token-file",
    "authority",
    "completions",
    "advise",
    "sim",
];

pub(crate) fn version() -> Result<(), Failure> {
    super::output::print_line(concat!("tidings ", env!("CARGO_PKG_VERSION")))
}

/// Gives the whole program a help that fits one screen.
pub(crate) fn grouped(program: Command) -> Command {
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (task, commands) in groups(&program) {
        let names: Vec<&str> = commands.into_iter().map(Command::get_name).collect();
        text += &format!("  {task:<22} {}\n", names.join(", "));
    }
    text += "\n{options}\n\n";
    text += FURTHER_HELP;

    hide_unused_address(program).help_template(text)
}

/// Lists every command and subcommand with its summary.
pub(crate) fn all(program: &Command) -> String {
    let mut lines = Vec::new();
    for (task, commands) in groups(program) {
        lines.push(format!("{task}:"));
        lines.extend(commands.into_iter().flat_map(|command| summaries("", command)));
        lines.push(String::new());
    }

    lines.push("`tidings help COMMAND` shows the flags of a command, with examples.".to_owned());
    lines.join("\n")
}

/// The tasks with their commands.
pub fn groups(program: &Command) -> impl Iterator<Item = (&'static str, Vec<&Command>)> {
    let find = |name: &&str| shown(program).find(|command| command.get_name() == *name);
    GROUPS.map(|(task, names)| (task, Vec::from_iter(names.iter().filter_map(find)))).into_iter()
}

/// A line for a command, and one for each command below it.
fn summaries(parents: &str, command: &Command) -> Vec<String> {
    let path = format!("{parents}{} ", command.get_name());
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let first_sentence = about.split_once(". ").map_or(&*about, |(first, _)| first);

    let mut lines = vec![format!("  {path:<24} {first_sentence}")];
    lines.extend(shown(command).flat_map(|below| summaries(&path, below)));
    lines
}

/// Leaves `--http-addr` out of the help of commands on which it has no effect.
fn hide_unused_address(command: Command) -> Command {
    let address = command.get_arguments().find(|arg| arg.get_id() == "http_addr");
    let hidden = address.expect("`Args` has this flag").clone().hide(true);
    command.mut_subcommands(|sub| match WITHOUT_AGENT.contains(&sub.get_name()) {
        true => sub.arg(hidden.clone()),
        false => sub,
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::{Args, definition};

    #[test]
    fn each_command_is_in_one_group() {
        let command = Args::command();
        let visible = command.get_subcommands().filter(|c| !c.is_hide_set()).map(Command::get_name);
        let mut visible: Vec<&str> = visible.collect();
        let mut listed: Vec<&str> =
            GROUPS.iter().flat_map(|(.., names)| names.iter().copied()).collect();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(visible, listed);
    }

    #[test]
    fn the_help_and_the_next_prompt_fit_a_screen_of_24_lines_and_80_columns() {
        let shown = grouped(definition()).try_get_matches_from(["tidings", "--help"]);
        let help = shown.unwrap_err().to_string();

        assert!(help.lines().count() < 24, "{help}");
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
    }
}
