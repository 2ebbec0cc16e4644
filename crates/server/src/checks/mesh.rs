//! Reads the fields of Consul's service mesh. They are kept for clients, and have no effect.

use serde_json::{Map, Value};
use tidings::Service;

use super::definition::Source;
use crate::document::Fields;
use crate::document::go_types::{CONNECT, PROXY, Type};

/// The reader of JSON takes 127 levels, and the file of saved services adds three to a field. A
/// lower limit would drop what earlier releases have saved.
const DEPTH_MAX: usize = 124;

/// Sets the fields, unless the service and its checks would then be too large. A wrong value is a
/// flaw and no error, because lookups work without it.
pub(super) fn read(
    fields: &Fields,
    source: Source,
    service: &mut Service,
    fits: impl Fn(&Service) -> bool,
) {
    let flaw = |error: String| fields.note_flaw(error);
    let mut with_mesh = service.clone();
    with_mesh.enable_tag_override = fields.flag("EnableTagOverride").map_err(flaw) == Ok(true);
    with_mesh.kind = fields.word("Kind").map_err(flaw).ok().flatten().unwrap_or_default();
    with_mesh.proxy = text(fields, source, "Proxy", PROXY);
    with_mesh.connect = text(fields, source, "Connect", CONNECT);
    if fields.object("Connect").ok().flatten().is_some_and(|it| it.has("SidecarService")) {
        fields.note("Connect.SidecarService is ignored: this agent registers no proxy".to_owned());
    }

    if with_mesh == *service || fits(&with_mesh) {
        *service = with_mesh;
    } else {
        fields.note("Kind, Proxy, Connect and EnableTagOverride are ignored: the service is too large with them".to_owned());
    }
}

fn text(fields: &Fields, source: Source, name: &str, kind: Type) -> String {
    let object = match source {
        // What an earlier release has saved stays whole. Answers leave out its wrong parts.
        Source::Saved => fields.value(name).unwrap_or_default().into_owned(),
        Source::Http | Source::File { .. } => fields.typed_object(name, kind).into(),
    };

    if depth(&object) > DEPTH_MAX {
        fields.note(format!("{name} is ignored: it has more than {DEPTH_MAX} levels"));
        return String::new();
    }
    if object.as_object().is_none_or(Map::is_empty) { String::new() } else { object.to_string() }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Object(object) => 1 + object.values().map(depth).max().unwrap_or(0),
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
