//! The flags with which `members`, `query` and `flag stage` choose members.

use std::collections::BTreeMap;

use tidings_server::api::tag_pattern::TagPattern;
use tidings_server::failure::Failure;

#[derive(clap::Args, Debug)]
pub(crate) struct Selector {
    /// Only members whose tag "zone" has this value.
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// Only members whose whole tag matches a regular expression, such as 'role=web|api'. Repeat it
    /// to require several.
    #[arg(long = "match", value_name = "KEY=EXPRESSION")]
    patterns: Vec<TagPattern>,
}

impl Selector {
    pub(crate) fn is_empty(&self) -> bool {
        self.zone.is_none() && self.patterns.is_empty()
    }

    /// The empty zone stands for the members without one.
    pub(crate) fn selects(&self, tags: &BTreeMap<String, String>) -> bool {
        let tag = |key: &str| tags.get(key).map(String::as_str);
        self.zone.as_ref().is_none_or(|zone| zone == tag(ZONE).unwrap_or(""))
            && self.patterns.iter().all(|pattern| pattern.matches(tag(&pattern.key)))
    }

    /// As the parameters `tag` of a query.
    pub(crate) fn expressions(&self) -> Result<Vec<String>, Failure> {
        if self.zone.as_deref() == Some("") {
            return Err(Failure::Misuse("--zone \"\": expected the name of a zone".to_owned()));
        }
        let zone = self.zone.iter().map(|zone| format!("{ZONE}={}", TagPattern::literal(zone)));
        let others = self.patterns.iter().map(|it| format!("{}={}", it.key, it.expression));
        Ok(zone.chain(others).collect())
    }

    /// As the zone of a stage, whose record has no room for other tags.
    pub(crate) fn only_zone(&self) -> Result<Option<String>, Failure> {
        let is_name = |text: &str| text.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));
        match (&self.zone, &self.patterns[..]) {
            (zone, []) => Ok(zone.clone()),
            (None, [it]) if it.key == ZONE && is_name(&it.expression) => {
                Ok(Some(it.expression.clone()))
            }
            _ => Err(Failure::Misuse(
                "--match: a stage can select only one zone: expected --zone ZONE".to_owned(),
            )),
        }
    }
}

const ZONE: &str = "zone";
