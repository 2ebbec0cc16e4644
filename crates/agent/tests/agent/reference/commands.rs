//! The page of commands, from the definition of the command line.

use clap::{Arg, Command};

use super::markdown::{prose, sentence};

pub(super) fn page() -> String {
    let mut program = tidings_cli::definition();
    program.build();

    let mut parts = vec![include_str!("commands.md.in").trim().to_owned()];
    for (task, commands) in tidings_cli::groups(&program) {
        parts.push(format!("## {task}"));
        parts.extend(commands.into_iter().flat_map(|command| sections("", command)));
    }
    parts.join("\n\n")
}

/// The paragraphs of a command, and of all commands below it.
fn sections(parents: &str, command: &Command) -> Vec<String> {
    let path = format!("{parents}{}", command.get_name());
    let level = if parents.is_empty() { "###" } else { "####" };
    let about = command.get_long_about().or(command.get_about()).expect("a summary");
    let mut parts = vec![format!("{level} `{path}`"), sentence(&about.to_string())];

    let after = command.get_after_help().expect("examples").to_string();
    let (notes, examples) = after.split_once("Examples:\n").expect("examples");
    // A command that only groups others has their flags and their examples.
    let runs_alone = !command.is_subcommand_required_set();
    if runs_alone {
        parts.push(usage(command));
        let arguments = command.get_arguments().filter(|argument| is_listed(argument));
        parts.push(Vec::from_iter(arguments.map(item)).join("\n"));
    }
    parts.push(prose(notes.trim()));
    if runs_alone {
        let lines = Vec::from_iter(examples.lines().map(str::trim)).join("\n");
        parts.push(format!("For example:\n\n```sh\n{lines}\n```"));
    }

    let below = command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help");
    parts.extend(below.flat_map(|it| sections(&format!("{path} "), it)));
    parts.retain(|part| !part.is_empty());
    parts
}

fn usage(command: &Command) -> String {
    let usage = command.clone().render_usage().to_string();
    let lines = usage.trim_start_matches("Usage:").lines().map(str::trim);
    format!("```text\n{}\n```", Vec::from_iter(lines).join("\n"))
}

/// The introduction has the two flags that all commands share.
fn is_listed(argument: &Arg) -> bool {
    !argument.is_hide_set() && !["help", "http_addr"].contains(&argument.get_id().as_str())
}

fn item(argument: &Arg) -> String {
    let short = argument.get_short().map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
    let help = argument.get_long_help().or(argument.get_help()).expect("a description");
    let help = help.to_string().replace("\n\n", " ");

    let mut text = format!("- {short}`{argument}`: {}", sentence(&help));
    if let Some(variable) = argument.get_env().filter(|_| !argument.is_hide_env_set()) {
        text += &format!(" Variable: `{}`.", variable.display());
    }
    if argument.get_action().takes_values() {
        text += &(default(argument) + &choices(argument));
    }
    text
}

fn default(argument: &Arg) -> String {
    let values = argument.get_default_values().iter().map(|value| value.to_string_lossy());
    let values = Vec::from_iter(values).join(",");
    match values.is_empty() || argument.is_hide_default_value_set() {
        true => String::new(),
        false => format!(" Default: `{values}`."),
    }
}

fn choices(argument: &Arg) -> String {
    let mut values = argument.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    if values.is_empty() || argument.is_hide_possible_values_set() {
        return String::new();
    }

    let names = Vec::from_iter(values.iter().map(|value| format!("`{}`", value.get_name())));
    let explained = values.iter().zip(&names).filter_map(|(value, name)| {
        Some(format!("\n  - {name}: {}", sentence(&value.get_help()?.to_string())))
    });
    format!(" Values: {}.{}", names.join(", "), String::from_iter(explained))
}
