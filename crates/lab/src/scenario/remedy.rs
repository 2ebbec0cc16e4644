//! Reads `[remedy]`: the changes with which a scenario runs a second time, so that the two runs show
//! a failure and its remedy.

use super::document::{Document, Entry, ScenarioError, Value};
use super::{TOP_KEYS, value};

/// A scenario's remedy.
#[derive(Clone, Debug)]
pub struct Remedy {
    /// Each change as a line of TOML, such as `settings.pause_tolerated = "20s"`.
    pub changes: Vec<String>,
    /// The scenario with these changes.
    pub document: Document,
}

/// The two runs are comparable only if these are the same in both.
const FIXED_KEYS: [&str; 4] = ["seed", "expect", "sweep", "remedy"];

impl Remedy {
    pub fn of(document: &Document) -> Result<Option<Remedy>, ScenarioError> {
        const EXPECTED: &str = "at least one changed key, as in { settings.fanout = 5 }";
        let top = document.section(&TOP_KEYS)?;
        let Some(item) = top.item("remedy") else { return Ok(None) };
        let entries = match &item.value {
            Value::Table(entries) if !entries.is_empty() => entries,
            _ => return Err(top.refuse_value("remedy", item, EXPECTED)),
        };

        let mut remedy = Remedy { changes: Vec::new(), document: document.clone() };
        for entry in entries {
            remedy.apply(&entry.key, entry)?;
        }
        Ok(Some(remedy))
    }

    /// A table changes only the keys that it names. Any other value replaces the old one.
    fn apply(&mut self, path: &str, entry: &Entry) -> Result<(), ScenarioError> {
        if path.split('.').next().is_some_and(|key| FIXED_KEYS.contains(&key)) {
            let fixed = FIXED_KEYS.join(", ");
            let what = format!("remedy.{path}: expected a key of the scenario other than {fixed}");
            return Err(self.document.refuse(entry.line, what));
        }

        let shown = match &entry.item.value {
            Value::Table(entries) => {
                let mut entries = entries.iter();
                return entries
                    .try_for_each(|inner| self.apply(&format!("{path}.{}", inner.key), inner));
            }
            list @ Value::List(_) => value::shown(list),
            single => single.to_string(),
        };
        self.changes.push(format!("{path} = {shown}"));
        self.document.set(path, entry.item.clone())
    }
}
