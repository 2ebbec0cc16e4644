//! Names what an edit of `setup.toml` needs besides a deployment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use tidings::signatures::read_certificate;
use tidings_proto::base::shell::word;
use tidings_server::config::data_dir::is_off;
use tidings_server::failure::Failure;
use toml::{Table, Value};

use super::files::Files;
use super::folder::{Folder, NODE_CERT, SETTINGS, failed, quoted};
use super::inventory::Inventory;

/// The settings that were last derived for each host. A new host has none.
pub(super) struct Derived(BTreeMap<String, Table>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Followup {
    MoveData,
    OpenPrefix(String),
    CommitRing,
    NameVoter,
}

impl Derived {
    pub(super) fn read(folder: &Folder, inventory: &Inventory) -> Result<Derived, Failure> {
        let mut all = BTreeMap::new();
        for host in inventory.members() {
            let files = Files::open(folder, &folder.of_host(host));
            let text = files.written(SETTINGS)?.or(files.present(SETTINGS)?).unwrap_or_default();
            all.insert(host.name.clone(), text.parse().map_err(failed(&files.path(SETTINGS)))?);
        }
        Ok(Derived(all))
    }

    pub(super) fn has_rechecks(&self) -> bool {
        self.0.values().any(|settings| settings.contains_key("acl_recheck"))
    }

    /// What a running cluster needs to get from these settings to the later ones.
    pub(super) fn tasks_for(&self, later: &Derived, folder: &Folder) -> Vec<String> {
        let mut hosts = BTreeMap::<Followup, Vec<&str>>::new();
        for (name, settings) in &later.0 {
            for followup in followups(&self.0[name], settings) {
                hosts.entry(followup).or_default().push(name);
            }
        }

        let root = quoted(folder.root());
        hosts.iter().map(|(followup, names)| followup.task(&names.join(" "), &root)).collect()
    }
}

impl Followup {
    fn task(&self, hosts: &str, root: &str) -> String {
        match self {
            Followup::MoveData => format!(
                "then: a restart would leave {hosts} without data. Stop one at a time, move its \
                 old data_dir to the new one, and start it. On a voter, first create the empty \
                 file consensus.moved there, or it takes its Raft log for a copy"
            ),
            Followup::OpenPrefix(prefix) => format!(
                "then: before any restart, run `tidings consensus prefix add {} --import`, which \
                 makes it strong for good. Without keys to import, `tidings setup finish {root}` \
                 does that too",
                crate::output::plain(&word(prefix))
            ),
            Followup::CommitRing => {
                format!(
                    "then: run `tidings ring commit`, which moves keys of the store for {hosts}"
                )
            }
            Followup::NameVoter => {
                "note: a new voter is a spare, until `tidings consensus voters set` names it"
                    .to_owned()
            }
        }
    }
}

/// The hosts whose certificate for signatures has ended. A rehearsal lacks those of new hosts.
pub(super) fn expired_hosts(folder: &Folder, inventory: &Inventory) -> Vec<String> {
    let has_expired = |host: &&_| {
        let certificate = read_certificate(&folder.of_host(host).join(NODE_CERT));
        certificate.is_ok_and(|certificate| certificate.expires <= SystemTime::now())
    };
    inventory.members().filter(has_expired).map(|host| host.name.clone()).collect()
}

fn followups(earlier: &Table, later: &Table) -> Vec<Followup> {
    let is_on = |table: &Table, key: &str| table.get(key) == Some(&Value::Boolean(true));
    let has_changed = |key: &str| earlier.get(key) != later.get(key);
    let zone = |table: &Table| table.get("tags").and_then(|tags| tags.get("zone")).cloned();
    let mut found = Vec::new();

    let has_new_share =
        has_changed("store") || has_changed("store_weight") || zone(earlier) != zone(later);
    if is_on(later, "store") && has_new_share {
        found.push(Followup::CommitRing);
    }
    if is_on(later, "voter") && has_changed("voter") {
        found.push(Followup::NameVoter);
    }

    let is_new_host = earlier.is_empty();
    if !is_new_host {
        let has_none = |it: &Table| it.get("data_dir").and_then(Value::as_str).is_some_and(is_off);
        let moves_data = has_changed("data_dir") && !has_none(earlier) && !has_none(later);
        found.extend(moves_data.then_some(Followup::MoveData));
        found.extend((&prefixes(later) - &prefixes(earlier)).into_iter().map(Followup::OpenPrefix));
    }
    found
}

fn prefixes(settings: &Table) -> BTreeSet<String> {
    let listed = settings.get("strong").and_then(Value::as_array).into_iter().flatten();
    listed.filter_map(Value::as_str).map(str::to_owned).collect()
}
