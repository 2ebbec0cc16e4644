//! Writes policies, roles and tokens with the fields that Consul has.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use jiff::Timestamp;
use serde_json::{Value, json};
use tidings_server::acl::{AclToken, Grants, Link, Policy, Role, Stamp, TemplatedPolicy};

/// Stands for a secret, of which agents keep only a hash.
pub(super) const HIDDEN: &str = "<hidden>";

pub(super) fn policy(policy: &Policy) -> Value {
    let Policy { id, name, description, rules, datacenters, stamp } = policy;
    let mut record = json!({ "ID": id, "Name": name, "Description": description, "Rules": rules });
    add_list(&mut record, "Datacenters", datacenters, |name| json!(name));
    stamped(record, stamp)
}

pub(super) fn listed_policy(listed: &Policy) -> Value {
    let mut record = policy(listed);
    if let Value::Object(fields) = &mut record {
        fields.remove("Rules");
        fields.entry("Datacenters").or_insert(Value::Null);
    }
    record
}

pub(super) fn role(role: &Role) -> Value {
    let mut record = json!({ "ID": role.id, "Name": role.name, "Description": role.description });
    add_grants(&mut record, &role.grants);
    stamped(record, &role.stamp)
}

pub(super) fn token(token: &AclToken, secret: &str) -> Value {
    let mut record = listed_token(token);
    record["SecretID"] = secret.into();
    record
}

pub(super) fn listed_token(token: &AclToken) -> Value {
    let mut record = json!({
        "AccessorID": token.accessor,
        "Description": token.description,
        "Local": token.local,
        "CreateTime": time(token.stamp.created_ms),
    });
    add_grants(&mut record, &token.grants);
    add_list(&mut record, "Roles", &token.roles, link);
    if let Some(expires_ms) = token.expires_ms {
        record["ExpirationTime"] = time(expires_ms).into();
    }
    stamped(record, &token.stamp)
}

fn add_grants(record: &mut Value, grants: &Grants) {
    add_list(record, "Policies", &grants.policies, link);
    add_list(record, "ServiceIdentities", &grants.services, |service| {
        let mut identity = json!({ "ServiceName": service.name });
        add_list(&mut identity, "Datacenters", &service.datacenters, |name| json!(name));
        identity
    });
    add_list(
        record,
        "NodeIdentities",
        &grants.nodes,
        |node| json!({ "NodeName": node.name, "Datacenter": node.datacenter }),
    );
    add_list(record, "TemplatedPolicies", &grants.templates, templated);
}

fn templated(policy: &TemplatedPolicy) -> Value {
    let mut shown = json!({ "TemplateName": policy.template });
    match policy.name.as_deref() {
        None => {}
        Some("") => shown["TemplateVariables"] = json!({}),
        Some(name) => shown["TemplateVariables"] = json!({ "name": name }),
    }
    add_list(&mut shown, "Datacenters", &policy.datacenters, |name| json!(name));
    shown
}

/// Consul leaves an empty list out.
fn add_list<T>(record: &mut Value, field: &str, items: &[T], shape: fn(&T) -> Value) {
    if !items.is_empty() {
        record[field] = items.iter().map(shape).collect();
    }
}

fn link(link: &Link) -> Value {
    json!({ "ID": link.id, "Name": link.name })
}

/// Tools compare `Hash` before and after an update, so it does not cover the indexes.
fn stamped(mut record: Value, stamp: &Stamp) -> Value {
    let hash = blake3::hash(record.to_string().as_bytes());
    record["Hash"] = BASE64_STANDARD.encode(hash.as_bytes()).into();
    record["CreateIndex"] = stamp.created_ms.into();
    record["ModifyIndex"] = stamp.modified_ms.into();
    record
}

fn time(unix_ms: u64) -> String {
    let at = Timestamp::UNIX_EPOCH.checked_add(Duration::from_millis(unix_ms));
    at.unwrap_or(Timestamp::MAX).to_string()
}
