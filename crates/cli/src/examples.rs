//! Adds the lines of `examples.txt` to the help of the commands that they name.

use clap::Command;

pub(crate) const ALL: &str = include_str!("examples.txt");

pub(crate) fn add(program: Command) -> Command {
    let all: Vec<&str> = ALL.lines().collect();
    program.mut_subcommands(|command| add_to(command, 1, &all))
}

/// `depth` is the position of the command's name among the words of an example.
fn add_to(command: Command, depth: usize, of_parent: &[&str]) -> Command {
    let is_own = |line: &&str| line.split(' ').nth(depth) == Some(command.get_name());
    let own: Vec<&str> = of_parent.iter().copied().filter(is_own).collect();
    if own.is_empty() {
        return command;
    }
    let mut shown = own.clone();
    if command.has_subcommands() {
        shown.dedup_by_key(|line| line.split(' ').nth(depth + 1));
        shown.truncate(OF_SUBCOMMANDS_MAX);
    }
    let before = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    let text = format!("{before}Examples:\n  {}", shown.join("\n  "));
    command.after_help(text).mut_subcommands(|command| add_to(command, depth + 1, &own))
}

/// The other subcommands show their examples only in their own help.
const OF_SUBCOMMANDS_MAX: usize = 4;
