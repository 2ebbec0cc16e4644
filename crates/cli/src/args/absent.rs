//! The commands that a quick build lacks: the help hides them, and each says how to get it.

use clap::{Arg, Command};
use tidings_server::config::parts::{self, Part};

/// Each command with a part that it needs. A command that needs several has a row for each.
const NEEDS: [(&str, Part); 17] = [
    ("setup", Part::Encryption),
    ("setup", Part::Tls),
    ("setup", Part::Store),
    ("keyring", Part::Encryption),
    ("keys", Part::Encryption),
    ("authority", Part::Encryption),
    ("certificates", Part::Encryption),
    ("publish", Part::Encryption),
    ("kubernetes-reporter", Part::Tls),
    ("lock", Part::Consensus),
    ("consensus", Part::Consensus),
    ("store", Part::Store),
    ("ring", Part::Store),
    ("sites", Part::Sites),
    ("sim", Part::Simulator),
    ("plan", Part::Simulator),
    ("advise", Part::Simulator),
];

const NOTE: &str = "This build lacks some commands. `make build` builds the whole program.";

/// The parts that this build lacks.
pub(super) fn missing() -> Vec<Part> {
    let mut missing = parts::missing();
    missing.extend(cfg!(not(feature = "lab")).then_some(Part::Simulator));
    missing
}

/// The message for a command that needs a missing part.
pub(super) fn refusal(name: &str, missing: &[Part]) -> Option<String> {
    let (_, part) =
        NEEDS.iter().find(|(command, part)| *command == name && missing.contains(part))?;
    Some(format!("{name}: {}", part.absence()))
}

/// Replaces each such command by a hidden one that takes any words, even `--help`.
pub(super) fn with_placeholders(mut program: Command, missing: &[Part]) -> Command {
    for (name, _) in NEEDS {
        let Some(refusal) = refusal(name, missing) else { continue };
        let words = Arg::new("words").num_args(..).allow_hyphen_values(true).hide(true);
        let placeholder =
            Command::new(name).about(refusal).hide(true).disable_help_flag(true).arg(words);

        program = match program.find_subcommand(name) {
            Some(_) => program.mut_subcommand(name, |_| placeholder),
            None => program.subcommand(placeholder),
        };
        program = program.after_help(NOTE);
    }
    program
}

#[cfg(test)]
mod tests {
    use super::super::{definition_without, read_without};
    use super::*;
    use crate::help;

    const QUICK_BUILD: [Part; 6] =
        [Part::Consensus, Part::Store, Part::Sites, Part::Encryption, Part::Tls, Part::Simulator];

    fn output_of(line: &str) -> String {
        let words = line.split(' ').map(Into::into);
        read_without(words, &QUICK_BUILD).expect_err(line).to_string()
    }

    #[test]
    fn a_missing_command_names_the_command_that_builds_it_whatever_follows() {
        for (name, _) in NEEDS {
            for line in ["NAME", "NAME add keys", "NAME --help", "NAME a -- b -c", "help NAME"] {
                let output = output_of(&format!("tidings {}", line.replace("NAME", name)));
                let words = Vec::from_iter(output.split_whitespace()).join(" ");

                assert!(words.contains("not in this build: run `make build`"), "{line}: {output}");
            }
        }
    }

    #[test]
    fn the_help_lists_only_the_commands_of_its_build() {
        let is_listed = |name: &str, missing: &[Part]| {
            help::all(&definition_without(missing)).contains(&format!("\n  {name} "))
        };

        for name in ["setup", "keyring", "lock", "sites", "sim"] {
            assert!(is_listed(name, &[]) && !is_listed(name, &QUICK_BUILD), "{name}");
        }
        assert!(is_listed("members", &QUICK_BUILD));

        let help = output_of("tidings --help");
        assert!(!help.contains("sites") && help.contains(NOTE), "{help}");
    }
}
