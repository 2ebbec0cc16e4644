//! Checks what a caller may ask of another site, and removes from its answer what it may not see.
//!
//! The other site knows nothing about the caller. So where a right depends on what only that site
//! knows, such as the node of a session, the caller needs it for all names.

use serde_json::Value;
use tidings_server::acl::Resource::{self, Event, Key, Node, Service, Session};
use tidings_server::api::kv::Key as KeyName;
use tidings_server::journal::EventFilter;

use super::target::Target;
use crate::server::caches::keys::Scope;
use crate::server::message::query::{Query, path_bytes};
use crate::server::{ApiError, Caller};

/// All that needs no body. `caller` has its rights in the other site.
pub(super) fn check(
    caller: &Caller,
    target: Target,
    path: &str,
    query: &Query,
) -> Result<(), ApiError> {
    let (rights, key) = (caller.rights(), key_of(path, query));
    let writes_all = |resource: Resource| {
        ApiError::unless(
            rights.may_write_tree(resource, ""),
            format_args!("write on every {resource}"),
        )
    };
    let reads_all_nodes = || ApiError::unless(caller.sees_all(Node), "read on every node");
    match target {
        Target::Service(endpoint) => caller.read(Service, path_bytes(path, endpoint.path)),
        // The answer does not say on which nodes the conditions were met.
        Target::Names if query.has("filter") || query.has("node-meta") => reads_all_nodes(),
        Target::Peers => reads_all_nodes(),
        Target::OnNodes if path.starts_with(COORDINATE) => {
            caller.read(Node, path_bytes(path, COORDINATE))
        }
        Target::Leader => Ok(()),
        Target::Queries if path == "/v1/query" => {
            ApiError::unless(rights.may_read_below(Resource::Query, b""), "query read")
        }
        Target::Queries => {
            ApiError::unless(caller.sees_all(Resource::Query), "read on every query")
        }
        Target::QueryChange => writes_all(Resource::Query),
        Target::Names | Target::OnNodes | Target::Node | Target::Sessions | Target::Transaction => {
            ApiError::unless(!rights.is_empty(), "a policy")
        }
        Target::Keys if !lists(query) => caller.read(Key, key),
        // A name that is cut at a separator does not say whose it is.
        Target::Keys if query.has("separator") || query.has("seperator") => {
            ApiError::unless(rights.may_read_tree(Key, key), "key read on the whole prefix")
        }
        Target::Keys => ApiError::unless(rights.may_read_below(Key, &key), "key read"),
        Target::KeyChange => {
            caller.write_keys(Scope { keyspace: "kv", key: &key, is_prefix: query.has("recurse") })
        }
        Target::SessionChange => writes_all(Session),
        Target::CatalogChange => writes_all(Node).and_then(|()| writes_all(Service)),
        Target::Event => {
            let name = String::from_utf8_lossy(&path_bytes(path, "/v1/event/fire/")).into_owned();
            caller
                .write(Event, &name)
                .and_then(|()| caller.write(Event, EventFilter::fired_name(&name)))
        }
    }
}

/// Each operation needs its whole right, so the results need no filter.
pub(super) fn check_transaction(caller: &Caller, body: &[u8]) -> Result<(), ApiError> {
    use tidings_consensus::model::Operation::{DeleteTree, GetTree};
    let rights = caller.rights();
    let is_allowed = crate::consul::bodies::txn::parse(body)?.iter().all(|it| match it {
        GetTree { .. } => rights.may_read_tree(Key, it.key()),
        DeleteTree { .. } => rights.may_write_tree(Key, it.key()),
        _ if it.writes() => rights.may_write(Key, it.key()),
        _ => rights.may_read(Key, it.key()),
    });
    ApiError::unless(is_allowed, "the right to each operation")
}

/// Whether the caller may see whatever the other site answers.
pub(super) fn sees_all(caller: &Caller, target: Target, path: &str, query: &Query) -> bool {
    match target {
        Target::Names => caller.sees_all(Service),
        Target::Service(_) | Target::OnNodes | Target::Node => caller.sees_catalog(),
        Target::Keys => !lists(query) || caller.rights().may_read_tree(Key, key_of(path, query)),
        Target::Sessions => caller.sees_all(Session),
        Target::Queries => caller.sees_all(Resource::Query),
        Target::Leader | Target::Peers | Target::Transaction | Target::QueryChange => true,
        Target::KeyChange | Target::SessionChange | Target::CatalogChange | Target::Event => true,
    }
}

/// `None` if the answer has another shape than expected, so that nothing unchecked passes.
pub(super) fn filter(caller: &Caller, target: Target, mut answer: Value) -> Option<Value> {
    let sees = |resource, name: &Value| name.as_str().is_some_and(|it| caller.sees(resource, it));
    match (target, &mut answer) {
        (Target::Names, Value::Object(names)) => names.retain(|name, _| caller.sees(Service, name)),
        (Target::OnNodes, Value::Array(items)) => items.retain(|it| {
            let service = it.get("ServiceName").filter(|name| *name != "");
            sees(Node, &it["Node"]) && service.is_none_or(|name| sees(Service, name))
        }),
        (Target::Node, Value::Null) => {}
        (Target::Node, Value::Object(found)) => {
            let node = found.get("Node")?;
            if !node.is_null() && !sees(Node, &node["Node"]) {
                // Each of the two routes answers as it does for a node that does not exist.
                let is_list = found.get("Services")?.is_array();
                let none = serde_json::json!({ "Node": null, "Services": null });
                return Some(if is_list { none } else { Value::Null });
            }
            match found.get_mut("Services")? {
                Value::Object(by_id) => by_id.retain(|_, it| sees(Service, &it["Service"])),
                Value::Array(list) => list.retain(|it| sees(Service, &it["Service"])),
                other => other.is_null().then_some(())?,
            }
        }
        (Target::Sessions, Value::Array(items)) => items.retain(|it| sees(Session, &it["Node"])),
        (Target::Queries, Value::Array(items)) => {
            items.retain(|it| sees(Resource::Query, &it["Name"]));
        }
        (Target::Keys, Value::Array(items)) => {
            items.retain(|it| key_in(it).is_some_and(|key| caller.sees(Key, key)));
        }
        _ => return None,
    }
    Some(answer)
}

pub(super) fn key_of(path: &str, query: &Query) -> Vec<u8> {
    query.key(path_bytes(path, "/v1/kv/"))
}

fn lists(query: &Query) -> bool {
    query.has("recurse") || query.has("keys")
}

/// The key of an entry or of a name. A name that was not UTF-8 has lost its bytes.
fn key_in(item: &Value) -> Option<Vec<u8>> {
    if let Some(name) = item.as_str() {
        return (!name.contains(char::REPLACEMENT_CHARACTER)).then(|| name.into());
    }
    let text = |name| item.get(name).and_then(Value::as_str).map(str::to_owned);
    Some(KeyName { key: Some(text("Key")?), key_b64: text("KeyB64") }.into_bytes())
}

const COORDINATE: &str = "/v1/coordinate/node/";
