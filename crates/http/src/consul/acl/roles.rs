//! `/v1/acl/role` and `/v1/acl/roles`.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use tidings_server::acl::{Kind, Put, Reading, Role, Saved};

use super::call::Call;
use super::changes::{Outline, between};
use super::{bodies, shapes};
use crate::server::ApiError;
use crate::server::request::audited::recording;

pub(super) async fn list(call: Call) -> Result<Response, ApiError> {
    let is_selected = |role: &Role| call.selects("policy", &role.grants.policies);
    call.read(Reading::List(Kind::Role), || call.list(call.acl.roles(is_selected), shapes::role))
        .await
}

pub(super) async fn read(call: Call) -> Result<Response, ApiError> {
    let id = call.id();
    call.read(Reading::Record(Kind::Role, &id), || answer(&call, call.acl.role(&id))).await
}

pub(super) async fn read_named(call: Call) -> Result<Response, ApiError> {
    let reading = Reading::Named(Kind::Role, &call.named);
    call.read(reading, || answer(&call, call.acl.role_named(&call.named))).await
}

pub(super) async fn write(call: Call, body: Body) -> Result<Response, ApiError> {
    let mut role: Role = bodies::required(body).await?;
    let put = call.put(&mut role.id)?;
    let old = call.outline(Kind::Role).await?;
    let Saved { record, warning } = call.acl.put_role(call.caller.secret(), put, role).await?;

    let changes = between(old, Some(Outline::of_role(&record)));
    let response = match put {
        Put::Create => call.created(&shapes::role(&record), record.id.clone()),
        Put::Update => call.changed(&shapes::role(&record), warning),
    };
    Ok(recording(response?, changes))
}

fn answer(call: &Call, role: Option<Role>) -> Result<Response, ApiError> {
    let missing = || ApiError::new(StatusCode::NOT_FOUND, "there is no such role");
    call.one(&shapes::role(&role.ok_or_else(missing)?))
}
