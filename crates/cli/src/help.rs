//! `tidings --help`: the commands in groups, each with an example.

use clap::Command;
use tidings_server::failure::Failure;

/// A title, an example, and the commands of the group.
pub(crate) const GROUPS: [(&str, &str, &[&str]); 6] = [
    (
        "Run",
        "tidings agent --join 10.0.0.1",
        &[
            "agent",
            "demo",
            "setup",
            "reload",
            "can-stop",
            "leave",
            "config",
            "validate",
            "completions",
        ],
    ),
    (
        "Cluster",
        "tidings members --status failed",
        &[
            "members",
            "status",
            "why",
            "anomalies",
            "rtt",
            "sites",
            "monitor",
            "query",
            "join",
            "force-leave",
            "tags",
            "consensus",
            "ring",
            "kubernetes-reporter",
        ],
    ),
    ("Services", "tidings services web", &["services", "service", "maintenance"]),
    (
        "Data",
        "tidings kv put greeting hello",
        &[
            "kv",
            "store",
            "lock",
            "keyspace",
            "publish",
            "flag",
            "backup",
            "restore",
            "snapshot",
            "event",
            "aggregate",
            "trace",
        ],
    ),
    (
        "Security",
        "tidings keyring add /etc/tidings/keyring",
        &["keyring", "keygen", "keys", "acl", "token", "authority", "certificates"],
    ),
    ("Study", "tidings plan --nodes 1000 --profile lan", &["plan", "advise", "sim"]),
];

/// The commands that ask no agent, or find their own.
const WITHOUT_AGENT: [&str; 11] = [
    "setup",
    "agent",
    "demo",
    "config",
    "validate",
    "keygen",
    "token",
    "authority",
    "completions",
    "advise",
    "sim",
];

pub(crate) fn version() -> Result<(), Failure> {
    super::print_line(concat!("tidings ", env!("CARGO_PKG_VERSION")))
}

/// Adds the groups to the help of the whole program.
pub(crate) fn grouped(command: Command) -> Command {
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, example, names) in GROUPS {
        let found = names.iter().filter_map(|name| command.find_subcommand(name));
        let line = |found: &Command| {
            let about = found.get_about().map(ToString::to_string).unwrap_or_default();
            match found.get_name() {
                name if name.len() > 12 => format!("  {name}\n  {:<12} {about}\n", ""),
                name => format!("  {name:<12} {about}\n"),
            }
        };
        let lines: String = found.filter(|found| !found.is_hide_set()).map(line).collect();
        if !lines.is_empty() {
            text += &format!("\n{title}, such as `{example}`:\n{lines}");
        }
    }
    text += "\nOptions:\n{options}\n\n`tidings help COMMAND` explains a command. Read commands also accept -o json.";
    text +=
        "\nThe manual is in docs/: in the source, and under /usr/share/doc/tidings in the package.";
    hide_unused_address(command).help_template(text)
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
    use crate::args::Args;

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
}
