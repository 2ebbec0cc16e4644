//! Reads `[keyspaces]`: the kind of values in each keyspace, and how its updates spread.

use std::collections::BTreeMap;

use tidings_proto::base::operation::Kind;
use tidings_proto::base::policy::{Mode, Policy, Values, is_reserved};
use tidings_proto::limits::KEYSPACE_BYTES_MAX;

use super::document::{Entry, ScenarioError, Section, Value};
use super::keys;
use super::value;

const KEYS: [&str; keys::KEYSPACE.len()] = keys::names(&keys::KEYSPACE);

/// The declared keyspaces, by name.
pub(super) fn read(top: &Section<'_>) -> Result<BTreeMap<String, Policy>, ScenarioError> {
    const EXPECTED: &str = "a table of keyspaces, as in { kv = { kind = \"set\" } }";
    let Some(item) = top.item("keyspaces") else { return Ok(BTreeMap::new()) };
    let Value::Table(entries) = &item.value else {
        return Err(top.refuse_value("keyspaces", item, EXPECTED));
    };

    entries.iter().map(|entry| Ok((entry.key.clone(), policy(top, entry)?))).collect()
}

fn policy(top: &Section<'_>, entry: &Entry) -> Result<Policy, ScenarioError> {
    let name = &entry.key;
    if name.is_empty() || name.len() > KEYSPACE_BYTES_MAX || is_reserved(name) {
        let what = format!(
            "keyspace {name:?}: expected 1 to {KEYSPACE_BYTES_MAX} bytes that begin with no dot"
        );
        return Err(top.document.refuse(entry.line, what));
    }

    let path = format!("keyspaces.{name}.");
    let section = Section::new(top.document, &entry.item, &path, &KEYS)?;
    let values = section.optional("kind", "\"lww\", \"set\" or \"register\"", values)?;
    let mode = section.optional("mode", "\"push\", \"pull\" or \"push-pull\"", mode)?;
    let hot = section.optional("hot", "true or false", value::flag)?;

    Ok(Policy {
        values: values.unwrap_or_default(),
        mode: mode.unwrap_or_default(),
        hot: hot.unwrap_or_default(),
        ..Policy::default()
    })
}

/// Only the kinds to which the action `write` can give a value.
fn values(word: &Value) -> Option<Values> {
    let values = Values::parse(&value::text(word)?)?;
    matches!(values, Values::Plain | Values::Merging(Kind::Set | Kind::Register)).then_some(values)
}

fn mode(word: &Value) -> Option<Mode> {
    Mode::parse(&value::text(word)?)
}
