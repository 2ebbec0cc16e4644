//! User events that are meant for some nodes only, as in Consul. All nodes receive such an event,
//! and each agent decides whether it lists it.
//!
//! The event travels under the name `.filtered/NAME`, so a node that knows no filters never takes
//! it for `NAME`. Its payload begins with a line of JSON: `["NODE","SERVICE","TAG"]`.

use regex_lite::{Regex, RegexBuilder};
use tidings::Service;
use tidings::watch::UserEvent;

const NAME_PREFIX: &str = ".filtered/";
/// The size of a compiled expression. Every agent compiles those of every event.
const EXPRESSION_BYTES_MAX: usize = 64 * 1024;

/// Regular expressions. An empty one admits everything.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EventFilter {
    pub node: String,
    pub service: String,
    pub tag: String,
}

impl EventFilter {
    /// The name under which an event was fired.
    pub fn fired_name(sent: &str) -> &str {
        sent.strip_prefix(NAME_PREFIX).unwrap_or(sent)
    }

    pub fn is_empty(&self) -> bool {
        *self == EventFilter::default()
    }

    /// The expressions for the node, the service and the tag.
    pub fn compile(&self) -> Result<[Regex; 3], String> {
        if self.service.is_empty() && !self.tag.is_empty() {
            return Err("Cannot provide tag filter without service filter".to_owned());
        }
        let compile = |what: &str, text: &str| {
            let built = RegexBuilder::new(text).size_limit(EXPRESSION_BYTES_MAX).build();
            built.map_err(|error| format!("Invalid {what} filter {text:?}: {error}"))
        };
        Ok([
            compile("node", &self.node)?,
            compile("service", &self.service)?,
            compile("tag", &self.tag)?,
        ])
    }

    /// Whether the event is meant for a node with this name and these services.
    pub fn admits<'a>(&self, name: &str, services: impl IntoIterator<Item = &'a Service>) -> bool {
        let Ok([node, service, tag]) = self.compile() else { return false };
        let fits = |it: &Service| {
            (service.is_match(&it.name) || service.is_match(&it.id))
                && (self.tag.is_empty() || it.tags.iter().any(|own| tag.is_match(own)))
        };
        node.is_match(name) && (self.service.is_empty() || services.into_iter().any(fits))
    }

    /// The name and the payload with which an event travels.
    pub fn wrap(&self, name: &str, payload: &[u8]) -> (String, Vec<u8>) {
        if self.is_empty() {
            return (name.to_owned(), payload.to_vec());
        }
        let line = serde_json::Value::from([&*self.node, &self.service, &self.tag]).to_string();
        (format!("{NAME_PREFIX}{name}"), [line.as_bytes(), b"\n", payload].concat())
    }

    /// The filter of an event, and the event as it was fired. `None` if it has no filter.
    pub(crate) fn unwrap(event: &UserEvent) -> Option<(EventFilter, UserEvent)> {
        let name = event.name.strip_prefix(NAME_PREFIX)?.to_owned();
        let end = event.payload.iter().position(|&byte| byte == b'\n')?;
        let [node, service, tag] = serde_json::from_slice(&event.payload[..end]).ok()?;
        let payload = event.payload[end + 1..].to_vec();
        Some((EventFilter { node, service, tag }, UserEvent { name, payload, ..event.clone() }))
    }
}

#[cfg(test)]
mod tests {
    use tidings::NodeId;
    use tidings::kv::Hlc;

    use super::*;

    fn event((name, payload): (String, Vec<u8>)) -> UserEvent {
        let (origin, from) = (NodeId::from_u128(1), "a".to_owned());
        let born = tidings_proto::Time::ZERO;
        UserEvent { origin, from, seq: 1, name, payload, timestamp: Hlc(0), born }
    }

    #[test]
    fn any_text_survives_the_journey_and_no_damage_panics() {
        let texts = ["", "a", "\n", "\"]\n", "\\d+", "(", "ü\0", "(a{999}){999}"];
        for seed in 1..texts.len().pow(3) {
            let text = |place: u32| texts[seed / texts.len().pow(place) % texts.len()].to_owned();
            let filter = EventFilter { node: text(0), service: text(1), tag: text(2) };
            let fired = event((text(1), text(0).into_bytes()));
            let mut sent = event(filter.wrap(&fired.name, &fired.payload));
            assert_ne!(sent.name, fired.name, "programs must not take it for that event");
            assert_eq!(EventFilter::unwrap(&sent), Some((filter, fired)));
            let at = seed % sent.payload.len();
            sent.payload[at] ^= seed as u8;
            if let Some((damaged, _)) = EventFilter::unwrap(&sent) {
                assert!(damaged.compile().is_ok() || !damaged.admits("a", []));
            }
        }
    }

    #[test]
    fn an_event_that_only_has_such_a_name_is_an_ordinary_one() {
        assert_eq!(EventFilter::unwrap(&event((".filtered/x".into(), b"a\nb".into()))), None);
    }
}
