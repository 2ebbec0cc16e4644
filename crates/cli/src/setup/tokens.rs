//! Creates and deletes the ACL tokens whose secrets are in the folder.

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tidings_server::api::members::Member;
use tidings_server::failure::Failure;

use super::asking::{get, is_before_0_7};
use super::folder::{
    DNS_TOKEN, Folder, METRICS_TOKEN, OPERATOR_TOKEN, RECOVERY_TOKEN, enrol_token, quoted,
};
use super::inventory::{Group, Inventory};
use super::state::Secret;
use super::users;
use crate::client::{Client, segment};
use crate::{plain, read_json, to_json, warn};

pub(super) struct Token {
    pub(super) file: String,
    /// Its name for `setup rotate`.
    what: &'static str,
    description: String,
    policy: String,
}

const DNS_RULES: &str =
    r#"{"node_prefix":{"":{"policy":"read"}},"service_prefix":{"":{"policy":"read"}}}"#;

impl Token {
    pub(super) fn of_operator() -> Token {
        Token {
            file: OPERATOR_TOKEN.to_owned(),
            what: "operator-token",
            description: "operator".to_owned(),
            policy: "global-management".to_owned(),
        }
    }

    pub(super) fn of_dns() -> Token {
        Token {
            file: DNS_TOKEN.to_owned(),
            what: "dns-token",
            description: "DNS of all agents".to_owned(),
            policy: "dns".to_owned(),
        }
    }

    pub(super) fn of_group(name: &str) -> Token {
        Token {
            file: enrol_token(name),
            what: "enrol-token",
            description: format!("enrolment of the group {name}"),
            policy: format!("enrol-{name}"),
        }
    }

    pub(super) fn all(inventory: &Inventory) -> impl Iterator<Item = Token> {
        let groups = inventory.groups.iter().map(|group| Token::of_group(&group.name));
        [Token::of_operator(), Token::of_dns()].into_iter().chain(groups)
    }

    /// The new token gets the rights of the folder's present one, which an operator may have changed.
    pub(super) async fn create(
        &self,
        agent: &Client,
        folder: &Folder,
        secret: &str,
    ) -> Result<(), Failure> {
        if find(agent, secret).await?.is_some() {
            return Ok(());
        }

        let mut token = json!({"SecretID": secret, "Description": self.description});
        if let Some(present) = find(agent, &folder.secret(&self.file)?).await? {
            let grants =
                ["Policies", "Roles", "ServiceIdentities", "NodeIdentities", "TemplatedPolicies"];
            for field in grants {
                token[field] = present[field].clone();
            }
        } else {
            if self.file == DNS_TOKEN {
                create_policy(agent, &self.policy, DNS_RULES).await?;
            }
            token["Policies"] = json!([{"Name": self.policy}]);
        }
        folder.note_change();
        agent.put("/v1/acl/token", to_json(&token)?).await.map(drop)
    }

    pub(super) async fn delete(agent: &Client, secret: &str) -> Result<(), Failure> {
        match find(agent, secret).await? {
            Some(token) => delete(agent, &token).await,
            None => Ok(()),
        }
    }

    /// A restored backup has the token of an earlier secret or folder, in place of the present one.
    pub(super) async fn replace_restored(
        &self,
        agent: &Client,
        folder: &Folder,
    ) -> Result<(), Failure> {
        let secret = folder.secret(&self.file)?;
        if find(agent, &secret).await?.is_some() {
            return Ok(());
        }

        let tokens: Vec<Value> = get(agent, "/v1/acl/tokens").await?;
        let is_earlier = |token: &&Value| {
            token["Description"] == self.description && token["Policies"][0]["Name"] == self.policy
        };
        for token in tokens.iter().filter(is_earlier) {
            // This comes first, because it fails if it is the folder that is out of date.
            self.create(agent, folder, &secret).await?;
            delete(agent, token).await?;
            warn(&format!(
                "the restored token {:?} is replaced by that in {}",
                self.description, self.file
            ));
        }
        Ok(())
    }

    /// A token that was deleted is not created again, because it may have leaked.
    pub(super) async fn check(&self, agent: &Client, folder: &Folder) -> Result<(), Failure> {
        if find(agent, &folder.secret(&self.file)?).await?.is_some() {
            return Ok(());
        }
        Err(Failure::Failed(format!(
            "the token in {} does not work; if it was deleted, run `tidings setup rotate {} {}`",
            quoted(&folder.path(&self.file)),
            quoted(folder.root()),
            self.what
        )))
    }
}

/// The secrets that are one word in a file, each with the name of that file.
pub(super) fn words(inventory: &Inventory) -> Vec<(Secret, String)> {
    let tokens = [
        (Secret::OperatorToken, OPERATOR_TOKEN),
        (Secret::DnsToken, DNS_TOKEN),
        (Secret::RecoveryToken, RECOVERY_TOKEN),
        (Secret::MetricsToken, METRICS_TOKEN),
    ];
    let mut all = Vec::from(tokens.map(|(secret, file)| (secret, file.to_owned())));
    all.extend(
        users::all(inventory)
            .keys()
            .map(|name| (Secret::RedisPassword, users::password_file(name))),
    );
    all.extend(inventory.groups.iter().map(|group| (Secret::EnrolToken, enrol_token(&group.name))));
    all
}

/// Empties the policy of a group, so that its token only enrols. While a voter runs a release that
/// needs the policy for that, it allows just the group's names and services.
pub(super) async fn update_policy(
    agent: &Client,
    folder: &Folder,
    inventory: &Inventory,
    group: &Group,
) -> Result<(), Failure> {
    let members: Vec<Member> = get(agent, "/v1/tidings/members").await?;
    let is_voter = |member: &&Member| inventory.voters().any(|host| host.name == member.name);
    let rules = match members.iter().filter(is_voter).find(|voter| is_before_0_7(voter.release())) {
        Some(voter) => {
            warn(&format!(
                "the token of {} can change the catalog until you upgrade {} to 0.7, and run \
                 `tidings setup finish` again",
                group.name, voter.name
            ));
            rules_of(group)
        }
        None => json!({}),
    };
    let wanted = json!({"Name": Token::of_group(&group.name).policy, "Rules": rules.to_string()});

    let mut path = "/v1/acl/policy".to_owned();
    let policies: Vec<Value> = get(agent, "/v1/acl/policies").await?;
    if let Some(policy) = policies.iter().find(|policy| policy["Name"] == wanted["Name"]) {
        path = format!("{path}/{}", segment(policy["ID"].as_str().unwrap_or_default()));
        if get::<Value>(agent, &path).await?["Rules"] == wanted["Rules"] {
            return Ok(());
        }
    }
    folder.note_change();
    agent.put(&path, to_json(&wanted)?).await.map(drop)
}

pub(super) async fn create_policy(agent: &Client, name: &str, rules: &str) -> Result<(), Failure> {
    let policies: Vec<Value> = get(agent, "/v1/acl/policies").await?;
    if policies.iter().all(|policy| policy["Name"] != name) {
        agent.put("/v1/acl/policy", to_json(&json!({"Name": name, "Rules": rules}))?).await?;
    }
    Ok(())
}

fn rules_of(group: &Group) -> Value {
    let mut rules = json!({});
    let services = group.services.iter().map(|service| ("service", service));
    for (kind, name) in services.chain([("node", &group.names())]) {
        let rule = match name.strip_suffix('*') {
            Some(start) => &mut rules[format!("{kind}_prefix")][start],
            None => &mut rules[kind][name],
        };
        *rule = json!({"policy": "write"});
    }
    rules
}

async fn find(agent: &Client, secret: &str) -> Result<Option<Value>, Failure> {
    let answer =
        agent.with_token(secret)?.answer(Method::GET, "/v1/acl/token/self", Bytes::new()).await?;
    match answer.status {
        StatusCode::FORBIDDEN => Ok(None),
        _ => read_json(&answer.into_body()?).map(Some),
    }
}

async fn delete(agent: &Client, token: &Value) -> Result<(), Failure> {
    let path =
        format!("/v1/acl/token/{}", segment(token["AccessorID"].as_str().unwrap_or_default()));
    let answer = agent.answer(Method::DELETE, &path, Bytes::new()).await?;
    if let Some(warning) = answer.headers.get("x-tidings-warning") {
        warn(&plain(&String::from_utf8_lossy(warning.as_bytes())));
    }
    answer.into_body().map(drop)
}
