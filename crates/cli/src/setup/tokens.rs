//! Creates and deletes the two ACL tokens whose secrets are in the folder.

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tidings_server::failure::Failure;

use super::asking::get;
use super::folder::{DNS_TOKEN, Folder, OPERATOR_TOKEN, quoted};
use crate::client::{Client, segment};
use crate::{plain, read_json, to_json, warn};

pub(super) struct Token {
    pub(super) file: &'static str,
    description: &'static str,
    policy: &'static str,
}

pub(super) const OPERATOR: Token =
    Token { file: OPERATOR_TOKEN, description: "operator", policy: "global-management" };
pub(super) const DNS: Token =
    Token { file: DNS_TOKEN, description: "DNS of all agents", policy: "dns" };

const DNS_RULES: &str =
    r#"{"node_prefix":{"":{"policy":"read"}},"service_prefix":{"":{"policy":"read"}}}"#;

impl Token {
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
        if let Some(present) = find(agent, &folder.secret(self.file)?).await? {
            for field in ["Policies", "Roles", "ServiceIdentities", "NodeIdentities"] {
                token[field] = present[field].clone();
            }
        } else {
            if self.file == DNS_TOKEN {
                create_policy(agent, self.policy, DNS_RULES).await?;
            }
            token["Policies"] = json!([{"Name": self.policy}]);
        }
        agent.put("/v1/acl/token", to_json(&token)?).await.map(drop)
    }

    /// Deletes the token of the folder's present secret.
    pub(super) async fn delete(&self, agent: &Client, folder: &Folder) -> Result<(), Failure> {
        match find(agent, &folder.secret(self.file)?).await? {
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
        let secret = folder.secret(self.file)?;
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
        if find(agent, &folder.secret(self.file)?).await?.is_some() {
            return Ok(());
        }
        Err(Failure::Failed(format!(
            "the token in {} does not work; if it was deleted, run `tidings setup rotate {} {}`",
            quoted(&folder.path(self.file)),
            quoted(folder.root()),
            self.file.replace('.', "-")
        )))
    }
}

pub(super) async fn create_policy(agent: &Client, name: &str, rules: &str) -> Result<(), Failure> {
    let policies: Vec<Value> = get(agent, "/v1/acl/policies").await?;
    if policies.iter().all(|policy| policy["Name"] != name) {
        agent.put("/v1/acl/policy", to_json(&json!({"Name": name, "Rules": rules}))?).await?;
    }
    Ok(())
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
