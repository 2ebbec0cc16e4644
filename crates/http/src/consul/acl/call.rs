//! What all routes under `/v1/acl` take from a request, and how they answer.

use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::json;
use tidings_proto::base::searched::ACLS_OFF;
use tidings_server::acl::{Acl, AclError, Kind, Link, Put, Reading};
use tidings_server::audit::without_secrets;
use tidings_server::failure::ErrorCode;
use tidings_settings::duration;
use tokio::time::timeout;

use super::changes::{Outline, between};
use super::shapes::{Shaped, Stamped};
use crate::server::message::body::json_body;
use crate::server::message::chunks;
use crate::server::message::query::Query;
use crate::server::message::staleness;
use crate::server::request::audited::{Created, recording};
use crate::server::request::budget::Footprint;
use crate::server::waiting::blocking::{IndexKind, Wait};
use crate::server::{ApiError, App, Caller, json};

/// An estimate of the memory that a listed record takes.
const RECORD_BYTES: usize = 1024;

pub(super) struct Call {
    pub(super) app: Arc<App>,
    pub(super) acl: Arc<Acl>,
    pub(super) caller: Caller,
    pub(super) query: Query,
    /// The ID or name in the path, or else empty.
    pub(super) named: String,
}

impl FromRequestParts<Arc<App>> for Call {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Call, ApiError> {
        let Some(acl) = app.acl().cloned() else {
            let remedy = "set acl_default_policy, see docs/operating/acl.md";
            let text = format!("{}: {ACLS_OFF}; {remedy}", without_secrets(parts.uri.path(), true));
            return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, text));
        };
        let caller = Caller::from_request_parts(parts, app).await?;
        let Ok(query) = Query::from_request_parts(parts, app).await;
        query.check_at(app)?;
        let path = RawPathParams::from_request_parts(parts, app).await;
        let path = path.map_err(|_| ApiError::bad("expected a path in UTF-8"))?;
        let named = path.iter().next().map(|(_, value)| value.to_owned()).unwrap_or_default();
        Ok(Call { app: Arc::clone(app), acl, caller, query, named })
    }
}

impl Call {
    pub(super) fn id(&self) -> String {
        self.named.to_ascii_lowercase()
    }

    /// A blocking query, which wakes when what it reads changes.
    pub(super) async fn read(
        &self,
        reading: Reading<'_>,
        answer: impl FnOnce() -> Result<Response, ApiError>,
    ) -> Result<Response, ApiError> {
        let subscription = self.acl.subscribe(reading);
        let mut index = self.app.index_base + subscription.index();
        if let Some(patience) = Wait::parse(&self.query)?.patience(index, IndexKind::Counter)
            && timeout(patience, subscription.changed()).await.is_ok()
        {
            index = self.app.index_base + self.acl.subscribe(reading).index();
        }

        let mut response = answer().into_response();
        response.headers_mut().extend(staleness::headers(&self.app, index));
        Ok(response)
    }

    /// With an ID in the path, a write is an update, and the body may leave that ID out.
    pub(super) fn put(&self, id_in_body: &mut String) -> Result<Put, ApiError> {
        if self.named.is_empty() {
            return Ok(Put::Create);
        }
        if !id_in_body.is_empty() && !id_in_body.eq_ignore_ascii_case(&self.named) {
            return Err(ApiError::bad("expected the same ID in the path and in the body"));
        }
        *id_in_body = self.id();
        Ok(Put::Update)
    }

    pub(super) async fn delete(self, kind: Kind) -> Result<Response, ApiError> {
        let old = self.outline(kind).await?;
        let deleted = self.acl.delete(self.caller.secret(), kind, &self.id()).await?;
        Ok(recording(self.changed(&true, deleted.warning)?, between(old, None)))
    }

    /// The record that the path names, if the audit log needs it.
    pub(super) async fn outline(&self, kind: Kind) -> Result<Option<Outline>, ApiError> {
        match kind {
            _ if !self.app.audit.is_on() => Ok(None),
            Kind::Token => Ok(self.acl.token(&self.id()).as_ref().map(Outline::of_token)),
            Kind::Role => Ok(self.acl.role(&self.id()).as_ref().map(Outline::of_role)),
            Kind::Policy => Outline::of_policy(self.acl.policy(&self.id())).await,
        }
    }

    pub(super) async fn prune(self) -> Result<Response, ApiError> {
        let age = self.query.text("older_than").as_deref().and_then(duration::parse);
        let age =
            age.ok_or_else(|| ApiError::bad("older_than: expected a duration such as 30d"))?;
        self.one(&json!({ "pruned": self.acl.prune(self.caller.secret(), age).await? }))
    }

    /// The path of a creation lacks the new ID, so the audit log takes it from the answer.
    pub(super) fn created(
        &self,
        record: &impl Serialize,
        id: String,
    ) -> Result<Response, ApiError> {
        let mut response = self.one(record)?;
        response.extensions_mut().insert(Created(id));
        Ok(response)
    }

    pub(super) fn changed(
        &self,
        body: &impl Serialize,
        warning: Option<String>,
    ) -> Result<Response, ApiError> {
        let mut response = self.one(body)?;
        if let Some(warning) = warning {
            let warning = HeaderValue::try_from(warning).map_err(ApiError::internal)?;
            response.headers_mut().insert("x-tidings-warning", warning);
        }
        Ok(response)
    }

    /// The value of a parameter that narrows a list.
    pub(super) fn wanted(&self, parameter: &str) -> Option<String> {
        self.query.text(parameter).filter(|text| !text.is_empty())
    }

    /// Whether these links have the ID that a parameter asks for, if it is given.
    pub(super) fn selects(&self, parameter: &str, links: &[Link]) -> bool {
        let id = self.query.bytes(parameter).filter(|id| !id.is_empty());
        id.is_none_or(|id| links.iter().any(|it| it.id.as_bytes().eq_ignore_ascii_case(id)))
    }

    pub(super) fn one(&self, record: &impl Serialize) -> Result<Response, ApiError> {
        json(record, self.query.pretty())
    }

    /// Renders records as the client reads them, so a long list does not hold up other clients.
    pub(super) fn list<T: Send + Unpin + 'static>(
        &self,
        records: Vec<T>,
        shape: fn(&T) -> Stamped<'_>,
    ) -> Result<Response, ApiError> {
        let footprint = Footprint::new(records.len() * RECORD_BYTES, RECORD_BYTES, None);
        let shaped = records.into_iter().map(move |record| Shaped(record, shape));
        let body = chunks::json_list(shaped, self.query.pretty()).map_err(ApiError::internal)?;
        let mut response = json_body(body);
        response.extensions_mut().insert(footprint);
        Ok(response)
    }
}

/// For a missing record. Clients of Consul before 1.15 recognise it by its words.
pub(super) fn not_found() -> ApiError {
    AclError::NotFound.into()
}

impl From<AclError> for ApiError {
    fn from(error: AclError) -> ApiError {
        let status = match error {
            AclError::UnknownToken | AclError::Denied | AclError::Bootstrapped => {
                StatusCode::FORBIDDEN
            }
            AclError::NotFound => StatusCode::NOT_FOUND,
            AclError::Invalid(_) | AclError::Exists(_) | AclError::WasDeleted(_) => {
                StatusCode::BAD_REQUEST
            }
            AclError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        let code = match error {
            AclError::UnknownToken => Some(ErrorCode::UnknownToken),
            AclError::Denied => Some(ErrorCode::Denied),
            _ => None,
        };
        ApiError { code, ..ApiError::new(status, error.to_string()) }
    }
}
