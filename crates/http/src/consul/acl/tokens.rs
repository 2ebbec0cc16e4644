//! `/v1/acl/token`, `/v1/acl/tokens` and `/v1/acl/bootstrap`.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::response::Response;
use serde_json::{Value, json};
use tidings_server::acl::{self, AclToken, Grants, Kind, Link, MANAGEMENT_POLICY, Put, Reading};
use tidings_server::config::tokens::Access;

use super::bodies::{self, AskedToken, Bootstrap};
use super::call::{Call, not_found};
use super::changes::{Outline, between};
use super::shapes::{self, HIDDEN};
use crate::server::ApiError;
use crate::server::request::audited::recording;

pub(super) async fn list(call: Call) -> Result<Response, ApiError> {
    let (service, method) = (call.wanted("servicename"), call.wanted("authmethod"));
    let is_selected = |token: &AclToken| {
        let Grants { services, templates, .. } = &token.grants;
        let has = |name: &String| {
            services.iter().any(|identity| identity.name == *name)
                || templates.iter().any(|policy| policy.service() == Some(name.as_str()))
        };
        call.selects("policy", &token.grants.policies)
            && call.selects("role", &token.roles)
            && service.as_ref().is_none_or(has)
            && method.is_none() // no token comes from a login
    };
    let link = call.wanted("policy").or_else(|| call.wanted("role"));
    let reading = link.as_deref().map_or(Reading::List(Kind::Token), Reading::Holders);
    call.read(reading, || call.list(call.acl.tokens(is_selected), shapes::listed_token)).await
}

pub(super) async fn read(call: Call) -> Result<Response, ApiError> {
    let answer = || {
        let token = call.acl.token(&call.id()).ok_or_else(not_found)?;
        let mut record = json!(shapes::token(&token, HIDDEN));
        if call.query.has("expanded") {
            expand(&call, &token, &mut record);
        }
        call.one(&record)
    };
    call.read(Reading::Record(Kind::Token, &call.id()), answer).await
}

/// Shows only a secret that the caller has presented, and so never that of the line `default`.
pub(super) async fn own(call: Call) -> Result<Response, ApiError> {
    // Consul refuses a caller without any token here.
    let has_secret = call.caller.secret().is_some();
    let known =
        call.caller.known().filter(|known| has_secret || &*known.accessor != acl::ANONYMOUS);
    let known = known.ok_or_else(ApiError::unknown_token)?;
    let secret = call.caller.secret().map_or(HIDDEN.into(), String::from_utf8_lossy);
    let token = || match known.file {
        Some(access) => Ok(of_file(&call, &known.accessor, access)),
        None => call.acl.token(&known.accessor).ok_or_else(ApiError::unknown_token),
    };
    let reading = Reading::Record(Kind::Token, &known.accessor);
    call.read(reading, || call.one(&shapes::token(&token()?, &secret))).await
}

pub(super) async fn write(call: Call, body: Body) -> Result<Response, ApiError> {
    let AskedToken { mut token, secret, ttl_ms } = bodies::required(body).await?;
    let put = call.put(&mut token.accessor)?;
    if ttl_ms != 0 {
        if token.expires_ms.is_some() || put == Put::Update {
            let text = "ExpirationTTL: expected it only in a new token without ExpirationTime";
            return Err(ApiError::bad(text));
        }
        token.expires_ms = Some(call.acl.now_ms().saturating_add(ttl_ms));
    }
    if put == Put::Create {
        return create(&call, token, secret).await;
    }
    let secret = Some(secret.as_str()).filter(|it| !["", HIDDEN].contains(it));
    let old = call.outline(Kind::Token).await?;
    let saved = call.acl.put_token(call.caller.secret(), put, token, secret).await?;

    let response = call.changed(&shapes::token(&saved.record, HIDDEN), saved.warning)?;
    Ok(recording(response, between(old, Some(Outline::of_token(&saved.record)))))
}

pub(super) async fn clone(call: Call, body: Body) -> Result<Response, ApiError> {
    let asked: AskedToken = bodies::optional(body).await?;
    let mut token = call.acl.token(&call.id()).ok_or_else(not_found)?;
    token.accessor.clear();
    if !asked.token.description.is_empty() {
        token.description = asked.token.description;
    }
    create(&call, token, String::new()).await
}

pub(super) async fn bootstrap(call: Call, body: Body) -> Result<Response, ApiError> {
    let Bootstrap { secret } = bodies::optional(body).await?;
    let secret = given_or_random(secret)?;
    let token = call.acl.bootstrap(&secret).await?;
    created(&call, token, &secret)
}

async fn create(call: &Call, token: AclToken, secret: String) -> Result<Response, ApiError> {
    let secret = given_or_random(secret)?;
    let saved = call.acl.put_token(call.caller.secret(), Put::Create, token, Some(&secret)).await?;
    created(call, saved.record, &secret)
}

fn created(call: &Call, token: AclToken, secret: &str) -> Result<Response, ApiError> {
    let changes = between(None, Some(Outline::of_token(&token)));
    Ok(recording(call.created(&shapes::token(&token, secret), token.accessor.clone())?, changes))
}

fn given_or_random(secret: String) -> Result<String, acl::AclError> {
    if secret.is_empty() { acl::new_id() } else { Ok(secret) }
}

/// Describes a line of `http_tokens`, for clients that check their token before they use it.
fn of_file(call: &Call, accessor: &str, access: Access) -> AclToken {
    let description = "From the file http_tokens of this agent".to_owned();
    let mut token =
        AclToken { accessor: accessor.to_owned(), description, local: true, ..AclToken::default() };
    let policy = call.acl.policy(MANAGEMENT_POLICY).filter(|_| access == Access::Management);
    token.grants.policies.extend(policy.map(|it| Link { id: it.id, name: it.name }));
    token.stamp.created_ms = call.app.about.started_ms;
    token
}

/// Adds all that gives the token its rights.
fn expand(call: &Call, token: &AclToken, record: &mut Value) {
    let roles: Vec<_> = token.roles.iter().filter_map(|link| call.acl.role(&link.id)).collect();
    let links = roles.iter().flat_map(|role| &role.grants.policies).chain(&token.grants.policies);
    let ids: BTreeSet<_> = links.map(|link| &link.id).collect();
    let policies = ids.into_iter().filter_map(|id| call.acl.policy(id));
    record["ExpandedPolicies"] = policies.map(|policy| json!(shapes::policy(&policy))).collect();
    record["ExpandedRoles"] = roles.iter().map(|role| json!(shapes::role(role))).collect();
    let default = if call.acl.allows_by_default() { "allow" } else { "deny" };
    record["AgentACLDefaultPolicy"] = default.into();
    record["ResolvedByAgent"] = call.app.node.name().into();
}
