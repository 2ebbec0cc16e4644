//! `/v1/acl/policy` and `/v1/acl/policies`.

use axum::body::Body;
use axum::response::Response;
use tidings_server::acl::{Kind, Policy, Put, Reading, Saved};

use super::call::{Call, not_found};
use super::changes::{Outline, between};
use super::{bodies, shapes};
use crate::server::ApiError;
use crate::server::request::audited::{Created, recording};

pub(super) async fn list(call: Call) -> Result<Response, ApiError> {
    call.read(Reading::List(Kind::Policy), || call.list(call.acl.policies(), shapes::listed_policy))
        .await
}

pub(super) async fn read(call: Call) -> Result<Response, ApiError> {
    let id = call.id();
    let found = || call.acl.policy(&id).ok_or_else(not_found);
    call.read(Reading::Record(Kind::Policy, &id), || call.one(&shapes::policy(&found()?))).await
}

pub(super) async fn read_named(call: Call) -> Result<Response, ApiError> {
    let found = || call.acl.policy_named(&call.named).ok_or_else(not_found);
    call.read(Reading::Named(Kind::Policy, &call.named), || call.one(&shapes::policy(&found()?)))
        .await
}

pub(super) async fn write(call: Call, body: Body) -> Result<Response, ApiError> {
    let mut policy: Policy = bodies::required(body).await?;
    let put = call.put(&mut policy.id)?;
    let old = call.outline(Kind::Policy).await?;
    let Saved { record, warning } = call.acl.put_policy(call.caller.secret(), put, policy).await?;

    let new = Outline::of_policy(Some(record.clone())).await?;
    let doubt = new.as_ref().and_then(|new| new.doubt.clone());
    let warning = warning.into_iter().chain(doubt).reduce(|first, next| format!("{first}; {next}"));

    let mut response = call.changed(&shapes::policy(&record), warning)?;
    if put == Put::Create {
        response.extensions_mut().insert(Created(record.id));
    }
    Ok(recording(response, between(old, new)))
}
