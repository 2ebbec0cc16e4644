//! `/v1/acl/policy` and `/v1/acl/policies`.

use axum::body::Body;
use axum::response::Response;
use tidings_server::acl::{Policy, Put, Saved};

use super::call::{Call, not_found};
use super::{bodies, shapes};
use crate::server::ApiError;

pub(super) async fn list(call: Call) -> Result<Response, ApiError> {
    call.read(|| call.list(call.acl.policies(), shapes::listed_policy)).await
}

pub(super) async fn read(call: Call) -> Result<Response, ApiError> {
    call.read(|| call.one(&shapes::policy(&call.acl.policy(&call.id()).ok_or_else(not_found)?)))
        .await
}

pub(super) async fn read_named(call: Call) -> Result<Response, ApiError> {
    let found = || call.acl.policy_named(&call.named).ok_or_else(not_found);
    call.read(|| call.one(&shapes::policy(&found()?))).await
}

pub(super) async fn write(call: Call, body: Body) -> Result<Response, ApiError> {
    let mut policy: Policy = bodies::required(body).await?;
    let put = call.put(&mut policy.id)?;
    let Saved { record, warning } = call.acl.put_policy(call.caller.secret(), put, policy).await?;
    match put {
        Put::Create => call.created(&shapes::policy(&record), record.id),
        Put::Update => call.changed(&shapes::policy(&record), warning),
    }
}
