//! The types that Go's client expects in the objects which clients register and answers repeat.
//!
//! One value of another type makes it discard a whole answer, and so freezes a proxy for all services.

use serde_json::{Map, Value};
use tidings_settings::duration;

use self::Type::{Any, Duration, Flag, Integer, List, Named, Object, Text, Unused};
use super::{Fields, Origin, duration_of, is_zero, joined, short, unexpected};

/// The type of a field in Consul's API.
#[derive(Clone, Copy)]
pub enum Type {
    Text,
    Flag,
    Integer,
    Duration,
    /// Any JSON.
    Any,
    /// It is accepted, and left out of answers.
    Unused,
    List(&'static Type),
    /// An object in which users choose the names.
    Named(&'static Type),
    /// The names of each row are separated by spaces.
    Object(&'static [(&'static str, Type)]),
}

/// How a check of an external node runs.
pub const DEFINITION: Type = Object(&[
    ("Interval Timeout TTL DeregisterCriticalServiceAfter", Duration),
    ("HTTP TCP GRPC Method Body TLSServerName UDP H2PING OSService", Text),
    ("TLSSkipVerify DisableRedirects TCPUseTLS GRPCUseTLS H2PingUseTLS", Flag),
    ("Header", Named(&List(&Text))),
    ("DockerContainerID Shell AliasNode AliasService SessionName", Text),
    ("ScriptArgs Args", List(&Text)),
    ("OutputMaxSize", Integer),
]);
pub const CONNECT: Type = Object(&[("Native", Flag), ("SidecarService", Unused)]);
pub const PROXY: Type = Object(&[
    ("DestinationServiceName DestinationServiceID LocalServiceAddress", Text),
    ("LocalServiceSocketPath Mode MutualTLSMode", Text),
    ("LocalServicePort", Integer),
    ("Config", Named(&Any)),
    ("Upstreams", List(&UPSTREAM)),
    ("MeshGateway", GATEWAY),
    ("Expose", Object(&[("Checks", Flag), ("Paths", List(&EXPOSED))])),
    ("TransparentProxy", Object(&[("OutboundListenerPort", Integer), ("DialedDirectly", Flag)])),
    ("AccessLogs", ACCESS_LOGS),
    ("EnvoyExtensions", List(&EXTENSION)),
]);

const UPSTREAM: Type = Object(&[
    ("DestinationType DestinationName DestinationNamespace DestinationPartition", Text),
    ("DestinationPeer DestinationPort Datacenter", Text),
    ("LocalBindAddress LocalBindSocketPath LocalBindSocketMode", Text),
    ("LocalBindPort", Integer),
    ("CentrallyConfigured", Flag),
    ("Config", Named(&Any)),
    ("MeshGateway", GATEWAY),
]);
const GATEWAY: Type = Object(&[("Mode", Text)]);
const EXPOSED: Type = Object(&[
    ("Path Protocol", Text),
    ("ListenerPort LocalPathPort", Integer),
    ("ParsedFromCheck", Flag),
]);
const ACCESS_LOGS: Type =
    Object(&[("Enabled DisableListenerLogs", Flag), ("Type Path JSONFormat TextFormat", Text)]);
const EXTENSION: Type = Object(&[
    ("Name ConsulVersion EnvoyVersion", Text),
    ("Required", Flag),
    ("Arguments", Named(&Any)),
]);

impl Fields {
    /// A field in the spelling of Consul's answers. Each part of another type is a flaw.
    pub fn typed_object(&self, name: &str, kind: Type) -> Map<String, Value> {
        let Some((path, value)) = self.find(name) else { return Map::new() };
        let mut reader = Reader { origin: self.origin, flaws: Vec::new() };
        let object = reader.object(kind, &path, value);
        reader.flaws.into_iter().for_each(|flaw| self.note_flaw(flaw));
        object
    }
}

impl Type {
    /// As much of stored JSON as has this type. Earlier releases and libraries store any text.
    pub fn shown(self, json: &str) -> Map<String, Value> {
        if json.is_empty() {
            return Map::new();
        }
        let value = serde_json::from_str(json).unwrap_or_default();
        Reader { origin: Origin::Typed, flaws: Vec::new() }.object(self, "", &value)
    }

    fn expected(self) -> &'static str {
        match self {
            Text => "a string",
            Flag => "true or false",
            Integer => "a whole number",
            Duration => "a duration such as \"10s\"",
            List(_) => "a list",
            Any | Unused | Named(_) | Object(_) => "an object",
        }
    }
}

struct Reader {
    origin: Origin,
    flaws: Vec<String>,
}

impl Reader {
    fn object(&mut self, kind: Type, path: &str, value: &Value) -> Map<String, Value> {
        match self.read(kind, path, value) {
            Some(Value::Object(object)) => object,
            _ => Map::new(),
        }
    }

    /// `None` if the value is left out.
    fn read(&mut self, kind: Type, path: &str, value: &Value) -> Option<Value> {
        let is_typed = self.origin == Origin::Typed;
        let read = match (kind, value) {
            (Text, Value::String(_)) | (Flag, Value::Bool(_)) | (Any, _) => Some(value.clone()),
            (Unused, _) | (_, Value::Null) => return None,
            (Integer, Value::Number(number)) => number.as_i64().map(Value::from),
            (Duration, _) => duration_of(value).map(|it| duration::show_as_go(it).into()),
            (List(item), Value::Array(items)) => {
                let read = |(i, value)| self.read(*item, &format!("{path}[{i}]"), value);
                Some(items.iter().enumerate().filter_map(read).collect())
            }
            (Named(_) | Object(_), Value::Object(object)) => {
                let read = |(name, value): (&String, _)| self.field(kind, path, name, value);
                Some(Value::Object(object.iter().filter_map(read).collect()))
            }

            // People write files loosely, and HCL cannot tell one block from a list of them.
            (Text, Value::Number(_)) if is_typed => Some(value.to_string().into()),
            (Flag | Integer, Value::String(text)) if is_typed => {
                let is_right = if matches!(kind, Flag) { Value::is_boolean } else { Value::is_i64 };
                text.trim().to_lowercase().parse().ok().filter(is_right)
            }
            (List(_), _) if is_typed => return self.read(kind, path, &[value.clone()].into()),
            (Named(_) | Object(_), _) if is_typed && joined(value).is_object() => {
                return self.read(kind, path, &joined(value));
            }
            _ => None,
        };

        if read.is_none() {
            self.note(|| unexpected(path, value, kind.expected()));
        }
        read
    }

    fn field(&mut self, of: Type, at: &str, name: &str, value: &Value) -> Option<(String, Value)> {
        let path = format!("{at}.{}", short(name));
        let known = match of {
            Named(kind) => Some((name, *kind)),
            Object(rows) => rows.iter().find_map(|(names, kind)| {
                Some((names.split(' ').find(|known| is_spelling_of(name, known))?, *kind))
            }),
            _ => unreachable!("only objects have fields"),
        };

        if known.is_none() && !is_zero(value) {
            self.note(|| format!("unknown field {path}"));
        }
        let (name, kind) = known?;
        Some((name.to_owned(), self.read(kind, &path, value)?))
    }

    fn note(&mut self, flaw: impl FnOnce() -> String) {
        if self.flaws.len() < super::WARNINGS_MAX {
            self.flaws.push(flaw());
        }
    }
}

fn is_spelling_of(name: &str, known: &str) -> bool {
    let letters = name.trim().bytes().filter(|byte| *byte != b'_');
    letters.map(|it| it.to_ascii_lowercase()).eq(known.bytes().map(|it| it.to_ascii_lowercase()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tidings_proto::base::rng::Rng;

    use super::*;

    fn requested(kind: Type, value: &Value) -> Result<Map<String, Value>, String> {
        let fields = Fields::of("", json!({ "X": value }))?;
        let object = fields.typed_object("X", kind);
        fields.refuse_flaws().map(|()| object)
    }

    #[test]
    fn a_request_is_refused_for_what_an_answer_mends_or_leaves_out() {
        for (kind, given, refusal, shown) in [
            (DEFINITION, json!({ "Interval": "10" }), "X.Interval = \"10\"", json!({})),
            (DEFINITION, json!({ "Intervall": "1s" }), "unknown field X.Intervall", json!({})),
            (CONNECT, json!({ "Native": "true" }), "true or false", json!({ "Native": true })),
            (CONNECT, json!({ "Native": "maybe" }), "true or false", json!({})),
            (PROXY, json!({ "LocalServicePort": 1.5 }), "a whole number", json!({})),
            (PROXY, json!({ "Config": "c" }), "an object", json!({})),
            (
                DEFINITION,
                json!({ "Header": { "A": "b" } }),
                "X.Header.A = \"b\": expected a list",
                json!({ "Header": { "A": ["b"] } }),
            ),
        ] {
            let error = requested(kind, &given).unwrap_err();
            assert!(error.contains(refusal), "{error}");
            assert_eq!(Value::from(kind.shown(&given.to_string())), shown);
        }
    }

    #[test]
    fn names_and_durations_get_the_spelling_of_consul_and_nulls_go() {
        let given = json!({ "tcp_use_tls": true, "interval": 6e10, "Timeout": null, "Later": "" });
        let expected = json!({ "TCPUseTLS": true, "Interval": "1m0s" });
        assert_eq!(requested(DEFINITION, &given).map(Value::from), Ok(expected));
    }

    #[test]
    fn whatever_was_stored_is_shown_as_a_valid_request() {
        fn any(rng: &mut Rng, depth: usize) -> Value {
            let names = "Header Interval native Upstreams LocalBindPort mesh_gateway Mode Config x";
            let names = Vec::from_iter(names.split(' '));
            let scalars = json!([null, true, -1, 7, 0.5, 1e30, "", "7", "true", "1d", "[1]", "x"]);
            let count = rng.index(4);
            match rng.index(depth.min(2) * 2 + 1) {
                0 | 1 => scalars[rng.index(12)].clone(),
                2 => (0..count).map(|_| any(rng, depth - 1)).collect(),
                _ => (0..count).map(|_| (names[rng.index(9)], any(rng, depth - 1))).collect(),
            }
        }

        let (mut rng, mut kept) = (Rng::from_u64(1), 0);
        for kind in [DEFINITION, PROXY, CONNECT].repeat(2000) {
            let shown = kind.shown(&any(&mut rng, 5).to_string());
            kept += shown.len();
            assert_eq!(requested(kind, &shown.clone().into()), Ok(shown));
        }
        assert!(kept > 100, "{kept}");
    }
}
