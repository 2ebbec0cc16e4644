//! `/v1/query`: stores, lists, explains and runs prepared queries.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidings::services::Subject;
use tidings::services::lookup::CutOff;
use tidings_server::acl::{Resource, Rights};
use tidings_server::audit::{Action, Change};
use tidings_server::prepared::{Definition, QueryError};

use super::administrators::pass_on;
use super::selection::DESCRIBING_STEPS;
use super::shape;
use crate::server::Need::ByName;
use crate::server::message::body::json_body;
use crate::server::message::query::{Query, path_bytes};
use crate::server::message::staleness;
use crate::server::message::streamed;
use crate::server::request::audited::{Created, recording};
use crate::server::waiting::blocking::{self, Wait};
use crate::server::{ApiError, App, Caller, Claim, Routes, body_within, json, work};

/// A request that reads or runs a query.
struct Reading<'a> {
    app: &'a App,
    caller: &'a Caller,
    query: &'a Query,
}

/// The answer of `execute`. Only its instances are worth a type.
#[derive(Serialize)]
struct Executed<L> {
    #[serde(flatten)]
    rest: Value,
    #[serde(rename = "Nodes")]
    nodes: L,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    #[serde(rename = "ID")]
    id: String,
}

/// The pattern of a template takes time for each byte of a name.
const NAME_BYTES_MAX: usize = 4096;

pub(super) fn routes() -> Routes {
    let reads = Claim::Varies(claim_of_read);
    write_routes()
        .quick_get("/v1/query", ByName, reads, read)
        .quick_get("/v1/query/{*id}", ByName, reads, read)
        .compressed()
}

/// The query of another site comes from a copy, which has an age of its own.
fn claim_of_read(app: &App, uri: &Uri) -> Claim {
    match super::sites::other_site(app, &Query::parse(uri.query().unwrap_or_default())) {
        Some(_) => Claim::Relayed,
        None => Claim::Replica,
    }
}

pub(super) fn write_routes() -> Routes {
    Routes::new()
        .post("/v1/query", ByName, Claim::Spreads, save)
        .put("/v1/query/{*id}", ByName, Claim::Spreads, save)
        .delete("/v1/query/{*id}", ByName, Claim::Spreads, delete)
}

/// What follows `/v1/query/`: an ID, or a name with `execute` or `explain`.
pub(super) fn parts_of(path: &str) -> (String, Option<&str>) {
    let action = path.rsplit_once('/').filter(|(_, it)| ["execute", "explain"].contains(it));
    let (path, action) = action.map_or((path, None), |(path, action)| (path, Some(action)));
    (String::from_utf8_lossy(&path_bytes(path, "/v1/query/")).into_owned(), action)
}

/// A query that crosses between sites cannot have a token, because secrets stay in their site.
pub(super) fn parse(body: &[u8], crosses: bool) -> Result<Definition, ApiError> {
    let query = Definition::parse(body).map_err(invalid)?;
    match crosses && !query.token.is_empty() {
        true => Err(invalid("Token: expected none with ?dc; ask an agent of that site".to_owned())),
        false => Ok(query),
    }
}

async fn read(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
    head: Parts,
) -> Result<Response, ApiError> {
    let is_one_record = matches!(parts_of(head.uri.path()), (id, None) if !id.is_empty());
    let answer = async move {
        let reading = Reading { app: &app, caller: &caller, query: &query };
        match parts_of(head.uri.path()) {
            (id, None) => reading.list(&id).await,
            (name, Some(_)) if name.len() > NAME_BYTES_MAX => {
                Err(ApiError::too_large("name", name.len() as u64, NAME_BYTES_MAX))
            }
            (name, Some("explain")) => reading.explain(&name).await,
            (name, Some(_)) => reading.execute(&name, client(&head)).await,
        }
    };
    if is_one_record { answer.await } else { work::beside(answer).await }
}

async fn save(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
    method: Method,
    uri: Uri,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, BODY_BYTES_MAX, "query").await?;
    query.check_at(&app)?;
    let (id, new) = (id_in(&uri), parse(&body, caller.is_other_site())?);
    let changes = vec![Change::new(Action::Write, "query", &new.name)];

    let saved = match pass_on(&app, &caller, (method, &uri), &body).await? {
        Some(answer) if id.is_empty() => {
            serde_json::from_str(&answer).map_err(ApiError::internal)?
        }
        Some(_) => Saved { id: id.clone() },
        None => {
            let replaced = Some(&*id).filter(|id| !id.is_empty());
            let saved = app.queries.save(replaced, new, caller.rights()).await;
            Saved { id: saved.map_err(|error| refusal(&caller, error))? }
        }
    };
    if !id.is_empty() {
        return Ok(recording(().into_response(), changes));
    }

    let mut response = json(&saved, query.pretty())?;
    response.extensions_mut().insert(Created(saved.id));
    Ok(recording(response, changes))
}

async fn delete(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
    uri: Uri,
) -> Result<Response, ApiError> {
    query.check_at(&app)?;
    let id = id_in(&uri);
    let known = app.queries.table().get(&id).cloned();
    let deleted = known.map(|query| Change::new(Action::Delete, "query", &query.name));

    if pass_on(&app, &caller, (Method::DELETE, &uri), &[]).await?.is_none() {
        app.queries.delete(&id, caller.rights()).await.map_err(|error| refusal(&caller, error))?;
    }
    Ok(recording(().into_response(), Vec::from_iter(deleted)))
}

impl Reading<'_> {
    /// All queries, if the ID is empty.
    async fn list(&self, id: &str) -> Result<Response, ApiError> {
        let Reading { app, caller, query } = *self;
        query.check_at(app)?;
        let wait = Wait::parse(query)?;
        if id.is_empty() {
            wait.follow(app.catalog.queries(), |stored| stored.index).await?;
            let table = app.queries.table();
            let visible = table.all().filter(|it| caller.sees(Resource::Query, &it.name));
            return self.answer(table.index, &Vec::from_iter(visible.map(|it| it.shown())));
        }

        let index = wait.follow(app.catalog.subscribe(Subject::Query(id)), |index| *index).await?;
        let table = app.queries.table();
        let found = table.get(id).ok_or_else(|| refusal(caller, QueryError::NotFound))?;
        caller.read(Resource::Query, &found.name)?;
        self.answer(index, &[found.shown()])
    }

    async fn explain(&self, name: &str) -> Result<Response, ApiError> {
        let home = self.home()?;
        let found = self.app.queries.resolve(&home, name, &|site| self.rights_in(site)).await;
        let found = found.map_err(|error| refusal(self.caller, error))?;
        ApiError::unless(
            self.rights_in(&home).may_read(Resource::Query, &found.name),
            "query read",
        )?;
        self.answer(0, &with_meta(json!({ "Query": found.shown() })))
    }

    async fn execute(&self, name: &str, client: Option<IpAddr>) -> Result<Response, ApiError> {
        let (home, limit, queries) = (self.home()?, self.limit()?, &self.app.queries);
        let found = queries.run(&home, name, &|site| self.rights_in(site)).await;
        let found = found.map_err(|error| refusal(self.caller, error))?;
        if found.is_last_known && self.query.has("consistent") {
            return Err(CutOff.into());
        }
        let is_own = |site: &str| site.eq_ignore_ascii_case(self.app.datacenter());
        let own_age = staleness::age(self.app).filter(|_| is_own(&found.site));
        let (age, is_old) =
            (own_age.unwrap_or(found.age), own_age.is_some() || found.is_last_known);

        let mut instances =
            queries.arranged(&found, self.query.text("near").as_deref(), client).await?;
        self.caller.noting(!found.is_filtered);
        instances.truncate(limit);
        let mut rest = with_meta(json!({
            "Service": found.query.service.name,
            "DNS": found.query.dns,
            "Datacenter": found.site,
            "Failovers": found.failovers,
        }));
        rest["LastContact"] = json!(age.as_nanos() as u64);
        rest["KnownLeader"] = json!(!is_old);

        let pretty = self.query.pretty();
        let rendering = work::compute(move |meter| {
            let count =
                if meter.allows(instances.len() * DESCRIBING_STEPS) { instances.len() } else { 0 };
            let nodes = instances[..count]
                .iter()
                .map(|instance| shape::health_entry(&instance.unpack(), &found.site));
            meter.json(&Executed { rest: rest.clone(), nodes: streamed::list(nodes) }, pretty)
        });
        let mut response =
            (blocking::headers(0), json_body(rendering.await?.into())).into_response();
        let headers = response.headers_mut();
        headers.insert("x-consul-lastcontact", HeaderValue::from(age.as_millis() as u64));
        if is_old {
            blocking::mark_as_last_known(headers, age);
        }
        if self.query.has("cached") {
            headers.insert("x-cache", HeaderValue::from_static("MISS"));
        }
        Ok(response)
    }

    /// The site that stores the query.
    fn home(&self) -> Result<String, ApiError> {
        let named = self.query.text("dc").filter(|it| !it.is_empty());
        let home = named.unwrap_or_else(|| self.app.datacenter().to_owned());
        self.query.check_common(&home)?;
        Ok(home)
    }

    fn limit(&self) -> Result<usize, ApiError> {
        let text = self.query.text("limit").filter(|text| !text.is_empty());
        let limit = text.map_or(Ok(0), |text| text.parse::<i64>());
        let limit = limit.map_err(|_| ApiError::bad("Bad limit: expected a number"))?;
        Ok(usize::try_from(limit).ok().filter(|it| *it > 0).unwrap_or(usize::MAX))
    }

    fn rights_in(&self, site: &str) -> Arc<Rights> {
        if site.eq_ignore_ascii_case(self.app.datacenter()) {
            return Arc::clone(self.caller.rights());
        }
        let there = self.caller.in_site(self.app, site);
        there.map_or_else(|_| Rights::none(), |caller| Arc::clone(caller.rights()))
    }

    fn answer(&self, index: u64, body: &impl Serialize) -> Result<Response, ApiError> {
        Ok((staleness::headers(self.app, index), json(body, self.query.pretty())?).into_response())
    }
}

/// Consul repeats its headers in these bodies.
fn with_meta(mut body: Value) -> Value {
    (body["Index"], body["LastContact"]) = (json!(0), json!(0));
    (body["KnownLeader"], body["ConsistencyLevel"]) = (json!(true), json!("stale"));
    body
}

fn id_in(uri: &Uri) -> String {
    String::from_utf8_lossy(&path_bytes(uri.path(), "/v1/query/")).into_owned()
}

/// It decides only the order of the instances, so a client may claim any address.
fn client(head: &Parts) -> Option<IpAddr> {
    let forwarded = head.headers.get("x-forwarded-for").and_then(|it| it.to_str().ok());
    let claimed = forwarded.and_then(|it| it.split(',').next()?.trim().parse().ok());
    claimed.or(head.extensions.get().map(SocketAddr::ip))
}

fn invalid(why: String) -> ApiError {
    ApiError::bad(format!("Invalid prepared query: {why}"))
}

fn refusal(caller: &Caller, error: QueryError) -> ApiError {
    match error {
        QueryError::Invalid(why) => invalid(why),
        QueryError::NotFound => ApiError::new(StatusCode::NOT_FOUND, "Query not found"),
        QueryError::Denied(right) => {
            ApiError::denied_because(format!("expected a token with {right}"))
        }
        QueryError::Unavailable(why) => ApiError::internal(why),
        QueryError::CutOff => CutOff.into(),
        QueryError::Node(error) => error.into(),
        QueryError::Site(error) => super::sites::failure(caller, error),
    }
}

/// A longer request is refused.
const BODY_BYTES_MAX: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use tidings_server::prepared::trial;

    use crate::server::mutations;

    #[test]
    fn whatever_mutation_of_the_corpus_is_accepted_is_stored_and_shown_unchanged() {
        let accepted = mutations::of("prepared_query", 2000).filter(|body| trial(body)).count();
        assert!(accepted > 200, "{accepted}");
    }
}
