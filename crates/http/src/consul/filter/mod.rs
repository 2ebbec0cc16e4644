//! The query parameter `filter`: an expression over the fields of an answer, as in Consul.
//!
//! `Service.Meta.version == "2" and ("v1" in Service.Tags or Node.Node != n1)`

mod fields;
mod named;
mod syntax;

use regex_lite::Regex;
use serde::Serialize;
use serde_json::Value;

pub use self::fields::Element;
use self::named::Named;
use crate::server::ApiError;
use crate::server::message::query::Query;
use crate::server::work::{self, Meter};

const BYTES_MAX: usize = 4096;
/// The steps to compile a pattern, to turn an element into JSON, and to find one of its fields.
const COMPILING_STEPS: usize = 20_000;
const ELEMENT_STEPS: usize = 1500;
const FIELD_STEPS: usize = 5;

/// Which elements of an answer a client wants.
#[derive(Debug)]
pub struct Filter(Option<(Expression, Named)>);

#[derive(Debug)]
enum Expression {
    Or(Vec<Expression>),
    And(Vec<Expression>),
    Not(Box<Expression>),
    Field(Field),
}

/// The test of the field at `path` has this result. If the path leads through a list, such as
/// `Checks.Status`, one element with this result is enough.
#[derive(Debug)]
struct Field {
    path: Vec<String>,
    test: Test,
    result: bool,
    /// What is tested if the field is missing.
    zero: Value,
    is_in_list: bool,
}

#[derive(Debug)]
enum Test {
    /// The field has this value.
    Equal(String),
    /// The list, text or object contains this element, part or name.
    Contains(String),
    Empty,
    /// The text contains a match. Each of its bytes may visit each state.
    Matches {
        pattern: Regex,
        states: usize,
    },
}

/// The items that the filter of a request admits. It applies to what `shown` returns.
pub(super) async fn apply<T: Clone + Send + Sync + 'static, S: Serialize + 'static>(
    query: &Query,
    element: Element,
    items: Vec<T>,
    shown: fn(&T) -> S,
) -> Result<Vec<T>, ApiError> {
    let Some(text) = query.text("filter") else { return Ok(items) };
    let job = move |meter: &Meter| {
        let filter = Filter::parse(Some(&text), element, meter)?;
        let reached = items.iter().take_while(|_| meter.allows(ELEMENT_STEPS));
        Ok(reached.filter(|item| filter.holds(&shown(item), meter)).cloned().collect())
    };
    work::compute(job).await
}

pub(super) fn as_json(element: &impl Serialize) -> Value {
    serde_json::to_value(element).expect("the keys of all maps are text")
}

impl Filter {
    pub(super) fn parse(
        text: Option<&str>,
        element: Element,
        meter: &Meter,
    ) -> Result<Filter, ApiError> {
        let is_affordable =
            |text: &&str| meter.allows(text.matches("matches").count() * COMPILING_STEPS);
        let Some(text) = text.filter(|text| !text.trim().is_empty()).filter(is_affordable) else {
            return Ok(Filter(None));
        };
        let refused = |expected| ApiError::bad(format!("filter {text:?}: expected {expected}"));
        Filter::read(text, element).map_err(refused)
    }

    /// The error says what was expected.
    pub fn read(text: &str, element: Element) -> Result<Filter, String> {
        if text.len() > BYTES_MAX {
            return Err("at most 4096 bytes".to_owned());
        }
        let (expression, mut named) = (syntax::parse(text, element)?, Named::default());
        expression.name_fields(&mut named);
        Ok(Filter(Some((expression, named))))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether there is a filter, and it needs no other fields than these, which spaces separate.
    pub(super) fn needs_only(&self, fields: &str) -> bool {
        let paths = || Vec::from_iter(fields.split_whitespace());
        self.0.as_ref().is_some_and(|(_, named)| named.is_within(&paths()))
    }

    pub fn admits(&self, element: &impl Serialize) -> bool {
        self.admits_within(element, &Meter::generous())
    }

    pub(super) fn admits_within(&self, element: &impl Serialize, meter: &Meter) -> bool {
        meter.allows(ELEMENT_STEPS) && self.holds(element, meter)
    }

    fn holds(&self, element: &impl Serialize, meter: &Meter) -> bool {
        self.0.as_ref().is_none_or(|(expression, named)| {
            expression.holds(&named.of(element).expect("the keys of all maps are text"), meter)
        })
    }
}

impl Expression {
    fn name_fields(&self, named: &mut Named) {
        match self {
            Expression::Or(parts) | Expression::And(parts) => {
                parts.iter().for_each(|part| part.name_fields(named));
            }
            Expression::Not(part) => part.name_fields(named),
            Expression::Field(field) => named.add(&field.path),
        }
    }

    fn holds(&self, element: &Value, meter: &Meter) -> bool {
        match self {
            Expression::Or(parts) => parts.iter().any(|part| part.holds(element, meter)),
            Expression::And(parts) => parts.iter().all(|part| part.holds(element, meter)),
            Expression::Not(part) => !part.holds(element, meter),
            Expression::Field(field) => {
                field.holds(Some(element), &field.path, field.is_in_list, meter)
            }
        }
    }
}

impl Field {
    /// `path` is what is left of the way, and `before_list` says whether a list is still on it.
    fn holds(
        &self,
        value: Option<&Value>,
        path: &[String],
        before_list: bool,
        meter: &Meter,
    ) -> bool {
        match (path, value) {
            _ if !meter.allows_test(FIELD_STEPS) => false,
            (_, None | Some(Value::Null)) => {
                !before_list && self.test.holds(&self.zero, meter) == self.result
            }
            ([], Some(value)) => self.test.holds(value, meter) == self.result,
            (_, Some(Value::Array(items))) => {
                items.iter().any(|item| self.holds(Some(item), path, false, meter))
            }
            ([name, rest @ ..], Some(value)) => {
                self.holds(value.get(name), rest, before_list, meter)
            }
        }
    }
}

impl Test {
    fn steps_for(&self, value: &Value) -> usize {
        match (self, value) {
            (Test::Matches { states, .. }, Value::String(text)) => states * (text.len() + 1),
            (Test::Contains(_), Value::String(text)) => text.len() / 8,
            (Test::Contains(_), Value::Array(items)) => items.len(),
            _ => 0,
        }
    }

    fn holds(&self, value: &Value, meter: &Meter) -> bool {
        match (self, value) {
            _ if !meter.allows_test(self.steps_for(value)) => false,
            (Test::Equal(wanted), value) => is(value, wanted),
            (Test::Contains(wanted), Value::Array(items)) => items.iter().any(|it| is(it, wanted)),
            (Test::Contains(wanted), Value::Object(fields)) => fields.contains_key(wanted),
            (Test::Contains(wanted), Value::String(text)) => text.contains(wanted.as_str()),
            (Test::Empty, Value::Null) => true,
            (Test::Empty, Value::Array(items)) => items.is_empty(),
            (Test::Empty, Value::Object(fields)) => fields.is_empty(),
            (Test::Empty, Value::String(text)) => text.is_empty(),
            (Test::Matches { pattern, .. }, Value::String(text)) => pattern.is_match(text),
            _ => false,
        }
    }
}

fn is(value: &Value, wanted: &str) -> bool {
    match value {
        Value::String(text) => text == wanted,
        Value::Number(_) | Value::Bool(_) => format!("{value}") == wanted,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> Result<Filter, String> {
        Filter::read(text, Element::HealthEntry)
    }

    #[test]
    fn expressions_select_by_fields() {
        let element = json!({
            "Node": { "Node": "n1" },
            "Service": { "Tags": ["v1", "x y"], "Port": 80, "Meta": { "a b": "1" }, "Address": "" },
        });
        for (text, expected) in [
            ("Node.Node == n1", true),
            ("Node.Node != \"n1\"", false),
            ("v1 in Service.Tags and Service.Port == 80", true),
            ("\"x y\" not in Service.Tags", false),
            ("Service.Tags contains v2 or (not Service.Address is empty)", false),
            ("Service.Meta[\"a b\"]==1", true),
            ("`a b` in Service.Meta", true),
            ("Service.Meta.none == 1 or Service.Meta is not empty", true),
            ("Node.Node matches \"^n[0-9]$\" and Service.ID not matches 80", true),
            ("Node.Node matches `^[a-m]`", false),
            ("not Node.Node == n2 and Service.Tags not contains v2", true),
        ] {
            assert_eq!(parse(text).unwrap().admits(&element), expected, "{text}");
        }
    }

    #[test]
    fn omitted_fields_have_zero_values_but_missing_names_of_a_map_have_none() {
        let plain = json!({ "Service": { "Meta": {}, "Proxy": {} } });
        let proxy = json!({ "Service": { "Proxy": { "Upstreams": [{ "LocalBindPort": 9 }] } } });
        for (text, expected) in [
            ("Service.Kind == \"\"", [true, true]),
            ("Service.Connect.Native == F and Service.Proxy.LocalServicePort == 0", [true, true]),
            ("Service.Proxy.MeshGateway.Mode != \"\"", [false, false]),
            ("Service.Meta.a == \"\"", [false, false]),
            ("Service.Meta.a != x and Service.TaggedAddresses.wan.Port != 0", [true, true]),
            ("Service.Proxy.Upstreams is empty", [true, false]),
            ("Service.Proxy.Upstreams.DestinationName != a", [false, true]),
            ("Service.Proxy.Upstreams.Datacenter == \"\"", [false, true]),
        ] {
            let filter = parse(text).unwrap();
            assert_eq!([filter.admits(&plain), filter.admits(&proxy)], expected, "{text}");
        }
    }

    #[test]
    fn double_quotes_have_the_escapes_of_go() {
        let element = json!({ "Service": { "ID": "é-1\t\\" } });
        for text in [
            r#"Service.ID matches "\\d""#,
            r#"Service.ID matches "\b\d""#,
            r"Service.ID matches `\d\t\\`",
            r#"Service.ID == "\u00e9\x2d\061\t\\""#,
            r#"Service.ID == "\xc3\xa9-\U00000031\t\\""#,
        ] {
            assert!(parse(text).unwrap().admits(&element), "{text}");
        }
    }

    #[test]
    fn random_expressions_cause_no_panic() {
        let words: Vec<&str> = "Service.ID Service.Port Checks.Status Node.Meta . [ ] ( ) == != \
            not in is empty matches and or \" \" ` \\ \\x \\u00 \\7 é 1"
            .split(' ')
            .collect();
        let element = json!({ "Service": { "ID": "1", "Port": 1 }, "Checks": [{}] });
        let mut accepted = 0;
        for seed in 0..4000_u32 {
            let dice = *blake3::hash(&seed.to_be_bytes()).as_bytes();
            let word = |roll: &u8| words[usize::from(*roll) % words.len()];
            let parts: Vec<&str> = dice[1..][..usize::from(dice[0] % 8)].iter().map(word).collect();
            for text in [parts.join(" "), format!("Service.ID == \"{}\"", parts.concat())] {
                accepted += parse(&text).map(|filter| filter.admits(&element)).iter().count();
            }
        }
        assert!(accepted > 1000, "{accepted}");
    }

    #[test]
    fn one_element_of_a_list_is_enough() {
        let element = json!({ "Checks": [{ "Status": "passing" }, { "Status": "critical" }] });
        for (text, expected) in [
            ("Checks.Status == passing", true),
            ("Checks.Status != passing", true),
            ("Checks.Status == warning", false),
            ("not Checks.Status == critical", false),
            ("Checks is not empty", true),
        ] {
            assert_eq!(parse(text).unwrap().admits(&element), expected, "{text}");
        }
    }

    #[test]
    fn unknown_fields_are_refused_with_the_closest_known_one() {
        let check = |text: &str, element| syntax::parse(text, element).map(drop);
        for (text, element) in [
            ("Checks.Status == passing and Service.Meta[\"a b\"] == 1", Element::HealthEntry),
            ("Service.Kind != x or a in Node.Meta", Element::HealthEntry),
            ("ServiceTaggedAddresses.lan.Port == 1", Element::CatalogEntry),
        ] {
            assert_eq!(check(text, element), Ok(()), "{text}");
        }
        for (text, element, expected) in [
            ("Service.Tagz is empty", Element::HealthEntry, "\"Service.Tagz\": Service.Tags, "),
            ("not Service.Name == a", Element::HealthEntry, " Service.Service"),
            ("ID == a and ServiceNam == a", Element::CatalogEntry, ": ServiceName, "),
            ("Tags.x == a", Element::Service, ": Tags, "),
            ("Checks.Status == a", Element::Check, "Status"),
        ] {
            let error = check(text, element).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn errors_say_what_was_expected() {
        for (text, expected) in [
            ("Node", "=="),
            ("Node == ", "a value at the end"),
            ("(Node.Node == a", "a closing )"),
            ("Node.Node == a b", "`and`, `or` or the end"),
            ("Node == \"a", "a closing \""),
            ("Node is a", "is empty"),
            ("Node.Node matches `(`", "a regular expression instead of"),
            ("Node.Node matches `(a{999}){999}`", "a regular expression instead of"),
            ("Node = a", "an operator such as =="),
            ("Service.Port == many", "a whole number for \"Service.Port\""),
            ("Service.Port is empty", "== or !="),
            ("Service.Tags == blue", "in, contains or is empty"),
            ("Service.Connect.Native == yes", "true or false"),
            (&"(".repeat(100), "nested"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
