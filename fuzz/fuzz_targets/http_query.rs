//! Fuzzes the readers of a URL: its parameters, its path, and the filters of Consul.
#![no_main]

use std::sync::LazyLock;

use serde_json::{Value, json};
use tidings_http::filter::{Element, Filter};
use tidings_http::{Query, cleaned};

libfuzzer_sys::fuzz_target!(|text: &str| {
    parameters(text);
    path(text);
    ELEMENTS.into_iter().for_each(|element| filter(text, element));
});

/// An encoded parameter comes back as it was, whatever follows it.
fn parameters(text: &str) {
    let encoded: String = text.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let query = Query::parse(&format!("{encoded}={encoded}&{text}"));
    assert_eq!(query.bytes(text), Some(text.as_bytes()));
}

/// One redirect is enough, and it cannot lead upwards.
fn path(text: &str) {
    let path = cleaned(text).unwrap_or_else(|| text.to_owned());
    assert_eq!(cleaned(&path), None);
    assert!(!path.starts_with('/') && path.split('/').all(|part| part != ".."));
}

/// A filter is within its limit, and its negation admits exactly the other elements.
fn filter(text: &str, element: Element) {
    let Ok(filter) = Filter::read(text, element) else { return };
    assert!(text.len() <= 4096);
    match Filter::read(&format!("not ({text})"), element) {
        Ok(negated) => {
            SAMPLES.iter().for_each(|it| assert_ne!(filter.admits(it), negated.admits(it)))
        }
        Err(expected) => assert!(expected.starts_with("at most"), "{expected}"),
    }
}

/// The other elements have the same types of fields, and each refusal costs a search for names.
const ELEMENTS: [Element; 2] = [Element::HealthEntry, Element::Service];

static SAMPLES: LazyLock<[Value; 3]> = LazyLock::new(|| {
    let service = json!({
        "ID": "web-1", "Tags": ["v1", "é"], "Port": 80, "Meta": { "version": "2" },
        "Connect": { "Native": true }, "Proxy": { "Upstreams": [{ "LocalBindPort": 9 }] },
    });
    let checks = json!([{ "Status": "passing" }, { "Status": "critical" }]);
    let entry = json!({ "Node": { "Node": "n1" }, "Service": service, "Checks": checks });
    [entry, service, json!({})]
});
