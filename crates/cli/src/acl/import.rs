//! `tidings acl import`: copies the policies, roles and tokens of Consul, with IDs and secrets.
//! Then it copies the external services, and the prepared queries, which may need those tokens.
//!
//! A record is copied whole or not at all. So is whatever links to it, because a token without one
//! of its policies could lose a `deny` rule.

mod catalog;

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tidings_proto::base::searched::ACLS_OFF;
use tidings_server::acl::{ANONYMOUS, MANAGEMENT_POLICY};
use tidings_server::failure::{Failure, print_error};

use super::records::{
    GRANTS, Kind, datacenters, items, read_list, read_record, text, variable, warning_of,
};
use crate::client::{Answer, Client};
use crate::output::{counted, plain, print_line, warn};
use crate::progress::Progress;

struct Import<'a> {
    consul: &'a Client,
    agent: &'a Client,
    /// That of Consul, and ours.
    datacenters: [String; 2],
    refused: HashSet<(Kind, String)>,
}

enum Outcome {
    Created,
    Updated,
    Unchanged,
    /// It was deleted or has expired since it was listed.
    Gone,
    Refused(String),
}

pub(super) async fn run(consul: &Client, agent: &Client) -> Result<(), Failure> {
    // Both systems have the same default port, but only Tidings has this route.
    if get(agent, "/v1/tidings/keyspace").await?.status == StatusCode::NOT_FOUND {
        return Err(agent.failed(&"expected an agent of Tidings; give its address in --http-addr"));
    }
    let datacenters = [datacenter(consul).await?, datacenter(agent).await?];
    let mut import = Import { consul, agent, datacenters, refused: HashSet::new() };
    let of_acls = import.copy_acls().await?;
    match of_acls + import.copy_external_nodes().await? + import.copy_queries().await? {
        0 => Ok(()),
        count => Err(Failure::Failed(format!(
            "imported all but {}; correct or delete what is named above, and repeat the command",
            counted(count, "record")
        ))),
    }
}

impl Import<'_> {
    /// Returns how many records were not imported.
    async fn copy_acls(&mut self) -> Result<usize, Failure> {
        // The status alone could also come from a proxy that wants a password.
        let answer = get(self.consul, "/v1/acl/policies").await?;
        if answer.status == StatusCode::UNAUTHORIZED && answer.body.starts_with(ACLS_OFF.as_bytes())
        {
            return print_line("ACLs: Consul has none").map(|()| 0);
        }

        for kind in [Kind::Policy, Kind::Role, Kind::Token] {
            self.copy_all(kind).await?;
        }
        Ok(self.refused.len() + name_auth_methods(self.consul).await?)
    }

    async fn copy_all(&mut self, kind: Kind) -> Result<(), Failure> {
        let theirs = kind.list(self.consul).await.map_err(|it| it.after(AT_CONSUL))?;
        let ours = kind.list(self.agent).await.map_err(|it| it.after(AT_TIDINGS))?;
        let mut only_ours: BTreeMap<_, _> = ours.iter().map(|it| (kind.id(it), it)).collect();
        let [mut created, mut updated, mut unchanged, mut refused] = [0; 4];
        let (mut progress, total, plural) = (Progress::new(), theirs.len(), kind.plural());
        for (done, listed) in theirs.iter().enumerate() {
            progress.bar(done as f64 / total as f64, format_args!("{done} of {total} {plural}"));
            let id = kind.id(listed);
            let outcome = self.copy(kind, id, only_ours.contains_key(id)).await;
            match outcome
                .map_err(|it| it.after(&format!("stopped at the {}", kind.title(listed))))?
            {
                Outcome::Created => created += 1,
                Outcome::Updated => updated += 1,
                Outcome::Unchanged => unchanged += 1,
                Outcome::Gone => continue,
                Outcome::Refused(why) => {
                    progress.erase();
                    print_error(&format!("not imported: {}: {}", kind.title(listed), plain(&why)));
                    self.refused.insert((kind, id.to_owned()));
                    refused += 1;
                }
            }
            only_ours.remove(id);
        }
        progress.erase();
        for record in only_ours.values() {
            warn(&format!("the {} is not in Consul, and stays in Tidings", kind.title(record)));
        }
        let counts = format!("{created} created, {updated} updated, {unchanged} unchanged");
        print_line(&format!("{plural}: {counts}, {refused} not imported"))
    }

    async fn copy(&self, kind: Kind, id: &str, exists: bool) -> Result<Outcome, Failure> {
        if (kind, id) == (Kind::Policy, MANAGEMENT_POLICY) {
            return Ok(Outcome::Unchanged);
        }
        let Some(record) = self.fetch(kind, id).await? else { return Ok(Outcome::Gone) };
        if let Some(why) = self.obstacle(&record) {
            return Ok(Outcome::Refused(why));
        }
        if exists && self.is_current(kind, &record).await? {
            return Ok(Outcome::Unchanged);
        }
        let path = kind.path(if exists { id } else { "" });
        let answer = self.write(Method::PUT, &path, &record).await?;
        let is_refusal =
            [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE].contains(&answer.status);
        match answer.into_body() {
            Ok(_) if exists => Ok(Outcome::Updated),
            Ok(_) => Ok(Outcome::Created),
            Err(why) if is_refusal => Ok(Outcome::Refused(why.to_string())),
            Err(failure) => Err(failure.after(AT_TIDINGS)),
        }
    }

    async fn fetch(&self, kind: Kind, id: &str) -> Result<Option<Value>, Failure> {
        let record = match kind.read(self.consul, id).await {
            Ok(record) => record,
            Err(failure) => {
                // Consul answers alike for a record that is gone and for a caller that is unknown.
                let listed = kind.list(self.consul).await.map_err(|it| it.after(AT_CONSUL))?;
                let is_gone = listed.iter().all(|it| kind.id(it) != id);
                return if is_gone { Ok(None) } else { Err(failure.after(AT_CONSUL)) };
            }
        };
        if kind == Kind::Token && matches!(text(&record, "SecretID"), "" | "<hidden>") {
            let text = "its secret is hidden: expected a real Consul, and `acl = \"write\"` there";
            return Err(Failure::Failed(text.to_owned()).after(AT_CONSUL));
        }
        Ok(Some(record))
    }

    /// Why a record would give other rights here. The agent checks everything else.
    fn obstacle(&self, record: &Value) -> Option<String> {
        for (kind, list) in [(Kind::Policy, "Policies"), (Kind::Role, "Roles")] {
            let is_refused =
                |link: &&Value| self.refused.contains(&(kind, kind.id(link).to_owned()));
            if let Some(link) = items(record, list).iter().find(is_refused) {
                return Some(format!("it needs the {}", kind.title(link)));
            }
        }
        let [theirs, ours] = self.datacenters.each_ref().map(String::as_str);
        let parts = GRANTS.iter().flat_map(|(list, _)| items(record, list)).chain([record]);
        let differs =
            parts.map(datacenters).any(|names| names.contains(&theirs) != names.contains(&ours));
        differs.then(|| {
            format!(
                "it depends on the datacenter, which is {theirs} in Consul and {ours} in Tidings"
            )
        })
    }

    async fn is_current(&self, kind: Kind, record: &Value) -> Result<bool, Failure> {
        let id = kind.id(record);
        let ours = kind.read(self.agent, id).await.map_err(|it| it.after(AT_TIDINGS))?;
        let is_same = meaning(&ours) == meaning(record);
        if !is_same || kind != Kind::Token || id == ANONYMOUS {
            return Ok(is_same);
        }
        // Consul can reuse an accessor with a new secret, and ours can only be tried.
        let holder = self.agent.with_token(text(record, "SecretID"))?;
        let answer = get(&holder, &kind.path("self")).await?;
        Ok(answer.status.is_success() && kind.id(&read_record(&answer.body)?) == id)
    }

    /// Waits while the agent is busy, as it can be after thousands of writes.
    async fn write(&self, method: Method, path: &str, record: &Value) -> Result<Answer, Failure> {
        let send = || self.agent.answer(method.clone(), path, record.to_string().into());
        for _ in 0..RETRIES_MAX {
            let answer = send().await?;
            if ![StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE]
                .contains(&answer.status)
            {
                if let Some(warning) = warning_of(&answer) {
                    warn(&plain(&format!("{path}: {warning}")));
                }
                return Ok(answer);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        send().await
    }
}

/// A record without what differs between two true copies.
fn meaning(record: &Value) -> BTreeMap<&str, Value> {
    let mut kept = BTreeMap::new();
    for (name, value) in record.as_object().into_iter().flatten() {
        let value = match (name.as_str(), value) {
            ("CreateIndex" | "ModifyIndex" | "CreateTime" | "Hash" | "SecretID", _) => continue,
            ("ExpirationTime", Value::String(time)) => {
                json!(time.parse().map(jiff::Timestamp::as_millisecond).ok())
            }
            // Consul may add the ID of each template.
            ("TemplatedPolicies", Value::Array(list)) => {
                let parts = |policy: &Value| {
                    json!([text(policy, "TemplateName"), variable(policy), datacenters(policy)])
                };
                list.iter().map(parts).collect()
            }
            (_, Value::Array(list)) => {
                let mut list: Vec<_> =
                    list.iter().map(|it| it.get("ID").unwrap_or(it).to_string()).collect();
                list.sort();
                list.into()
            }
            _ => value.clone(),
        };
        kept.insert(name.as_str(), value);
    }
    kept
}

/// Returns how many there are.
async fn name_auth_methods(consul: &Client) -> Result<usize, Failure> {
    let methods = consul.get("/v1/acl/auth-methods").await.map_err(|it| it.after(AT_CONSUL))?;
    let methods = read_list(&methods)?;
    for name in methods.iter().map(|method| plain(text(method, "Name"))) {
        print_error(&format!(
            "not imported: auth method {name}: there is no login; create tokens for its clients"
        ));
    }
    Ok(methods.len())
}

/// An agent lists its own first.
async fn datacenter(at: &Client) -> Result<String, Failure> {
    let all = get(at, "/v1/catalog/datacenters").await?.into_body().map_err(|it| at.failed(&it))?;
    let own = read_list(&all)?.first().and_then(Value::as_str).map(str::to_owned);
    own.ok_or_else(|| at.failed(&"it names no datacenter"))
}

async fn get(at: &Client, path: &str) -> Result<Answer, Failure> {
    at.answer(Method::GET, path, Bytes::new()).await
}

const AT_CONSUL: &str = "asking Consul with CONSUL_HTTP_TOKEN";
const AT_TIDINGS: &str = "asking Tidings with TIDINGS_TOKEN";
const RETRIES_MAX: usize = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
