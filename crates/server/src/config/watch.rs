//! The `watch` of a handler. It has the fields of a watch of Consul, and stands for one read of its API.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value};

use super::slips;
use crate::text;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Watch {
    pub(crate) kind: Kind,
    /// The path and the query of the read. Further parameters can follow after a `&`.
    pub(crate) target: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Key,
    Prefix,
    Services,
    Nodes,
    Service,
    Checks,
    Event,
}

impl Watch {
    /// An error names the field and what was expected.
    pub(super) fn parse(given: &Map<String, Value>) -> Result<Watch, String> {
        let fields = Fields(given.iter().map(|(name, value)| (text::word(name), value)).collect());
        if fields.0.len() < given.len() {
            return Err("a field occurs twice: expected it only once".to_owned());
        }
        let name = text::word(fields.text("type")?);
        let Some((_, kind, own)) = TYPES.iter().find(|it| it.0 == name) else {
            return Err(format!(
                "type {name:?}: expected one of {}",
                TYPES.map(|it| it.0).join(", ")
            ));
        };
        if let Some(field) = fields.0.keys().find(|it| *it != "type" && !own.contains(&it.as_str()))
        {
            let advice = slips::spelling(field, own);
            return Err(format!("unknown field {field:?} for the type {name}: {advice}"));
        }
        let (path, query) = (fields.path(*kind)?, fields.query(*kind)?);
        Ok(Watch { kind: *kind, target: format!("/v1/{}?{query}", encoded(&path)) })
    }

    pub(crate) fn shown(&self) -> &str {
        self.target.trim_end_matches('?')
    }
}

struct Fields<'a>(BTreeMap<String, &'a Value>);

impl Fields<'_> {
    fn path(&self, kind: Kind) -> Result<String, String> {
        let required = |field| match self.text(field)? {
            "" => Err(format!("no {field}: expected {field} = \"...\"")),
            text => Ok(text),
        };
        let key =
            |field| required(field).map(|it| format!("kv/{}", it.strip_prefix('/').unwrap_or(it)));
        Ok(match kind {
            Kind::Key => key("key")?,
            Kind::Prefix => key("prefix")?,
            Kind::Services => "catalog/services".to_owned(),
            Kind::Nodes => "catalog/nodes".to_owned(),
            Kind::Service => format!("health/service/{}", required("service")?),
            Kind::Checks => match (self.text("service")?, &*text::word(self.text("state")?)) {
                ("", "" | "any") => "health/state/any".to_owned(),
                ("", state @ ("passing" | "warning" | "critical")) => {
                    format!("health/state/{state}")
                }
                ("", state) => {
                    let states = "any, passing, warning or critical";
                    return Err(format!("state {state:?}: expected {states}"));
                }
                (service, "") => format!("health/checks/{service}"),
                _ => return Err("both service and state: expected only one".to_owned()),
            },
            Kind::Event => "event/list".to_owned(),
        })
    }

    fn query(&self, kind: Kind) -> Result<String, String> {
        let flags = [
            ("recurse", kind == Kind::Prefix),
            ("passing", self.is_on("passingonly")?),
            ("stale", self.is_on("stale")?),
        ];
        let mut pairs = vec![("name", self.text("name")?), ("filter", self.text("filter")?)];
        if let Some(&tags) = self.0.get("tag") {
            for tag in tags.as_array().map_or(std::slice::from_ref(tags), Vec::as_slice) {
                pairs
                    .push(("tag", tag.as_str().ok_or("tag: expected a string or a list of them")?));
            }
        }
        let flags = flags.iter().filter(|(_, is_on)| *is_on).map(|(name, _)| (*name).to_owned());
        let pairs = pairs.iter().filter(|(_, value)| !value.is_empty());
        let pairs = pairs.map(|(name, value)| format!("{name}={}", encoded(value)));
        Ok(Vec::from_iter(flags.chain(pairs)).join("&"))
    }

    /// Empty if the field is missing.
    fn text(&self, field: &str) -> Result<&str, String> {
        let text = self.0.get(field).map_or(Some(""), |value| value.as_str());
        text.ok_or_else(|| format!("{field}: expected a string in quotes"))
    }

    fn is_on(&self, field: &str) -> Result<bool, String> {
        let read =
            |value: &&Value| value.as_bool().or_else(|| text::word(value.as_str()?).parse().ok());
        self.0
            .get(field)
            .map_or(Some(false), read)
            .ok_or_else(|| format!("{field}: expected true or false"))
    }
}

fn encoded(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Each type with its fields.
const TYPES: [(&str, Kind, &[&str]); 7] = [
    ("key", Kind::Key, &["key", "stale"]),
    ("keyprefix", Kind::Prefix, &["prefix", "stale"]),
    ("services", Kind::Services, &["filter", "stale"]),
    ("nodes", Kind::Nodes, &["filter", "stale"]),
    ("service", Kind::Service, &["service", "tag", "passingonly", "filter", "stale"]),
    ("checks", Kind::Checks, &["service", "state", "filter", "stale"]),
    ("event", Kind::Event, &["name"]),
];

#[cfg(test)]
mod tests {
    use percent_encoding::percent_decode_str;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_random_name_stays_text_in_the_path_and_in_the_query() {
        let pieces = ["a", "?", "&", "=", "#", "%41", "+", " ", "ü", "\n", "\0", "/"];
        let mut random = blake3::Hasher::new().update(b"watches").finalize_xof();
        for _ in 0..2000 {
            let mut bytes = [0; 5];
            random.fill(&mut bytes);
            let name = bytes.map(|byte| pieces[usize::from(byte) % pieces.len()]).concat();
            let fields = json!({ "type": "service", "service": name, "tag": name });
            let target = Watch::parse(fields.as_object().unwrap()).unwrap().target;
            let uri: hyper::Uri = target.parse().unwrap();
            let path = percent_decode_str(uri.path()).decode_utf8().unwrap();
            assert_eq!(path, format!("/v1/health/service/{name}"));
            let query = url::form_urlencoded::parse(uri.query().unwrap().as_bytes());
            assert_eq!(Vec::from_iter(query.into_owned()), [("tag".to_owned(), name)]);
        }
    }
}
