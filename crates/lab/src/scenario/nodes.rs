//! The nodes of a scenario: their number, groups with profiles, settings, tags, regions and
//! versions, and how they join.

use std::path::Path;

use tidings_proto::Config;
use tidings_settings as setting;
use tidings_sim::wire_version::WireVersion;

use super::document::{Item, ScenarioError, Section, Value};
use super::keys;
use super::network::RegionMap;
use super::selection::Roster;
use super::value;

/// Reads an agent's file. The path is relative to the scenario. Errors are one line.
pub type Loader<'a> = dyn Fn(&Path) -> Result<Config, String> + 'a;

/// A node before it starts.
#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub name: String,
    pub config: Config,
    pub tags: Vec<(String, String)>,
    pub wire_version: Option<WireVersion>,
    /// Starts only when an action lets it join.
    pub later: bool,
}

/// All nodes.
#[derive(Clone, Debug)]
pub struct NodeSpecs {
    pub members: Vec<Member>,
    pub roster: Roster,
}

/// The memory of most machines is not enough for more, because each node knows all others.
pub const NODES_MAX: u64 = 20_000;

const GROUP_KEYS: [&str; keys::GROUP.len()] = keys::names(&keys::GROUP);

const NODES: &str = "a number of nodes from 1 to 20000, or [[nodes]] groups";

/// Reads the nodes of a scenario.
pub fn node_specs(
    top: &Section<'_>,
    map: Option<&RegionMap>,
    load: &Loader<'_>,
) -> Result<NodeSpecs, ScenarioError> {
    let base = config(top, None, load)?;
    let regions = map.map_or_else(Vec::new, |m| m.names.clone());
    let mut node_specs =
        NodeSpecs { members: Vec::new(), roster: Roster { regions, ..Roster::default() } };
    let Some(item) = top.item("nodes") else {
        return Err(top.required::<()>("nodes", NODES, |_| None).expect_err("no such key"));
    };
    if let Value::List(_) = &item.value {
        for group in top.tables("nodes", "nodes.", &GROUP_KEYS)? {
            read_group(&group, &base, load, &mut node_specs)?;
        }
    } else {
        let count = value::whole(1, NODES_MAX)(&item.value)
            .ok_or_else(|| top.refuse_value("nodes", item, NODES))?;
        let plain = |n: u64| Member {
            name: format!("n{n}"),
            config: base.clone(),
            tags: Vec::new(),
            wire_version: None,
            later: false,
        };
        node_specs.roster.groups.push("n".to_owned());
        for member in (0..count).map(plain) {
            node_specs.add(member, None);
        }
    }
    let refuse = |what: String| Err(top.document.refuse(item.line, what));
    let count = node_specs.members.len();
    if count == 0 || count as u64 > NODES_MAX {
        return refuse(format!("nodes = {count} in all groups: expected {NODES}"));
    }
    if node_specs.members[0].later {
        return refuse("the first node joins later: expected one to join".to_owned());
    }
    let mut names: Vec<&String> = node_specs.roster.names.iter().collect();
    names.sort();
    if let Some(twice) = names.windows(2).find(|pair| pair[0] == pair[1]) {
        return refuse(format!("two nodes are named {:?}: expected a name for each", twice[0]));
    }
    Ok(node_specs)
}

impl NodeSpecs {
    /// Distributes nodes without a region over all regions.
    fn add(&mut self, mut member: Member, region: Option<usize>) {
        let number = self.members.len();
        self.roster.names.push(member.name.clone());
        self.roster.group_of.push(self.roster.groups.len() - 1);

        let region = region.unwrap_or(number % self.roster.regions.len().max(1));
        self.roster.region_of.push(region);
        if let Some(name) = self.roster.regions.get(region) {
            member.tags.iter_mut().for_each(|(_, value)| *value = value.replace("{region}", name));
        }
        self.members.push(member);
    }
}

fn read_group(
    group: &Section<'_>,
    base: &Config,
    load: &Loader<'_>,
    node_specs: &mut NodeSpecs,
) -> Result<(), ScenarioError> {
    const NAME: &str = "letters, digits, dashes and underscores";
    let name = group.required("name", NAME, |v| value::text(v).filter(|n| is_name(n)))?;
    let count = group.optional("count", "1 to 20000", value::whole(1, NODES_MAX))?;
    let tags = read_tags(group)?;
    let region = match group.item("region") {
        None => None,
        Some(item) => {
            let known = node_specs.roster.regions.join(", ");
            let expected = format!("a [[network.region]]; there are: {known}");
            let found = value::text(&item.value)
                .and_then(|name| node_specs.roster.regions.iter().position(|r| *r == name));
            Some(found.ok_or_else(|| group.refuse_value("region", item, &expected))?)
        }
    };
    let wire_version = group.optional("version", "1 to 255, or \"newer\"", wire_version)?.flatten();
    let later = group.optional("later", "true or false", value::flag)?.unwrap_or(false);
    let config = config(group, Some(base), load)?;
    let member = Member { name: name.clone(), config, tags, wire_version, later };
    node_specs.roster.groups.push(name.clone());
    match count {
        None => node_specs.add(member, region),
        Some(count) => {
            for n in 0..count {
                node_specs.add(Member { name: format!("{name}{n}"), ..member.clone() }, region);
            }
        }
    }
    Ok(())
}

fn is_name(name: &str) -> bool {
    let letters = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    (1..=64).contains(&name.len()) && letters && name != "all"
}

fn wire_version(value: &Value) -> Option<Option<WireVersion>> {
    match value {
        Value::Text(text) if text == "newer" => Some(Some(WireVersion::Newer)),
        Value::Whole(1) => Some(None),
        Value::Whole(n @ 2..=255) => Some(Some(WireVersion::Version(*n as u8))),
        _ => None,
    }
}

fn read_tags(group: &Section<'_>) -> Result<Vec<(String, String)>, ScenarioError> {
    let Some(item) = group.item("tags") else { return Ok(Vec::new()) };
    let expected = "a table of texts, as in { role = \"web\" }";
    let Value::Table(entries) = &item.value else {
        return Err(group.refuse_value("tags", item, expected));
    };
    let pair = |e: &super::document::Entry| Some((e.key.clone(), value::text(&e.item.value)?));
    let tags: Option<Vec<(String, String)>> = entries.iter().map(pair).collect();
    tags.ok_or_else(|| group.refuse_value("tags", item, expected))
}

/// Reads `profile` or `config`, then `[settings]` and `durable`, and applies them to the settings
/// for all nodes.
fn config(
    section: &Section<'_>,
    base: Option<&Config>,
    load: &Loader<'_>,
) -> Result<Config, ScenarioError> {
    const PROFILE: &str = "\"local\", \"lan\" or \"wan\"";
    const FILE: &str = "the path of an agent's configuration file";
    let profile = section.optional("profile", PROFILE, |v| setting::profile(&value::text(v)?))?;
    let file = section.optional("config", FILE, value::text)?;
    let mut config = match (profile, file) {
        (Some(_), Some(_)) => {
            let what = "profile and config: expected one of them".to_owned();
            return Err(section.document.refuse(section.line, what));
        }
        (Some(profile), None) => profile,
        (None, Some(path)) => load(Path::new(&path)).map_err(|why| {
            let line = section.item("config").map_or(section.line, |item| item.line);
            section.document.refuse(line, format!("config = {path:?}: {why}"))
        })?,
        (None, None) => base.cloned().unwrap_or_else(Config::lan),
    };
    if let Some(durable) = section.optional("durable", "true or false", value::flag)? {
        config.durable = durable;
    }
    let Some(item) = section.item("settings") else { return Ok(config) };
    override_settings(section, item, &mut config)?;
    Ok(config)
}

fn override_settings(
    section: &Section<'_>,
    item: &Item,
    config: &mut Config,
) -> Result<(), ScenarioError> {
    let Value::Table(entries) = &item.value else {
        return Err(section.refuse_value("settings", item, "a table of settings"));
    };
    let refuse = |line: usize, what: String| Err(section.document.refuse(line, what));
    for entry in entries {
        let (key, found) = (&entry.key, &entry.item.value);
        let Some(setting) = setting::find(key) else {
            let known: Vec<&str> = setting::SETTINGS.iter().map(|s| s.name).collect();
            let known = known.join(", ");
            return refuse(
                entry.line,
                format!("unknown key {key:?} in [settings]: expected one of {known}"),
            );
        };
        let read = found.as_typed(|found| (setting.read)(config, &value::plain(found)?));
        if read.is_none() {
            let what = format!("settings.{key} = {found}: expected {}", setting.expected);
            return refuse(entry.item.line, what);
        }
    }
    let Err(error) = config.check() else { return Ok(()) };
    let culprit = entries.iter().find(|e| e.key == error.setting);
    let line = culprit.map_or(item.line, |e| e.item.line);
    refuse(line, format!("settings.{error}"))
}
