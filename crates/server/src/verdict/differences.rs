//! Finds the settings that should be the same on all members, and are not.
//!
//! An agent announces a setting if its value is not the default, or if another member announces another
//! value. So a cluster with the defaults sends nothing, and programs, which
//! announce nothing, raise no false alarm.

use std::collections::{BTreeMap, BTreeSet};

use super::rows;
use super::words::listed;
use crate::api::verdict::Problem;

/// Its value has words such as `datacenter=east`.
pub const TAG: &str = tidings_proto::base::policy::SETTINGS_TAG;

/// A setting of this agent.
pub struct Shared {
    pub key: &'static str,
    pub value: String,
    pub default: &'static str,
}

#[derive(Clone)]
pub struct Difference {
    key: String,
    /// The names of the members that have each value.
    values: BTreeMap<String, BTreeSet<String>>,
}

/// What this agent announces, given the tags of the live members.
pub fn tag_of(own: &[Shared], tags: &BTreeSet<&str>) -> String {
    let is_needed = |setting: &&Shared| {
        let mut announced = tags.iter().flat_map(|tag| pairs(tag));
        setting.value != setting.default
            || announced.any(|(key, value)| key == setting.key && value != setting.value)
    };

    let words =
        own.iter().filter(is_needed).map(|Shared { key, value, .. }| format!("{key}={value}"));
    Vec::from_iter(words).join(" ")
}

/// `members` has the name and the tag of each live member.
pub fn among<'a>(members: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<Difference> {
    let mut all = BTreeMap::<&str, BTreeMap<&str, Vec<&str>>>::new();
    for (name, tag) in members {
        for (key, value) in pairs(tag) {
            all.entry(key).or_default().entry(value).or_default().push(name);
        }
    }

    let owned = |(value, names): (&str, Vec<&str>)| {
        (value.to_owned(), names.into_iter().map(str::to_owned).collect())
    };
    let differing = all.into_iter().filter(|(_, values)| values.len() > 1);
    differing
        .map(|(key, values)| Difference {
            key: key.to_owned(),
            values: values.into_iter().map(owned).collect(),
        })
        .collect()
}

/// The value that more than half of the members announce for this setting. `tags` has each tag of
/// the live members, and how many have it.
pub fn value_of_most<'a>(
    key: &str,
    tags: impl Iterator<Item = (&'a str, usize)>,
) -> Option<&'a str> {
    let (mut counts, mut live) = (BTreeMap::<&str, usize>::new(), 0);
    for (tag, members) in tags {
        live += members;
        if let Some((_, value)) = pairs(tag).find(|(announced, _)| *announced == key) {
            *counts.entry(value).or_default() += members;
        }
    }
    counts.into_iter().find(|(_, count)| 2 * count > live).map(|(value, _)| value)
}

pub(super) fn problem_of(differences: &[Difference]) -> Option<Problem> {
    let Difference { key, values } = differences.first()?;
    let sides = values.iter().take(VALUES_SHOWN_MAX).map(|(value, names)| {
        format!("{value} at {}", listed(&Vec::from_iter(names.iter().cloned())))
    });

    let what = format!("the setting {key} is {}", Vec::from_iter(sides).join(", but "));
    let cost = match key.as_str() {
        "datacenter" => "requests and DNS names with one of these sites fail at the other agents",
        "split_policy" => "in a network partition, both sides may own shards, or neither",
        "wan_access" => "other sites are refused or not, depending on the gateway that they use",
        _ => rows::SETTINGS_DIFFER.cost,
    };
    Some(rows::SETTINGS_DIFFER.problem(&what).costing(cost))
}

fn pairs(tag: &str) -> impl Iterator<Item = (&str, &str)> {
    tag.split(' ').filter_map(|word| word.split_once('='))
}

const VALUES_SHOWN_MAX: usize = 4;
