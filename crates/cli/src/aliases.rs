//! Other names of commands, which work but are never shown. Each applies wherever its command
//! exists, so a user can guess it.

use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

pub(crate) fn add(program: Command) -> Command {
    program.mut_subcommands(|command| with_verbs(named(command, &NOUNS)))
}

/// The subcommands that the help lists.
pub(crate) fn shown(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|command| !command.is_hide_set())
}

/// For a misspelt command, clap suggests aliases and hidden commands too.
pub(crate) fn suggest_shown(
    mut error: clap::Error,
    program: &Command,
    words: &[OsString],
) -> clap::Error {
    let Some(ContextValue::Strings(similar)) = error.remove(ContextKind::SuggestedSubcommand)
    else {
        return error;
    };

    let misspelt = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let before = words.iter().take_while(|word| word.to_str() != misspelt.as_deref());
    let parent =
        before.fold(program, |parent, word| parent.find_subcommand(word).unwrap_or(parent));
    let names: BTreeSet<String> = similar
        .into_iter()
        .filter_map(|name| match parent.find_subcommand(&name) {
            Some(command) if command.is_hide_set() => None,
            Some(command) => Some(command.get_name().to_owned()),
            None => Some(name),
        })
        .collect();

    if !names.is_empty() {
        let names = ContextValue::Strings(Vec::from_iter(names));
        error.insert(ContextKind::SuggestedSubcommand, names);
    }
    error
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

const NOUNS: [(&str, &[&str]); 9] = [
    ("members", &["nodes"]),
    ("status", &["info"]),
    ("monitor", &["watch"]),
    ("maintenance", &["maint"]),
    ("aggregate", &["aggregates"]),
    ("event", &["events"]),
    ("flag", &["flags"]),
    ("keyspace", &["keyspaces"]),
    ("tags", &["tag"]),
];

const VERBS: [(&str, &[&str]); 8] = [
    ("list", &["ls"]),
    ("put", &["set"]),
    ("set", &["put"]),
    ("delete", &["rm", "del"]),
    ("unset", DELETE),
    ("withdraw", DELETE),
    ("deregister", DELETE),
    ("backup", &["save"]),
];

const DELETE: &[&str] = &["delete", "rm", "del"];
