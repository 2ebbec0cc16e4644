//! Says where the unit lets the agent write, with all drop-ins that systemd has loaded.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

/// The properties that matter, with the values that `packaging/tidings.service` gives them.
pub(super) const PACKAGED: [(&str, &str); 13] = [
    ("User", "tidings"),
    ("Group", "tidings"),
    ("ProtectSystem", "strict"),
    ("ProtectHome", "read-only"),
    ("PrivateTmp", "yes"),
    ("StateDirectory", "tidings"),
    ("LogsDirectory", "tidings"),
    ("RuntimeDirectory", "tidings"),
    ("CacheDirectory", ""),
    ("ReadWritePaths", ""),
    ("ReadOnlyPaths", ""),
    ("InaccessiblePaths", ""),
    ("BindPaths", ""),
];

pub(super) struct Sandbox {
    pub(super) user: String,
    pub(super) group: String,
    /// The rule of the nearest folder applies.
    rules: BTreeMap<PathBuf, Access>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Access {
    ReadOnly,
    Writable,
    /// At each start, systemd creates this folder, and gives it to the agent's user.
    Managed,
    /// The agent has its own folder, which is deleted when it stops.
    Private,
    /// The agent sees another folder than this command does.
    Bound,
}

impl Sandbox {
    /// `shown` is the output of `systemctl show`. What that omits is as in the package.
    pub(super) fn parse(shown: &str) -> Sandbox {
        let mut properties = BTreeMap::from(PACKAGED);
        properties.extend(shown.lines().filter_map(|line| line.split_once('=')));

        let mut rules = BTreeMap::from([(PathBuf::from("/"), Access::Writable)]);
        for (folder, access) in protected(&properties) {
            rules.insert(resolve(Path::new(folder)), access);
        }
        for (property, base, access) in LISTS {
            for entry in words(properties[property]) {
                // An entry of `BindPaths` is SOURCE:DESTINATION:OPTIONS.
                let destination = entry.split(':').nth(1).filter(|_| access == Access::Bound);
                let path = destination.unwrap_or(&entry).trim_start_matches(['-', '+']);
                rules.insert(resolve(&Path::new(base).join(path)), access);
            }
        }

        let named = |property: &str| Some(properties[property]).filter(|name| !name.is_empty());
        let user = named("User").unwrap_or("root");
        Sandbox { user: user.to_owned(), group: named("Group").unwrap_or(user).to_owned(), rules }
    }

    /// The rule for a path from [`resolve`], and the folder for which it is made.
    pub(super) fn rule_for<'a>(&self, path: &'a Path) -> (&'a Path, Access) {
        let mut found = path.ancestors().filter_map(|at| Some((at, *self.rules.get(at)?)));
        found.next().expect("the root folder has a rule")
    }
}

/// The path without links, as far as it exists. The unit runs in the root folder.
pub(super) fn resolve(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::from("/");
    for part in path.components() {
        match part {
            Component::ParentDir => _ = resolved.pop(),
            _ => resolved.push(part),
        }
        resolved = resolved.canonicalize().unwrap_or(resolved);
    }
    resolved
}

/// Each with the folder in which its entries are. For the same path, the later one applies.
const LISTS: [(&str, &str, Access); 8] = [
    ("ReadWritePaths", "/", Access::Writable),
    ("StateDirectory", "/var/lib", Access::Managed),
    ("LogsDirectory", "/var/log", Access::Managed),
    ("RuntimeDirectory", "/run", Access::Managed),
    ("CacheDirectory", "/var/cache", Access::Managed),
    ("BindPaths", "/", Access::Bound),
    ("ReadOnlyPaths", "/", Access::ReadOnly),
    ("InaccessiblePaths", "/", Access::ReadOnly),
];

fn protected(properties: &BTreeMap<&str, &str>) -> Vec<(&'static str, Access)> {
    let system: &[&str] = match properties["ProtectSystem"] {
        "no" => &[],
        "yes" => &["/usr", "/boot", "/efi"],
        "full" => &["/usr", "/boot", "/efi", "/etc"],
        _ => &["/"],
    };
    let homes =
        ["/home", "/root", "/run/user"].iter().filter(|_| properties["ProtectHome"] != "no");
    let private = ["/tmp", "/var/tmp"].into_iter().filter(|_| properties["PrivateTmp"] != "no");

    let read_only = system.iter().chain(homes).map(|folder| (*folder, Access::ReadOnly));
    read_only.chain(private.map(|folder| (folder, Access::Private))).collect()
}

/// systemd puts a path with a space into double quotes.
fn words(list: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (number, piece) in list.split('"').enumerate() {
        match number % 2 {
            0 => words.extend(piece.split_whitespace().map(str::to_owned)),
            _ => words.push(piece.to_owned()),
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_those_of_the_packaged_unit() {
        let unit = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/tidings.service");
        let unit = std::fs::read_to_string(unit).unwrap();
        let lines = BTreeMap::from_iter(unit.lines().filter_map(|line| line.split_once('=')));

        for (property, value) in PACKAGED {
            assert_eq!(lines.get(property).copied().unwrap_or_default(), value, "{property}");
        }
    }
}
