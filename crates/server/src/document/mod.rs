//! Reads JSON objects as clients of Consul write them: names in any case, with or without
//! underscores. Every error names the field and what was expected. A field that nobody asks for
//! is a flaw, for which the reader of the document refuses it.

pub mod formats;
pub mod go_types;
pub mod hcl; // public for its fuzz target

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use tidings_settings::duration;

/// The fields of one object, by their names in lower case without underscores.
#[derive(Clone, Debug)]
pub struct Fields {
    /// Where the object is in the document, such as `Checks[1].`; empty at the top.
    path: String,
    values: BTreeMap<String, (String, Value)>,
    origin: Origin,
    /// The names that were asked for.
    asked: Arc<Mutex<BTreeSet<String>>>,
    /// The warnings about the whole document.
    warnings: Arc<Mutex<Vec<String>>>,
    /// Its fields that are not understood.
    flaws: Arc<Mutex<Vec<String>>>,
}

/// Who has written a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Program,
    /// Spaces around a word are not part of it.
    Typed,
}

impl Fields {
    pub fn parse(text: &[u8]) -> Result<Fields, String> {
        let value = serde_json::from_slice(text)
            .map_err(|error| format!("the body is not JSON: {error}: expected an object"))?;
        Fields::of("", value)
    }

    pub(crate) fn of(path: &str, value: Value) -> Result<Fields, String> {
        Fields::empty(Origin::Program).inner(path, value)
    }

    /// The top of a file that people have written.
    pub(crate) fn typed(value: Value, origin: Origin) -> Result<Fields, String> {
        match value {
            Value::Object(_) => Fields::empty(origin).inner("", value),
            value => Err(unexpected("the content", &value, "an object")),
        }
    }

    fn empty(origin: Origin) -> Fields {
        let (path, values, asked, warnings, flaws) = Default::default();
        Fields { path, values, origin, asked, warnings, flaws }
    }

    fn inner(&self, path: &str, value: Value) -> Result<Fields, String> {
        let Value::Object(object) = value else {
            let what = if path.is_empty() { "the body" } else { path };
            return Err(unexpected(what, &value, "an object"));
        };
        let path = if path.is_empty() { String::new() } else { format!("{path}.") };
        let mut values = BTreeMap::<String, (String, Value)>::new();
        for (name, value) in object.into_iter().filter(|(_, value)| !value.is_null()) {
            let key = plain(&name);
            if let Some((lost, old)) = values.get(&key)
                && *old != value
            {
                self.note(format!(
                    "{path}{} is ignored: {} replaces it",
                    short(lost),
                    short(&name)
                ));
            }
            values.insert(key, (name, value));
        }
        let (origin, warnings, flaws) = (self.origin, self.warnings.clone(), self.flaws.clone());
        Ok(Fields { path, values, origin, asked: Arc::default(), warnings, flaws })
    }

    /// The path of a field and its value, if it is present and not null.
    fn find(&self, name: &str) -> Option<(String, &Value)> {
        self.asked.lock().insert(name.to_owned());
        let (spelled, value) = self.values.get(&plain(name))?;
        Some((format!("{}{spelled}", self.path), value))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// This does not count as a use of the field.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values.contains_key(&plain(name))
    }

    /// Whether a field says more than its absence would. Clients send all fields, with zero values.
    pub fn is_set(&self, name: &str) -> bool {
        self.values.get(&plain(name)).is_some_and(|(_, value)| !is_zero(value))
    }

    fn read<T>(
        &self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let Some((path, value)) = self.find(name) else { return Ok(None) };
        read(value).map(Some).ok_or_else(|| unexpected(&path, value, expected))
    }

    /// An empty text counts as missing.
    pub fn text(&self, name: &str) -> Result<Option<String>, String> {
        let text = self.read(name, "a string", |value| value.as_str().map(str::to_owned))?;
        Ok(text.filter(|text| !text.is_empty()))
    }

    /// A text of which spaces at the ends are no part, such as a name or an address.
    pub(crate) fn word(&self, name: &str) -> Result<Option<String>, String> {
        Ok(self.text(name)?.map(|text| self.trimmed(text)))
    }

    pub(crate) fn words(&self, name: &str) -> Result<Vec<String>, String> {
        Ok(self.texts(name)?.into_iter().map(|text| self.trimmed(text)).collect())
    }

    fn trimmed(&self, text: String) -> String {
        let is_typed = self.origin != Origin::Program;
        if is_typed && !text.trim().is_empty() { text.trim().to_owned() } else { text }
    }

    pub fn flag(&self, name: &str) -> Result<bool, String> {
        let flag = self.read(name, "true or false", |value| match value {
            Value::String(text) => text.trim().to_lowercase().parse().ok(),
            value => value.as_bool(),
        })?;
        Ok(flag.unwrap_or(false))
    }

    pub fn number(&self, name: &str) -> Result<Option<u16>, String> {
        self.read(name, "a number from 0 to 65535", |value| match value {
            Value::String(text) => text.trim().parse().ok(),
            value => value.as_u64()?.try_into().ok(),
        })
    }

    /// A duration as text; a number counts nanoseconds, as in Go. People rarely mean that.
    pub(crate) fn duration(&self, name: &str) -> Result<Option<Duration>, String> {
        let found = self.read(name, "a duration such as \"10s\"", duration_of)?;
        let found = found.filter(|duration| !duration.is_zero());
        let is_bare = self.value(name).is_some_and(|value| value.is_number());
        if found.is_some() && is_bare && self.origin != Origin::Program {
            self.warn(name, "a duration with a unit, such as \"10s\"; a number counts nanoseconds");
        }
        Ok(found)
    }

    pub fn texts(&self, name: &str) -> Result<Vec<String>, String> {
        let texts = self.read(name, "a list of strings", |value| {
            value.as_array()?.iter().map(|item| item.as_str().map(str::to_owned)).collect()
        })?;
        Ok(texts.unwrap_or_default())
    }

    pub fn map(&self, name: &str) -> Result<BTreeMap<String, String>, String> {
        let map = self.read(name, "an object of strings", |value| {
            let pair =
                |(key, value): (&String, &Value)| Some((self.trimmed(key.clone()), scalar(value)?));
            joined(value).as_object()?.iter().map(pair).collect()
        })?;
        Ok(map.unwrap_or_default())
    }

    /// An object inside this one; an empty one counts as missing.
    pub fn object(&self, name: &str) -> Result<Option<Fields>, String> {
        let Some((path, value)) = self.find(name) else { return Ok(None) };
        let fields = self.inner(&path, joined(value).into_owned())?;
        Ok(Some(fields).filter(|fields| !fields.is_empty()))
    }

    /// A list of objects, or a single one.
    pub fn objects(&self, name: &str) -> Result<Vec<Fields>, String> {
        let Some((path, value)) = self.find(name) else { return Ok(Vec::new()) };
        let item = |(i, item): (usize, &Value)| self.inner(&format!("{path}[{i}]"), item.clone());
        match value {
            Value::Array(items) => items.iter().enumerate().map(item).collect(),
            Value::Object(_) => Ok(self.object(name)?.into_iter().collect()),
            _ => Err(unexpected(&path, value, "a list of objects")),
        }
    }

    /// The value of a field as it was written.
    pub fn value(&self, name: &str) -> Option<Cow<'_, Value>> {
        self.find(name).map(|(_, value)| joined(value))
    }

    /// All fields that are objects, by their names as written.
    pub fn members(&self) -> Result<Vec<(String, Fields)>, String> {
        let member = |(name, value): &(String, Value)| {
            let fields = self.inner(&format!("{}{name}", self.path), joined(value).into_owned())?;
            Ok((self.trimmed(name.clone()), fields))
        };
        self.values.values().map(member).collect()
    }

    /// The headers of an HTTP request: each name has one value or a list of them.
    pub(crate) fn header_lists(
        &self,
        names_bytes_max: usize,
    ) -> Result<Vec<(String, String)>, String> {
        let mut headers = Vec::new();
        let mut bytes_of_names = 0;
        for (name, value) in self.values.values() {
            let texts = match value {
                Value::Array(items) => items.iter().map(scalar).collect(),
                value => scalar(value).map(|text| vec![text]),
            };
            let texts: Option<Vec<String>> = texts;
            let texts = texts.ok_or_else(|| {
                unexpected(&format!("{}{name}", self.path), value, "a list of strings")
            })?;

            // Each value gets a copy of its name.
            bytes_of_names += name.len() * texts.len();
            if bytes_of_names > names_bytes_max {
                let expected =
                    format!("at most {names_bytes_max} bytes in the names of all headers");
                return Err(format!("{}{}: expected {expected}", self.path, short(name)));
            }
            headers.extend(texts.into_iter().map(|text| (self.trimmed(name.clone()), text)));
        }
        Ok(headers)
    }

    /// An error about a field.
    pub fn refuse(&self, name: &str, expected: &str) -> String {
        match self.find(name) {
            Some((path, value)) => unexpected(&path, value, expected),
            None => format!("{}{name} is missing: expected {expected}", self.path),
        }
    }

    /// Warns of a field, in the words of an error.
    pub(crate) fn warn(&self, name: &str, expected: &str) {
        self.note(self.refuse(name, expected));
    }

    /// The names of the fields that are set and that nobody has asked for.
    pub(crate) fn unused(&self) -> Vec<String> {
        let asked: BTreeSet<String> = self.asked.lock().iter().map(|name| plain(name)).collect();
        let unused = self.values.iter().filter(|(key, _)| !asked.contains(*key));
        unused.filter(|(_, (_, value))| !is_zero(value)).map(|(_, (name, _))| short(name)).collect()
    }

    /// Whether a field is an object, or a list of objects.
    pub(crate) fn is_block(&self, name: &str) -> bool {
        let value = self.values.get(&plain(name));
        value.is_some_and(|(_, value)| value.is_object() || value[0].is_object())
    }

    /// Fails if a field is set that nobody has asked for.
    pub(crate) fn refuse_unused(&self) -> Result<(), String> {
        self.unused().first().map_or(Ok(()), |name| Err(self.unknown(name)))
    }

    /// Notes each unused field as a flaw, or as a warning if it is among Consul's `documented` names.
    /// Its value may be secret, and is not repeated.
    pub fn note_unused(&self, what: &str, documented: &str) {
        let documented = BTreeSet::from_iter(documented.split(' ').map(plain));
        for name in self.unused().into_iter().take(documented.len() + WARNINGS_MAX) {
            match documented.contains(&plain(&name)) {
                true => {
                    self.note(format!("{}{name} is ignored: {what} does not use it", self.path));
                }
                false => self.note_flaw(self.unknown(&name)),
            }
        }
    }

    pub(crate) fn unknown(&self, name: &str) -> String {
        let hint = self.meant(name).map(|meant| format!("; did you mean {meant}?"));
        format!("unknown field {}{name}{}", self.path, hint.unwrap_or_default())
    }

    pub(crate) fn note_flaw(&self, flaw: String) {
        let mut flaws = self.flaws.lock();
        if flaws.len() < WARNINGS_MAX {
            flaws.push(flaw);
        }
    }

    /// The flaws of the whole document since the last call.
    pub(crate) fn take_flaws(&self) -> Vec<String> {
        std::mem::take(&mut self.flaws.lock())
    }

    /// Fails if the document has a flaw so far.
    pub fn refuse_flaws(&self) -> Result<(), String> {
        self.flaws.lock().first().cloned().map_or(Ok(()), Err)
    }

    /// The known name of which this one is a misspelling.
    pub(crate) fn meant(&self, name: &str) -> Option<String> {
        let name = plain(name);
        let distance = |known: &String| strsim::damerau_levenshtein(&plain(known), &name);
        let nearest = self.asked.lock().iter().min_by_key(|known| distance(known)).cloned();
        nearest.filter(|known| distance(known) <= 1 + known.len() / 8)
    }

    pub(crate) fn note(&self, warning: String) {
        let mut warnings = self.warnings.lock();
        match warnings.len() {
            ..WARNINGS_MAX => warnings.push(warning),
            WARNINGS_MAX => warnings.push("further warnings are left out".to_owned()),
            _ => {}
        }
    }

    /// The warnings about the whole document so far.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.lock().clone()
    }
}

/// Repeated blocks of HCL are one object, unless they contradict each other.
fn joined(value: &Value) -> Cow<'_, Value> {
    let join = |blocks: &Vec<Value>| {
        let mut all = serde_json::Map::new();
        for block in blocks {
            for (name, value) in block.as_object()? {
                all.insert(name.clone(), value.clone()).is_none().then_some(())?;
            }
        }
        Some(Value::Object(all))
    };
    value.as_array().and_then(join).map_or(Cow::Borrowed(value), Cow::Owned)
}

fn duration_of(value: &Value) -> Option<Duration> {
    let duration = match value {
        Value::String(text) if text.trim().is_empty() => Duration::ZERO,
        Value::String(text) => duration::parse(&text.to_lowercase().replace(' ', ""))?,
        value => {
            let rounded = || value.as_f64().filter(|it| *it >= 0.0).map(|it| it as u64);
            Duration::from_nanos(value.as_u64().or_else(rounded)?)
        }
    };
    Some(duration.min(DURATION_MAX))
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty() || text == "0s",
        Value::Array(items) => items.is_empty(),
        Value::Object(object) => object.values().all(is_zero),
    }
}

/// A user's name for a field, fit for one line of a message.
pub(crate) fn short(name: &str) -> String {
    name.chars().take(SHOWN_MAX).flat_map(char::escape_debug).collect()
}

fn plain(name: &str) -> String {
    name.trim().chars().filter(|c| *c != '_').flat_map(char::to_lowercase).collect()
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

fn unexpected(path: &str, value: &Value, expected: &str) -> String {
    let mut shown = value.to_string();
    if shown.chars().count() > SHOWN_MAX {
        shown = shown.chars().take(SHOWN_MAX).chain("...".chars()).collect();
    }
    format!("{path} = {shown}: expected {expected}")
}

/// The longest duration of Go, 292 years. A longer one is lowered to this, because the very longest
/// cannot be read again once they are saved.
const DURATION_MAX: Duration = Duration::from_nanos(i64::MAX as u64);
/// Characters of a wrong value that an error repeats.
const SHOWN_MAX: usize = 60;
/// Warnings about one document. One more says that others are left out.
const WARNINGS_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_in_any_spelling_and_errors_repeat_the_one_used() {
        let text =
            br#"{"name": "web", "check": {"deregister_critical_service_after": 5, "TTL": "x"},
                        "Port": "80", "TAGS": ["a", 1], "id": null}"#;
        let fields = Fields::parse(text).unwrap();
        assert_eq!(fields.text("Name").unwrap().unwrap(), "web");
        assert_eq!((fields.number("Port").unwrap(), fields.text("ID").unwrap()), (Some(80), None));
        let check = fields.object("Check").unwrap().unwrap();
        let after = check.duration("DeregisterCriticalServiceAfter").unwrap();
        assert_eq!(after, Some(Duration::from_nanos(5)));
        let error = check.duration("TTL").unwrap_err();
        assert_eq!(error, r#"check.TTL = "x": expected a duration such as "10s""#);
        assert_eq!(
            fields.texts("Tags").unwrap_err(),
            r#"TAGS = ["a",1]: expected a list of strings"#
        );
        assert!(Fields::parse(b"{").unwrap_err().contains("not JSON"));
        assert!(Fields::parse(b"[]").unwrap_err().contains("the body = []: expected an object"));
    }
}
