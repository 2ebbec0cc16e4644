//! Reads settings as text from the environment and the file.

use std::collections::BTreeMap;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::handlers::{self, SourcedHandler};
use super::kinds::Form;
use super::program::RUN_EXPECTED;
use super::table::{ROWS, row};
use super::{Origin, SourcedValue, join, refuse, slips};
use crate::failure::Failure;
use crate::text;

/// Reads `TIDINGS_NAME`, `TIDINGS_GOSSIP_FANOUT` and so on.
pub(super) fn from_environment() -> Result<Vec<SourcedValue>, Failure> {
    let mut given = Vec::new();
    let variable = |key: &str| format!("TIDINGS_{}", key.replace('.', "_").to_uppercase());
    let variables: Vec<(String, String)> =
        ROWS.iter().map(|row| (variable(row.key), row.key.to_owned())).collect();
    let names: Vec<String> = variables.iter().map(|(name, _)| name.clone()).collect();
    let found = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    if let Some(refused) = found.filter_map(|name| misspelt(&name, &names)).min() {
        return Err(Failure::Misuse(refused));
    }
    if std::env::var_os("TIDINGS_JOIN_COMMAND").is_some() {
        let text = "TIDINGS_JOIN_COMMAND: expected join_command in the settings file";
        return Err(Failure::Misuse(text.to_owned()));
    }
    for (variable, key) in variables {
        if let Some(text) = variable_text(&variable)? {
            given.push(SourcedValue { key, text, origin: Origin::Environment(variable) });
        }
    }
    if let Some(tags) = variable_text("TIDINGS_TAGS")? {
        for text in text::items(&tags) {
            let origin = Origin::Environment("TIDINGS_TAGS".to_owned());
            given.push(SourcedValue { key: "tags".to_owned(), text: text.to_owned(), origin });
        }
    }
    Ok(given)
}

/// Refuses a name that is close to a known one, or that is in the section `gossip`. Others are not ours.
fn misspelt(name: &str, known: &[String]) -> Option<String> {
    let key = name.strip_prefix("TIDINGS_").filter(|_| !is_service_link(name))?;
    let in_gossip = key.strip_prefix("GOSSIP_");
    let others = VARIABLES_OF_COMMANDS.iter().copied();
    let known = known.iter().map(String::as_str).chain(others);
    let distance = |other| strsim::damerau_levenshtein(name, other);
    let closest = known.min_by_key(|other| distance(other))?;
    let expected = match distance(closest) {
        0 => return None,
        wrong if wrong <= in_gossip.unwrap_or(key).len().div_ceil(4) => closest,
        _ if in_gossip.is_some() => "a setting of docs/reference/settings.md",
        _ => return None,
    };
    Some(format!("unknown environment variable {name}: expected {expected}"))
}

/// Whether Kubernetes sets such a variable for a Service, as `TIDINGS_HTTP_PORT` for `tidings-http`.
fn is_service_link(name: &str) -> bool {
    name.ends_with("_SERVICE_HOST") || name.split('_').any(|word| word == "PORT")
}

/// Variables that are not settings. Scripts of this repository find the program by the last one.
const VARIABLES_OF_COMMANDS: [&str; 10] = [
    "TIDINGS_CONFIG",
    "TIDINGS_TAGS",
    "TIDINGS_HTTP_ADDR",
    "TIDINGS_TOKEN",
    "TIDINGS_CACERT",
    "TIDINGS_CLIENT_CERT",
    "TIDINGS_CLIENT_KEY",
    "TIDINGS_TLS_SERVER_NAME",
    "TIDINGS_RELOAD_SOCKET",
    "TIDINGS_BIN",
];

/// Refuses a variable that is not valid text, because ignoring it would surprise the user.
fn variable_text(variable: &str) -> Result<Option<String>, Failure> {
    let Some(value) = std::env::var_os(variable) else { return Ok(None) };
    value.into_string().map(Some).map_err(|value| {
        let origin = Origin::Environment(variable.to_owned());
        refuse(&origin, variable, &value.to_string_lossy(), "UTF-8")
    })
}

/// What a settings file says.
#[derive(Default)]
pub(super) struct Content {
    pub(super) given: Vec<SourcedValue>,
    pub(super) handlers: Vec<SourcedHandler>,
    pub(super) join_command: Option<(Vec<String>, Origin)>,
    pub(super) slips: Vec<String>,
}

/// Continues after a key that is refused.
pub(super) fn from_file(path: &Path, failures: &mut Vec<Failure>) -> Content {
    let text = text::read(path).unwrap_or_else(|error| {
        let path = path.display().to_string();
        let unreadable = format!("--config {path:?}: {error}: expected a readable TOML file");
        failures.push(Failure::Misuse(unreadable));
        String::new()
    });
    from_text(path, &text, failures)
}

pub(super) fn from_text(path: &Path, text: &str, failures: &mut Vec<Failure>) -> Content {
    let line_ends = text.match_indices('\n').map(|(at, _)| at).collect();
    let mut file = File {
        path,
        line_ends,
        text,
        content: Content::default(),
        spellings: BTreeMap::new(),
        failures,
    };
    match DeTable::parse(text) {
        Ok(document) => file.section("", document.get_ref()),
        Err(error) => {
            let at = error.span().map_or(0, |span| span.start);
            let invalid = format!("{}: {}: expected TOML", file.origin(at), error.message());
            file.failures.push(Failure::Misuse(invalid));
        }
    }
    file.content
}

struct File<'a> {
    path: &'a Path,
    line_ends: Vec<usize>,
    text: &'a str,
    content: Content,
    /// How the file spells each setting that it has.
    spellings: BTreeMap<String, String>,
    failures: &'a mut Vec<Failure>,
}

impl File<'_> {
    fn origin(&self, offset: usize) -> Origin {
        let line = 1 + self.line_ends.partition_point(|&end| end < offset);
        Origin::File { path: self.path.to_owned(), line }
    }

    /// `prefix` is empty, or the name of the section with a dot.
    fn section(&mut self, prefix: &str, table: &DeTable<'_>) {
        let mut entries: Vec<_> = table.iter().collect();
        entries.sort_by_key(|(key, _)| key.span().start);
        for (key, value) in entries {
            let read = self.entry(prefix, key, value.get_ref());
            self.failures.extend(read.err());
        }
    }

    /// A line that is added at the end of a file lands in its last section.
    fn check_place(
        &mut self,
        prefix: &str,
        key: &Spanned<DeString<'_>>,
        value: &DeValue<'_>,
    ) -> Result<(), Failure> {
        let (name, (before, written)): (&str, _) =
            (key.get_ref(), self.text.split_at(key.span().start));
        let is_bare = before.trim_end_matches([' ', '\t']).ends_with('\n')
            && !written.starts_with(['"', '\'']);
        if !is_bare || ["", "gossip.", "keyspace."].contains(&prefix) {
            return Ok(());
        }
        let is_own = prefix != "tags." && KEYSPACE_KEYS.iter().any(|it| it.0 == text::word(name));
        let Some(place) = slips::place_of(name).filter(|_| !is_own) else { return Ok(()) };
        let (origin, section) = (self.origin(before.len()), prefix.trim_end_matches('.'));
        let text = format!("{origin}: {name} is in [{section}], but the setting belongs {place}");
        if prefix != "tags." || matches!(value, DeValue::Array(_) | DeValue::Table(_)) {
            return Err(Failure::Misuse(text));
        }
        self.content.slips.push(format!("{text}; if you mean a tag, write {name:?} in quotes"));
        Ok(())
    }

    fn entry(
        &mut self,
        prefix: &str,
        key: &Spanned<DeString<'_>>,
        value: &DeValue<'_>,
    ) -> Result<(), Failure> {
        let (spelt, origin): (&str, _) = (key.get_ref(), self.origin(key.span().start));
        self.check_place(prefix, key, value)?;
        // Users choose the names of tags and keyspaces, so their case counts.
        let key = match prefix {
            "tags." | "keyspace." => format!("{prefix}{spelt}"),
            _ => format!("{prefix}{}", text::word(spelt)),
        };
        if key == "redis_split_transactions" {
            self.content.slips.push(format!("{origin}: {key} has no effect: remove it"));
            return Ok(());
        }
        if key == "handlers" {
            let mut failures = Vec::new();
            let read = handlers::read(value, &origin, &|at| self.origin(at), &mut failures);
            self.content.handlers.extend(read);
            self.failures.append(&mut failures);
            return Ok(());
        }
        let expected = match (prefix, key.as_str()) {
            ("", "gossip" | "tags" | "keyspace") => Some("a section of keys"),
            ("keyspace.", _) => Some("a section of kind, consistency, lifetime, mode and hot"),
            _ => None,
        };
        if let Some(expected) = expected {
            let DeValue::Table(section) = value else {
                return Err(refuse(&origin, &key, value.type_str(), expected));
            };
            self.section(&format!("{key}."), section);
            return Ok(());
        }
        if ["", "gossip."].contains(&prefix) {
            known(&key, &origin)?;
        }
        if let Some(first) = self.spellings.insert(key.clone(), spelt.to_owned()) {
            let both = format!("{first} and {spelt} are the same setting");
            return Err(Failure::Misuse(format!("{origin}: {both}: expected only one")));
        }
        if key == join::KEY {
            let command =
                handlers::command(value).map_err(|it| refuse(&origin, &key, &it, RUN_EXPECTED))?;
            self.content.join_command = Some((command, origin));
            return Ok(());
        }
        let text = plain(value, &key, &origin)?;
        self.content.given.push(SourcedValue { key, text, origin });
        Ok(())
    }
}

/// Refuses an unknown key and says what may be meant.
fn known(key: &str, origin: &Origin) -> Result<(), Failure> {
    if key == join::KEY || row(key).is_some() {
        return Ok(());
    }
    let (section, place) = match key.starts_with("gossip.") {
        true => ("gossip.", " in [gossip]"),
        false => ("", ""),
    };
    let mut names: Vec<&str> = ROWS
        .iter()
        .filter_map(|s| s.key.strip_prefix(section).filter(|rest| !rest.contains('.')))
        .collect();
    if section.is_empty() {
        names.extend([join::KEY, "tags", "gossip", "keyspace", "handlers"]);
    }
    let name = key.strip_prefix(section).unwrap_or(key);
    let advice = slips::advice(name, &names);
    Err(Failure::Misuse(format!("{origin}: unknown key {name:?}{place}: {advice}")))
}

/// Each key of `[keyspace.NAME]` with what the manual says about it.
pub(super) const KEYSPACE_KEYS: [(&str, &str); 5] = [
    (
        "kind",
        "The type of the values: `any`, `lww`, `register`, `counter`, `set`, `flag`, `map`, \
         `max` or `min`.",
    ),
    ("consistency", "The order in which readers see writes: `eventual` or `causal`."),
    ("lifetime", "The default TTL of plain values, such as `60s`. With `0s`, they do not expire."),
    ("mode", "How updates travel with `broadcast = \"gossip\"`: `push`, `pull` or `push-pull`."),
    ("hot", "Whether members that read a key often receive its updates first."),
];

/// Converts a value of the file to the text that a flag would have.
fn plain(value: &DeValue<'_>, key: &str, origin: &Origin) -> Result<String, Failure> {
    let typed = |text: String| match row(key) {
        Some(row) if row.form == Form::Text || row.form == Form::List && row.flag.is_some() => {
            Err(refuse(origin, key, &text, &format!("{}, in quotes", row.expected)))
        }
        _ => Ok(text),
    };
    match value {
        DeValue::String(text) => Ok(text.to_string()),
        DeValue::Integer(number) => typed(number.to_string()),
        DeValue::Float(number) => typed(number.to_string()),
        DeValue::Boolean(flag) => typed(flag.to_string()),
        DeValue::Array(items) if row(key).is_some_and(|row| row.form == Form::List) => {
            let items: Result<Vec<String>, Failure> = items
                .iter()
                .map(|item| plain(item.get_ref(), &format!("{key} item"), origin))
                .collect();
            let items = items?;
            // Its parts would become prefixes, which cannot be taken back.
            match items.iter().find(|item| key == "strong" && item.contains(',')) {
                Some(item) => Err(refuse(origin, key, item, "one prefix without a comma per item")),
                None => Ok(items.join(",")),
            }
        }
        other => Err(refuse(origin, key, other.type_str(), "a string, a number or a boolean")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_variables_are_refused_with_the_closest_name() {
        let known = ["TIDINGS_JOIN", "TIDINGS_DNS", "TIDINGS_DATA_DIR", "TIDINGS_SERVICES"];
        let known = known.map(str::to_owned);
        for (name, expected) in [
            ("TIDINGS_JION", "TIDINGS_JOIN"),
            ("TIDINGS_DATADIR", "TIDINGS_DATA_DIR"),
            ("TIDINGS_TOKENS", "TIDINGS_TOKEN"),
        ] {
            let refused = misspelt(name, &known).unwrap();
            assert!(refused.ends_with(&format!("{name}: expected {expected}")), "{refused}");
        }
        for name in [
            "TIDINGS_DNS",
            "TIDINGS_TOKEN",
            "TIDINGS_PORT",
            "TIDINGS_PORT_8500_TCP_ADDR",
            "TIDINGS_SERVICE_HOST",
            "TIDINGS_SERVICE_PORT",
            "TIDING_JOIN_",
        ] {
            assert_eq!(misspelt(name, &known), None);
        }
    }

    #[test]
    fn variables_of_kubernetes_are_ignored_whatever_the_service_is_called() {
        let variable = |key: &str| format!("TIDINGS_{}", key.replace('.', "_").to_uppercase());
        let known: Vec<String> = ROWS.iter().map(|row| variable(row.key)).collect();
        let suffixes =
            ["PORT", "PORT_53_UDP", "PORT_80_TCP_ADDR", "SERVICE_HOST", "SERVICE_PORT_A"];
        for service in &known {
            for suffix in suffixes {
                assert_eq!(misspelt(&format!("{service}_{suffix}"), &known), None);
            }
        }
        assert!(misspelt("TIDINGS_HTTP_HOST", &known).is_some());
    }

    #[test]
    fn no_variable_of_the_section_gossip_is_ignored() {
        let known = ["TIDINGS_GOSSIP_SEED_EVERY".to_owned()];
        for name in ["TIDINGS_GOSSIP_FORGET_EVERY", "TIDINGS_GOSSIP_RUMOURS"] {
            assert!(misspelt(name, &known).unwrap().contains("a setting of"), "{name}");
        }
    }
}
