//! Other names of commands. Each applies wherever its command exists, so a user can guess it.

use clap::Command;

pub(crate) fn add(program: Command) -> Command {
    program.mut_subcommands(|command| with_verbs(named(command, &NOUNS)))
}

fn with_verbs(command: Command) -> Command {
    command.mut_subcommands(|command| with_verbs(named(command, &VERBS)))
}

fn named(command: Command, table: &[(&str, &[&'static str])]) -> Command {
    match table.iter().find(|(name, _)| *name == command.get_name()) {
        Some((_, aliases)) => command.aliases(aliases.iter().copied()),
        None => command,
    }
}

const NOUNS: [(&str, &[&str]); 10] = [
    ("members", &["nodes"]),
    ("status", &["info"]),
    ("monitor", &["watch"]),
    ("maintenance", &["maint"]),
    ("aggregate", &["aggregates"]),
    ("event", &["events"]),
    ("flag", &["flags"]),
    ("keyspace", &["keyspaces"]),
    ("tags", &["tag"]),
    ("token", &["tokens"]),
];

const VERBS: [(&str, &[&str]); 9] = [
    ("list", &["ls"]),
    ("put", &["set"]),
    ("set", &["put"]),
    ("delete", &["rm", "del"]),
    ("unset", DELETE),
    ("withdraw", DELETE),
    ("deregister", DELETE),
    ("save", &["backup"]),
    ("backup", &["save"]),
];

const DELETE: &[&str] = &["delete", "rm", "del"];
