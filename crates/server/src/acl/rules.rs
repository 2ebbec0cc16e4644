//! Reads the rules of a policy, in HCL or JSON. What is not understood is refused.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::document::formats::parse_strictly;

/// What a rule is about. The last three have no names, so they are asked for with the empty one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    Key,
    Service,
    Node,
    Session,
    Agent,
    Event,
    Query,
    Keyspace,
    Store,
    Acl,
    Operator,
    Keyring,
}

/// Of two rules for the same names, the later level in this list wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Level {
    Read,
    Write,
    Deny,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Rule {
    pub(super) resource: Resource,
    pub(super) name: String,
    pub(super) is_prefix: bool,
    pub(super) level: Level,
}

/// The rules of one policy, sorted. They are stored beside its text, so that all agents apply the
/// same ones, whatever their parser.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules(pub(super) Vec<Rule>);

impl Resource {
    pub const ALL: [Resource; 12] = {
        use Resource::*;
        [Key, Service, Node, Session, Agent, Event, Query, Keyspace, Store, Acl, Operator, Keyring]
    };

    fn as_str(self) -> &'static str {
        match self {
            Resource::Key => "key",
            Resource::Service => "service",
            Resource::Node => "node",
            Resource::Session => "session",
            Resource::Agent => "agent",
            Resource::Event => "event",
            Resource::Query => "query",
            Resource::Keyspace => "keyspace",
            Resource::Store => "store",
            Resource::Acl => "acl",
            Resource::Operator => "operator",
            Resource::Keyring => "keyring",
        }
    }

    fn has_names(self) -> bool {
        !matches!(self, Resource::Acl | Resource::Operator | Resource::Keyring)
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Rule {
    pub(super) fn exact(resource: Resource, name: &str, level: Level) -> Rule {
        Rule { resource, name: name.to_owned(), is_prefix: false, level }
    }

    pub(super) fn all(resource: Resource, level: Level) -> Rule {
        Rule { resource, name: String::new(), is_prefix: true, level }
    }
}

impl Rules {
    /// Each rule in a few words, such as `key_prefix "shop/" write`.
    pub fn described(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|Rule { resource, name, is_prefix, level }| {
            let level = format!("{level:?}").to_lowercase();
            match (resource.has_names(), is_prefix) {
                (false, _) => format!("{resource} {level}"),
                (true, false) => format!("{resource} {name:?} {level}"),
                (true, true) => format!("{resource}_prefix {name:?} {level}"),
            }
        })
    }

    /// A rule that is valid, but probably does not do what its author means. It is one line of ASCII.
    pub fn doubt(&self) -> Option<String> {
        let doubts = Vec::from_iter(self.star().into_iter().chain(self.leading_slash()));
        (!doubts.is_empty()).then(|| doubts.join("; "))
    }

    fn leading_slash(&self) -> Option<String> {
        let mut of_keys = self.0.iter().filter(|rule| rule.resource == Resource::Key);
        let rule = of_keys.find(|rule| rule.name.starts_with('/'))?;
        let name = String::from_iter(rule.name.escape_default().take(200));
        Some(format!(
            "the rule for \"{name}\" begins with a slash, but the key at /v1/kv/a/b is \"a/b\": \
             leave out the first slash"
        ))
    }

    fn star(&self) -> Option<String> {
        let rule = self.0.iter().find(|rule| rule.name.contains('*'))?;
        let name = String::from_iter(rule.name.escape_default().take(200));
        Some(format!(
            "the star in the rule for \"{name}\" matches only a star: to cover many names, use \
             {}_prefix without it",
            rule.resource
        ))
    }

    pub fn parse(text: &str) -> Result<Rules, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("{} bytes: expected at most {TEXT_BYTES_MAX}", text.len()));
        }
        let (text, mut rules) = (text.trim_start_matches('\u{feff}'), Rules::default());
        if !text.trim().is_empty() {
            for (kind, value) in fields(&parse_strictly(text)?)? {
                let added = rules.add(&kind.to_ascii_lowercase(), value);
                added.map_err(|error| format!("{}: {error}", quoted(kind)))?;
            }
        }
        rules.0.sort();
        rules.0.dedup();
        Ok(rules)
    }

    /// The kinds for features of Consul that Tidings lacks are checked, and have no effect.
    fn add(&mut self, kind: &str, value: &Value) -> Result<(), String> {
        let (stem, is_prefix) = kind.strip_suffix("_prefix").map_or((kind, false), |it| (it, true));
        let resource = Resource::ALL.into_iter().find(|it| it.as_str() == stem);
        if let Some(resource) = resource.filter(|it| it.has_names()) {
            for (name, block) in fields(value)? {
                let level = level_of_block(resource, name, block);
                let level = level.map_err(|error| format!("{}: {error}", quoted(name)))?;
                self.0.push(Rule { resource, name: name.clone(), is_prefix, level });
            }
        } else if is_prefix || resource.is_none() && !UNUSED.contains(&kind) {
            return Err(KINDS.to_owned());
        } else if value != "" {
            let level = level(resource, value)?;
            self.0.extend(resource.map(|resource| Rule::all(resource, level)));
        }
        Ok(())
    }
}

/// HCL that `parse` reads as the same rules.
impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|Rule { resource, name, is_prefix, level }| {
            let level = format!("{level:?}").to_ascii_lowercase();
            if !resource.has_names() {
                return writeln!(f, "{resource} = \"{level}\"");
            }
            let name = Value::from(name.as_str()).to_string().replace('$', "\\u0024");
            let suffix = if *is_prefix { "_prefix" } else { "" };
            writeln!(f, "{resource}{suffix} {name} {{ policy = \"{level}\" }}")
        })
    }
}

/// The fields of an object, or of each object in a list, which is how repeated blocks are read.
fn fields(value: &Value) -> Result<Vec<(&String, &Value)>, String> {
    let mut fields = Vec::new();
    for block in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
        fields.extend(block.as_object().ok_or(BLOCK)?);
    }
    Ok(fields)
}

fn level_of_block(resource: Resource, name: &str, block: &Value) -> Result<Level, String> {
    // This character stands for escapes that are not UTF-8, so the rule would miss what it names.
    if name.contains(char::REPLACEMENT_CHARACTER) {
        return Err("expected a name in UTF-8".to_owned());
    }
    let mut found = None;
    for (field, value) in fields(block)? {
        match (field.to_ascii_lowercase().as_str(), resource) {
            ("policy", _) => found = found.max(Some(level(Some(resource), value)?)),
            ("intentions", Resource::Service) if value == "" => {}
            ("intentions", Resource::Service) => level(None, value).map(drop)?,
            _ => return Err(format!("unknown field {}: expected policy", quoted(field))),
        }
    }
    found.ok_or_else(|| BLOCK.to_owned())
}

fn level(resource: Option<Resource>, value: &Value) -> Result<Level, String> {
    let expected = "expected \"read\", \"write\" or \"deny\"";
    match value.as_str().ok_or(expected)?.to_ascii_lowercase().as_str() {
        "read" => Ok(Level::Read),
        // Whoever may read keys may list them, as in Consul by default.
        "list" if resource == Some(Resource::Key) => Ok(Level::Read),
        "write" => Ok(Level::Write),
        "deny" => Ok(Level::Deny),
        other => Err(format!("policy {}: {expected}", quoted(other))),
    }
}

/// A user's text for an error message.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", &text[..text.floor_char_boundary(80)])
}

/// The text and its rules have to fit one value.
const TEXT_BYTES_MAX: usize = 128 * 1024;
const UNUSED: [&str; 3] = ["mesh", "peering", "intentions"];
const BLOCK: &str = "expected a block such as key \"NAME\" { policy = \"read\" }";
const KINDS: &str = "unknown kind of rule: expected key, service, node, session, agent, event, \
    query, keyspace or store, each also with _prefix, or acl, operator or keyring";
