//! The query parameter `filter`: an expression over the fields of an answer, as in Consul.
//!
//! `Service.Meta.version == "2" and ("v1" in Service.Tags or Node.Node != n1)`

use regex_lite::{Regex, RegexBuilder};
use serde_json::Value;

use crate::http::server::ApiError;
use crate::http::server::query::Query;

/// Nested parentheses and negations that are accepted.
const DEPTH_MAX: usize = 32;
const BYTES_MAX: usize = 4096;
/// Memory of one compiled pattern.
const PATTERN_BYTES_MAX: usize = 64 * 1024;

/// Which elements of an answer a client wants.
#[derive(Debug)]
pub(super) struct Filter(Option<Expression>);

#[derive(Debug)]
enum Expression {
    Or(Vec<Expression>),
    And(Vec<Expression>),
    Not(Box<Expression>),
    /// The test of the field at `path` has this result. If the path leads through a list, such as
    /// `Checks.Status`, one element with this result is enough.
    Field {
        path: Vec<String>,
        test: Test,
        result: bool,
    },
}

#[derive(Debug)]
enum Test {
    /// The field has this value.
    Equal(String),
    /// The list, text or object contains this element, part or name.
    Contains(String),
    Empty,
    /// The text contains a match.
    Matches(Regex),
}

/// The type of the elements that an endpoint lists.
#[derive(Clone, Copy, Debug)]
pub(super) enum Element {
    Node,
    Service,
    Check,
    /// A service with its node, in one flat object.
    CatalogEntry,
    /// A service with its node and checks.
    HealthEntry,
}

/// The fields of each element. Those of Consul that a service never has here are included, because
/// clients exclude proxies with `Service.Kind != "connect-proxy"`.
const NODE_FIELDS: &str = "ID Node Address Datacenter TaggedAddresses.* Meta.* CreateIndex \
    ModifyIndex";
const SERVICE_FIELDS: &str = "ID Service Tags Address TaggedAddresses.* Meta.* Port \
    Weights.Passing Weights.Warning Kind EnableTagOverride Proxy.* Connect.* ServiceConnect.* \
    PeerName SocketPath CreateIndex ModifyIndex";
const CHECK_FIELDS: &str = "Node CheckID Name Status Notes Output ServiceID ServiceName \
    ServiceTags Type Interval Timeout ExposedPort Definition.* PeerName CreateIndex ModifyIndex";
const CATALOG_FIELDS: &str = "ID Node Address Datacenter TaggedAddresses.* NodeMeta.* ServiceKind \
    ServiceID ServiceName ServiceTags ServiceAddress ServiceTaggedAddresses.* \
    ServiceWeights.Passing ServiceWeights.Warning ServiceMeta.* ServicePort ServiceSocketPath \
    ServiceEnableTagOverride ServiceProxy.* ServiceConnect.* ServiceLocality.* PeerName \
    CreateIndex ModifyIndex";

impl Element {
    /// The fields that a filter can use. `Meta.*` stands for `Meta` and all names in it.
    fn fields(self) -> Vec<String> {
        let below = |parent: &'static str, fields: &'static str| {
            fields.split_whitespace().map(move |field| format!("{parent}{field}"))
        };
        match self {
            Element::Node => below("", NODE_FIELDS).collect(),
            Element::Service => below("", SERVICE_FIELDS).collect(),
            Element::Check => below("", CHECK_FIELDS).collect(),
            Element::CatalogEntry => below("", CATALOG_FIELDS).collect(),
            Element::HealthEntry => below("Node.", NODE_FIELDS)
                .chain(below("Service.", SERVICE_FIELDS))
                .chain(below("Checks.", CHECK_FIELDS))
                .chain(["Checks".to_owned()])
                .collect(),
        }
    }

    /// Refuses a field that no element has. The error lists the known ones, the closest first.
    fn check(self, path: &[String]) -> Result<(), String> {
        let mut known = self.fields();
        let is_known = |field: &String| match field.strip_suffix(".*") {
            Some(parent) => {
                path.len() >= parent.split('.').count()
                    && parent.split('.').zip(path).all(|(name, own)| name == own)
            }
            None => field.split('.').eq(path),
        };
        if known.iter().any(is_known) {
            return Ok(());
        }
        let wrong = path.join(".");
        let parent = format!("{}.", path[0]);
        if known.iter().any(|field| field.starts_with(&parent)) {
            known.retain(|field| field.starts_with(&parent));
        }
        known.sort_by_cached_key(|field| strsim::damerau_levenshtein(field, &wrong));
        Err(format!("a known field instead of {wrong:?}: {}", known.join(", ")))
    }
}

impl Filter {
    pub(super) fn parse(query: &Query, element: Element) -> Result<Filter, ApiError> {
        let Some(text) = query.text("filter").filter(|text| !text.trim().is_empty()) else {
            return Ok(Filter(None));
        };
        let parsed = match text.len() <= BYTES_MAX {
            true => parse(&text).and_then(|expression| {
                expression.check(element)?;
                Ok(expression)
            }),
            false => Err("at most 4096 bytes".to_owned()),
        };
        let refused = |expected| ApiError::bad(format!("filter {text:?}: expected {expected}"));
        parsed.map(|expression| Filter(Some(expression))).map_err(refused)
    }

    pub(super) fn admits(&self, element: &Value) -> bool {
        self.0.as_ref().is_none_or(|expression| expression.holds(element))
    }
}

impl Expression {
    fn holds(&self, element: &Value) -> bool {
        match self {
            Expression::Or(parts) => parts.iter().any(|part| part.holds(element)),
            Expression::And(parts) => parts.iter().all(|part| part.holds(element)),
            Expression::Not(part) => !part.holds(element),
            Expression::Field { path, test, result } => {
                any_at(Some(element), path, &|value| test.holds(value) == *result)
            }
        }
    }

    /// Refuses fields that the elements do not have.
    fn check(&self, element: Element) -> Result<(), String> {
        match self {
            Expression::Or(parts) | Expression::And(parts) => {
                parts.iter().try_for_each(|part| part.check(element))
            }
            Expression::Not(part) => part.check(element),
            Expression::Field { path, .. } => element.check(path),
        }
    }
}

impl Test {
    fn holds(&self, value: Option<&Value>) -> bool {
        match (self, value) {
            (Test::Equal(wanted), Some(value)) => is(value, wanted),
            (Test::Contains(wanted), Some(Value::Array(items))) => {
                items.iter().any(|item| is(item, wanted))
            }
            (Test::Contains(wanted), Some(Value::Object(fields))) => fields.contains_key(wanted),
            (Test::Contains(wanted), Some(Value::String(text))) => text.contains(wanted.as_str()),
            (Test::Empty, None | Some(Value::Null)) => true,
            (Test::Empty, Some(Value::Array(items))) => items.is_empty(),
            (Test::Empty, Some(Value::Object(fields))) => fields.is_empty(),
            (Test::Empty, Some(Value::String(text))) => text.is_empty(),
            (Test::Matches(pattern), Some(Value::String(text))) => pattern.is_match(text),
            _ => false,
        }
    }
}

/// Whether the value at `path` fits, or one of them if the path leads through a list.
fn any_at(value: Option<&Value>, path: &[String], fits: &dyn Fn(Option<&Value>) -> bool) -> bool {
    match (path, value) {
        ([], _) | (_, None) => fits(value),
        (_, Some(Value::Array(items))) => items.iter().any(|item| any_at(Some(item), path, fits)),
        ([name, rest @ ..], Some(value)) => any_at(value.get(name), rest, fits),
    }
}

fn is(value: &Value, wanted: &str) -> bool {
    match value {
        Value::String(text) => text == wanted,
        Value::Number(_) | Value::Bool(_) => format!("{value}") == wanted,
        _ => false,
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Word {
    /// A name, number or operator.
    Bare(String),
    Quoted(String),
}

fn parse(text: &str) -> Result<Expression, String> {
    let words = split(text)?;
    let mut parser = Parser { words: &words, depth: 0 };
    let expression = parser.any()?;
    match parser.words {
        [] => Ok(expression),
        [rest, ..] => Err(format!("`and`, `or` or the end instead of {}", shown(rest))),
    }
}

fn split(text: &str) -> Result<Vec<Word>, String> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let len = match first {
            '"' | '`' => {
                let end = rest[1..].find(first).ok_or(format!("a closing {first}"))?;
                words.push(Word::Quoted(rest[1..=end].to_owned()));
                end + 2
            }
            _ => {
                let operator =
                    ["==", "!=", "(", ")", "[", "]"].into_iter().find(|o| rest.starts_with(o));
                let stop = |c: char| c.is_whitespace() || "()[]\"`=!".contains(c);
                let len = operator.map_or_else(|| rest.find(stop).unwrap_or(rest.len()), str::len);
                if len == 0 {
                    return Err(format!("an operator such as == instead of {first}"));
                }
                words.push(Word::Bare(rest[..len].to_owned()));
                len
            }
        };
        rest = rest[len..].trim_start();
    }
    Ok(words)
}

fn shown(word: &Word) -> String {
    match word {
        Word::Bare(text) | Word::Quoted(text) => format!("{text:?}"),
    }
}

struct Parser<'a> {
    words: &'a [Word],
    depth: usize,
}

impl Parser<'_> {
    fn take(&mut self, expected: &[&str]) -> bool {
        let found = expected.len() <= self.words.len()
            && self.words.iter().zip(expected).all(
                |(word, text)| matches!(word, Word::Bare(own) if own.eq_ignore_ascii_case(text)),
            );
        if found {
            self.words = &self.words[expected.len()..];
        }
        found
    }

    fn next(&mut self, expected: &str) -> Result<Word, String> {
        let (first, rest) = self.words.split_first().ok_or(format!("{expected} at the end"))?;
        self.words = rest;
        Ok(first.clone())
    }

    fn any(&mut self) -> Result<Expression, String> {
        let mut parts = vec![self.all()?];
        while self.take(&["or"]) {
            parts.push(self.all()?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expression::Or(parts) })
    }

    fn all(&mut self) -> Result<Expression, String> {
        let mut parts = vec![self.one()?];
        while self.take(&["and"]) {
            parts.push(self.one()?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expression::And(parts) })
    }

    fn one(&mut self) -> Result<Expression, String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err("at most 32 nested expressions".to_owned());
        }
        let expression = if self.take(&["not"]) {
            Expression::Not(Box::new(self.one()?))
        } else if self.take(&["("]) {
            let inner = self.any()?;
            if !self.take(&[")"]) {
                return Err("a closing )".to_owned());
            }
            inner
        } else {
            self.comparison()?
        };
        self.depth -= 1;
        Ok(expression)
    }

    fn comparison(&mut self) -> Result<Expression, String> {
        let first = self.next("a field or a value")?;
        for (operator, result) in [(&["in"][..], true), (&["not", "in"], false)] {
            if self.take(operator) {
                let Word::Bare(field) = self.next("a field")? else {
                    return Err("a field after `in`".to_owned());
                };
                let (Word::Bare(wanted) | Word::Quoted(wanted)) = first;
                let path = self.path(&field)?;
                return Ok(Expression::Field { path, test: Test::Contains(wanted), result });
            }
        }
        let Word::Bare(field) = first else {
            return Err(format!("`in` after {}", shown(&first)));
        };
        let path = self.path(&field)?;
        for (operator, result) in [(&["is", "empty"][..], true), (&["is", "not", "empty"], false)] {
            if self.take(operator) {
                return Ok(Expression::Field { path, test: Test::Empty, result });
            }
        }
        let operators: [(&[&str], fn(String) -> Result<Test, String>, bool); 6] = [
            (&["=="], |wanted| Ok(Test::Equal(wanted)), true),
            (&["!="], |wanted| Ok(Test::Equal(wanted)), false),
            (&["contains"], |wanted| Ok(Test::Contains(wanted)), true),
            (&["not", "contains"], |wanted| Ok(Test::Contains(wanted)), false),
            (&["matches"], matches, true),
            (&["not", "matches"], matches, false),
        ];
        let Some((_, make, result)) = operators.into_iter().find(|(words, ..)| self.take(words))
        else {
            return Err(format!(
                "==, !=, in, contains, matches, is empty or one of these with `not` after {field:?}"
            ));
        };
        let (Word::Bare(wanted) | Word::Quoted(wanted)) = self.next("a value")?;
        Ok(Expression::Field { path, test: make(wanted)?, result })
    }

    /// The names of a field such as `Service.Meta.version` or `Meta["a b"]`.
    fn path(&mut self, field: &str) -> Result<Vec<String>, String> {
        let mut path: Vec<String> = field.split('.').map(str::to_owned).collect();
        while self.take(&["["]) {
            let (Word::Bare(name) | Word::Quoted(name)) = self.next("a name")?;
            path.push(name);
            if !self.take(&["]"]) {
                return Err("a closing ]".to_owned());
            }
        }
        Ok(path)
    }
}

fn matches(pattern: String) -> Result<Test, String> {
    let compiled = RegexBuilder::new(&pattern).size_limit(PATTERN_BYTES_MAX).build();
    let refused = |error| format!("a regular expression instead of {pattern:?} ({error})");
    Ok(Test::Matches(compiled.map_err(refused)?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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
            ("Node.Node matches \"^n[0-9]$\" and Service.Port not matches 80", true),
            ("Node.Node matches `^[a-m]`", false),
            ("not Node.Node == n2 and Service.Tags not contains v2", true),
        ] {
            assert_eq!(parse(text).unwrap().holds(&element), expected, "{text}");
        }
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
            assert_eq!(parse(text).unwrap().holds(&element), expected, "{text}");
        }
    }

    #[test]
    fn unknown_fields_are_refused_with_the_closest_known_one() {
        let check = |text: &str, element| parse(text).unwrap().check(element);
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
            ("(Node == a", "a closing )"),
            ("Node == a b", "`and`, `or` or the end"),
            ("Node == \"a", "a closing \""),
            ("Node is a", "is empty"),
            ("Node matches `(`", "a regular expression instead of"),
            ("Node matches `(a{999}){999}`", "a regular expression instead of"),
            ("Node = a", "an operator such as =="),
            (&"(".repeat(100), "nested"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
