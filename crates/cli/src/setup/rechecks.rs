//! Says which hosts need a token of their own because voters check tokens again. Root on a host can
//! read it, so no other host gets one, and it allows no more than `setup.toml` calls for.

use serde_json::json;
use tidings_server::config::strong::ALL_KEYS;
use toml::{Table, Value};

use super::document;
use super::inventory::{Access, Host, Inventory};

impl Inventory {
    /// Writes `recheck = true` into a file that was never applied, as `init` does. A running cluster
    /// needs two steps for that, so it keeps what it has.
    pub(super) fn default_to_rechecks(&mut self) {
        let is_new = self.id.is_none() && self.state.hosts.is_empty() && !self.has_own_state();
        let has_chosen = self.text.parse().is_ok_and(|all: Table| all.contains_key("recheck"))
            || self.settings.contains_key("acl_recheck");
        if is_new && !has_chosen {
            self.recheck = true;
            self.text = document::set(&self.text, "recheck", Some(&true.into()));
        }
    }

    /// This includes the first of the two steps of a running cluster.
    pub(super) fn has_rechecks(&self) -> bool {
        let setting = self.settings.get("acl_recheck").and_then(Value::as_str);
        setting.map_or(self.recheck, |mode| mode != "off")
    }

    /// The requests of a voter are not checked again.
    pub(super) fn needs_watch_token(&self, host: &Host) -> bool {
        !host.voter && self.watches_strong_keys(&host.settings)
    }

    /// `own` are the settings of a host or a group.
    pub(super) fn watches_strong_keys(&self, own: &Table) -> bool {
        !self.watched(own).is_empty()
    }

    pub(super) fn needs_wan_token(&self, host: &Host) -> bool {
        let shares_keys = self.wan.as_ref().is_some_and(|wan| wan.access != Access::Discovery);
        self.state.has_recheck_tokens && shares_keys && host.gateway && !host.voter
    }

    /// The policy for the watches of all hosts and groups, if they have any of strong keys.
    pub(super) fn watch_rules(&self) -> Option<String> {
        let hosts = self.members().filter(|host| !host.voter).map(|host| &host.settings);
        let all = hosts.chain(self.groups.iter().map(|group| &group.settings));

        let mut rules = None;
        for (kind, name) in all.flat_map(|own| self.watched(own)) {
            rules.get_or_insert(json!({}))[kind][name] = json!({"policy": "read"});
        }
        rules.map(|rules| rules.to_string())
    }

    /// The strong part of each watch, as the kind and the name of a rule.
    fn watched<'a>(&'a self, own: &'a Table) -> Vec<(&'static str, &'a str)> {
        if !self.state.has_recheck_tokens {
            return Vec::new();
        }
        let lists =
            [&self.settings, own].into_iter().filter_map(|it| it.get("handlers")?.as_array());
        let watches = lists.flatten().filter_map(|handler| handler.get("watch")?.as_table());

        let mut found = Vec::new();
        for (field, name) in watches.flatten() {
            let kind = match &*field.to_ascii_lowercase() {
                "key" => "key",
                "prefix" => "key_prefix",
                _ => continue,
            };
            let name = name.as_str().unwrap_or_default();
            let name = name.strip_prefix('/').unwrap_or(name);
            for strong in &self.strong {
                if strong == ALL_KEYS || name.starts_with(strong) {
                    found.push((kind, name));
                } else if kind == "key_prefix" && strong.starts_with(name) {
                    found.push((kind, strong));
                }
            }
        }
        found
    }
}
