//! Checks that the help, the messages and the manual call each command by its one shown name.

use std::path::Path;

use crate::manual::texts;
use crate::root;

/// These pages list the hidden names, and the removed ones.
const EXEMPT: &str = "docs/operating/upgrading.md";
const UPGRADE_STEPS: &str = "CHANGELOG.md";

/// These count after `tidings`, and at the start of quoted code.
const HIDDEN: [(&str, &[&str]); 11] = [
    ("token", &["add"]),
    ("service", &["list", "delete"]),
    ("sim", &["plan"]),
    ("snapshot", &["save", "restore"]),
    ("store", &["status", "plan", "commit", "owners", "set", "save"]),
    ("consensus", &["save"]),
    ("kv", &["set", "save"]),
    ("flag", &["put"]),
    ("tags", &["put"]),
    ("keyspace", &["put"]),
    ("aggregate", &["set"]),
];

/// These are also the names of fields and modules, so they count only after `tidings`.
const HIDDEN_NOUNS: &str = "keygen keys snapshot token tokens nodes info watch maint aggregates \
    events flags keyspaces tag";

const HIDDEN_VERBS: [&str; 3] = ["ls", "rm", "del"];

const HIDDEN_FLAGS: [&str; 2] = ["--lifetime", "--days"];

#[test]
fn no_help_message_or_page_has_a_hidden_name() {
    let root = root();
    let mut checked = 0;
    let mut findings = Vec::new();

    for (path, text) in texts(&root) {
        let path = path.strip_prefix(&root).unwrap();
        if reaches_users(path) {
            checked += 1;
            let before_tests = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let names = hidden_names(before_tests);
            findings.extend(names.iter().map(|name| format!("{}: {name}", path.display())));
        }
    }

    assert!(findings.is_empty(), "{EXEMPT} has the names to use:\n{}", findings.join("\n"));
    assert!(checked > 500, "only {checked} files were found");
}

#[test]
fn hidden_names_are_found_across_lines_but_not_in_prose() {
    assert_eq!(hidden_names("run `tidings store \\\n    commit`"), ["store commit"]);
    assert_eq!(hidden_names("/// `tidings\n/// keys` or `token add`"), ["keys", "token add"]);
    assert_eq!(hidden_names("$ tidings kv ls --days=3"), ["kv ls", "--days"]);

    let harmless = "`tidings token-file add`, /v1/tidings/keys, `keys`, and the service list";
    assert!(hidden_names(harmless).is_empty());
}

fn reaches_users(path: &Path) -> bool {
    let has_part = |name: &str| path.iter().any(|part| part == name);
    let is_source = path.starts_with("crates") && !has_part("tests");
    let is_shipped = ["monitoring", "packaging"].iter().any(|folder| path.starts_with(folder));
    let is_page = path.extension().is_some_and(|extension| extension == "md");

    let is_exempt = [EXEMPT, UPGRADE_STEPS].map(Path::new).contains(&path);

    (is_source || is_shipped || is_page) && !is_exempt
}

fn hidden_names(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let is_hidden =
        |noun, verb| HIDDEN.iter().any(|(hidden, verbs)| *hidden == noun && verbs.contains(&verb));

    let typed = text.split("tidings").skip(1).filter(|rest| rest.starts_with([' ', '\n']));
    for [noun, verb] in typed.map(first_words) {
        if HIDDEN_NOUNS.split(' ').any(|hidden| hidden == noun) {
            found.push(noun.to_owned());
        } else if is_hidden(noun, verb) || HIDDEN_VERBS.contains(&verb) {
            found.push(format!("{noun} {verb}"));
        }
    }

    let quoted = text.split('`').filter(|rest| rest.starts_with(char::is_lowercase));
    for [noun, verb] in quoted.map(first_words) {
        if is_hidden(noun, verb) {
            found.push(format!("{noun} {verb}"));
        }
    }

    found.extend(HIDDEN_FLAGS.into_iter().filter(|flag| text.contains(flag)).map(str::to_owned));
    found
}

/// Skips the marks that continue a string or a comment on the next line.
fn first_words(text: &str) -> [&str; 2] {
    let command = text.split_once('`').map_or(text, |(command, _)| command);
    let mut words = command.split_whitespace().filter(|word| !["\\", "///", "//!"].contains(word));
    std::array::from_fn(|_| words.next().unwrap_or_default())
}
