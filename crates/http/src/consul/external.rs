//! `/v1/catalog/register` and `/v1/catalog/deregister`: nodes that run no agent, with their services
//! and checks. A deregistration can also concern a failed member.

pub mod trials;

use std::net::IpAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use axum::response::Response;
use tidings::services::{Check, ExternalNode, Health, Registration, Weights};
use tidings::{Member, Service};
use tidings_server::acl::Resource;
use tidings_server::audit::{Action, Change};
use tidings_server::checks::{Source, check_namespace, named_ports, service_port};
use tidings_server::document::Fields;
use tidings_server::document::go_types::{CONNECT, DEFINITION, PROXY, Type};

use super::administrators::pass_on;
use super::registering::{External, may_offer};
use crate::server::Need::ByName;
use crate::server::leave::end_sessions;
use crate::server::message::query::Query;
use crate::server::request::audited::recording;
use crate::server::{ApiError, App, Caller, Claim, Routes, body_within, json};

/// Bytes of a request. A longer one is refused.
const BODY_BYTES_MAX: usize = 256 * 1024;

pub(super) fn routes() -> Routes {
    Routes::new().put("/v1/catalog/register", ByName, Claim::Spreads, register).put(
        "/v1/catalog/deregister",
        ByName,
        Claim::Spreads,
        deregister,
    )
}

async fn register(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, BODY_BYTES_MAX, "request").await?;
    if let Some(answer) = super::sites::change_catalog(&app, &caller, &uri, &body).await {
        return answer;
    }
    let (node, fields) = request(&app, &uri, &body)?;
    let registration = addition(node.clone(), &fields)?;
    may_register(&app, &caller, &node, &fields)?;

    if pass_on(&app, &caller, (Method::PUT, &uri), &body).await?.is_none() {
        app.node.services().external().register(registration).await?;
    }
    Ok(recording(json(&true, false)?, registered(&node, &fields).map_err(ApiError::bad)?))
}

/// Removes a service, or else a check, or else the whole node.
async fn deregister(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, BODY_BYTES_MAX, "request").await?;
    if let Some(answer) = super::sites::change_catalog(&app, &caller, &uri, &body).await {
        return answer;
    }
    let (node, fields) = request(&app, &uri, &body)?;
    let external = app.node.services().external();
    let ids = removal(&fields)?;
    let failed = external.failed_member(&node);
    let known = match &failed {
        Some(member) => External::of_member(&app, &caller, member),
        None => External::new(&app, &caller, &node),
    };
    let verdict = match &ids {
        (Some(id), _) => known.may_change_service(id),
        (None, Some(id)) => known.may_change_check(id),
        (None, None) => None,
    };
    // As in Consul, the right to a node is enough to clean it up.
    known.may_change_node().or_else(|refusal| verdict.unwrap_or(Err(refusal)))?;

    if let Some(member) = &failed {
        may_clean_up(&app, &caller, member, &ids).await?;
    }

    if pass_on(&app, &caller, (Method::PUT, &uri), &body).await?.is_none() {
        match &ids {
            (Some(id), _) => external.deregister_service(&node, id).await?,
            (None, Some(id)) => external.deregister_check(&node, id).await?,
            (None, None) if let Some(member) = &failed => {
                app.node.force_leave(&member.name, false).await?;
                end_sessions(&app, vec![member.name.clone()]).await;
            }
            (None, None) => {
                external.deregister_node(&node).await?;
                end_sessions(&app, known.host.iter().map(|host| host.name.clone()).collect()).await;
            }
        }
    }

    let deleted = match &ids {
        (Some(id), _) => Change::new(Action::Delete, "service", format!("{node}/{id}")),
        (None, Some(id)) => Change::new(Action::Delete, "check", format!("{node}/{id}")),
        (None, None) => Change::new(Action::Delete, "node", &node),
    };
    Ok(recording(json(&true, false)?, vec![deleted]))
}

/// What a deregistration needs in addition if its node is a failed member.
async fn may_clean_up(
    app: &App,
    caller: &Caller,
    member: &Member,
    ids: &(Option<String>, Option<String>),
) -> Result<(), ApiError> {
    match ids {
        // The removal of a whole member changes who counts for a majority.
        (None, None) => {
            caller.write(Resource::Operator, "")?;
            // Another site has checked only its client's rights to the catalog.
            ApiError::unless(!caller.is_other_site(), "operator write in the member's own site")?;
        }
        (None, Some(check)) if check == "serfHealth" => {
            return Err(ApiError::bad(
                "serfHealth is part of a member: expected no CheckID, or `tidings force-leave`, \
                 to remove the whole member",
            ));
        }
        _ => {}
    }

    // A script that removes failed nodes would otherwise make each side of a cut a majority.
    if app.node.services().external().may_be_cut_off().await? {
        let text = format!(
            "{:?} may be running, because this agent may be isolated: ask another agent, or run \
             `tidings force-leave` if the member is gone",
            member.name
        );
        return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text));
    }
    Ok(())
}

/// What the audit log says about a registration.
fn registered(node: &str, fields: &Fields) -> Result<Vec<Change>, String> {
    let written = |kind, id: String| Change::new(Action::Write, kind, format!("{node}/{id}"));
    let offered = fields.object("Service")?.as_ref().map(service).transpose()?;

    let mut changes = vec![Change::new(Action::Write, "node", node)];
    changes.extend(offered.map(|service| written("service", service.id)));
    changes.extend(checks(node, fields)?.into_iter().map(|(_, check)| written("check", check.id)));
    Ok(changes)
}

/// As in Consul, a registration that leaves the node as it is needs no right to the node.
fn may_register(app: &App, caller: &Caller, name: &str, fields: &Fields) -> Result<(), ApiError> {
    let bad = |why: String| ApiError::bad(why);
    let offered = fields.object("Service").map_err(bad)?;
    let offered = offered.as_ref().map(service).transpose().map_err(bad)?;
    let (node, checks) = (node(name, fields).map_err(bad)?, checks(name, fields).map_err(bad)?);
    let keeps_node = fields.flag("SkipNodeUpdate").map_err(bad)?;

    let known = External::new(app, caller, name);
    let before = known.host.as_ref().and_then(|host| host.external.as_ref());
    let stays = before.is_some_and(|before| keeps_node || node == **before);
    if !stays || offered.is_none() && checks.is_empty() {
        known.may_change_node()?;
    }
    if let Some(service) = &offered {
        may_offer(app, caller, &service.name)?;
        known.may_change_service(&service.id).transpose()?;
    }
    for (owner, check) in &checks {
        known.may_change_check(&check.id).transpose()?;
        if offered.as_ref().is_none_or(|service| owner.as_ref() != Some(&service.id)) {
            let verdict = owner.as_ref().and_then(|id| known.may_change_service(id));
            verdict.unwrap_or_else(|| known.may_change_node())?;
        }
    }
    Ok(())
}

fn request(app: &App, uri: &Uri, body: &[u8]) -> Result<(String, Fields), ApiError> {
    let request = parse(body, app.datacenter())?;
    Query::parse(uri.query().unwrap_or_default()).check_at(app)?;
    Ok(request)
}

/// The name of the node, and all fields.
fn parse(body: &[u8], own_datacenter: &str) -> Result<(String, Fields), ApiError> {
    let fields = Fields::parse(body).map_err(ApiError::bad)?;
    let Some(node) = fields.text("Node").map_err(ApiError::bad)? else {
        return Err(ApiError::bad(fields.refuse("Node", "the name of the node")));
    };
    let datacenter = fields.text("Datacenter").map_err(ApiError::bad)?;
    if let Some(other) = datacenter.filter(|name| !name.eq_ignore_ascii_case(own_datacenter)) {
        let text = format!("No path to datacenter: {other:?} is not {own_datacenter:?}");
        return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text));
    }
    check_namespace(&fields, Source::Http).map_err(ApiError::bad)?;
    ignore(&fields, &["WriteRequest", "Token"]); // some clients repeat their token here
    Ok((node, fields))
}

fn addition(node: String, fields: &Fields) -> Result<Registration, ApiError> {
    let registration = registration(node, fields).map_err(ApiError::bad)?;
    ignore(fields, &["Locality"]);
    refuse_unknown(fields, "a registration")?;
    Ok(registration)
}

/// The ids of the service and of the check.
fn removal(fields: &Fields) -> Result<(Option<String>, Option<String>), ApiError> {
    let id = |name| fields.text(name).map_err(ApiError::bad);
    let ids = (id("ServiceID")?, id("CheckID")?);
    ignore(fields, &["Address"]);
    // Without this, a misspelt `ServiceID` would remove the whole node.
    refuse_unknown(fields, "a deregistration")?;
    Ok(ids)
}

fn node(name: &str, fields: &Fields) -> Result<ExternalNode, String> {
    let mut node = ExternalNode::new(name, address(fields)?);
    node.id = fields.text("ID")?.unwrap_or_default();
    let groups = node.id.split('-').map(str::len);
    let is_hex = node.id.chars().all(|c| c == '-' || c.is_ascii_hexdigit());
    if !(node.id.is_empty() || is_hex && groups.eq([8, 4, 4, 4, 12])) {
        return Err(fields.refuse("ID", "a UUID"));
    }
    (node.tagged_addresses, node.meta) = (fields.map("TaggedAddresses")?, fields.map("NodeMeta")?);
    Ok(node)
}

fn registration(name: String, fields: &Fields) -> Result<Registration, String> {
    let mut registration = Registration::new(node(&name, fields)?);
    if fields.flag("SkipNodeUpdate")? {
        registration = registration.keep_node();
    }
    if let Some(own) = fields.object("Service")? {
        registration = registration.service(service(&own)?);
    }
    for (service, check) in checks(&name, fields)? {
        registration = registration.check(service.as_deref(), check);
    }
    Ok(registration)
}

/// Each with the id of its service.
fn checks(name: &str, fields: &Fields) -> Result<Vec<(Option<String>, Check)>, String> {
    let mut checks = Vec::new();
    for own in [fields.objects("Check")?, fields.objects("Checks")?].concat() {
        if own.text("Node")?.is_some_and(|node| node.to_lowercase() != name.to_lowercase()) {
            return Err(own.refuse("Node", "the node of the registration"));
        }
        checks.push((own.text("ServiceID")?, check(&own)?));
    }
    Ok(checks)
}

fn service(fields: &Fields) -> Result<Service, String> {
    let Some(name) = fields.text("Service")? else {
        return Err(fields.refuse("Service", "the name of the service"));
    };
    check_namespace(fields, Source::Http)?;
    let id = fields.text("ID")?.unwrap_or_else(|| name.clone());
    let mut service = Service::new(name, service_port(fields, Source::Http)?).id(id);
    (service.tags, service.meta) = (fields.texts("Tags")?, fields.map("Meta")?);
    service.ports = named_ports(fields);
    service.address = address(fields)?;
    let tagged = fields.object("TaggedAddresses")?.map(|all| all.members()).transpose()?;
    for (tag, own) in tagged.into_iter().flatten() {
        service.tagged_addresses.insert(tag, (address(&own)?, own.number("Port")?.unwrap_or(0)));
        own.note_unused("a tagged address", "");
    }
    // Go's client sends two zeros if it has no weights.
    if let Some(weights) = fields.object("Weights")?.filter(|_| fields.is_set("Weights")) {
        let weight = |name| Ok::<u16, String>(weights.number(name)?.unwrap_or(1));
        service.weights = Weights { passing: weight("Passing")?, warning: weight("Warning")? };
        weights.note_unused("Weights", "");
    }
    service.kind = fields.text("Kind")?.unwrap_or_default();
    service.enable_tag_override = fields.flag("EnableTagOverride")?;
    service.proxy = as_given(fields, "Proxy", PROXY)?;
    service.connect = as_given(fields, "Connect", CONNECT)?;
    ignore(fields, &["CreateIndex", "ModifyIndex", "ContentHash", "Datacenter", "Locality"]);
    ignore(fields, &["SocketPath"]); // beside `Port`
    fields.note_unused("a service", "");
    Ok(service)
}

fn check(fields: &Fields) -> Result<Check, String> {
    check_namespace(fields, Source::Http)?;
    let name = fields.text("Name")?;
    let Some(id) = fields.text("CheckID")?.or(name.clone()) else {
        return Err(fields.refuse("CheckID", "an ID or a name for the check"));
    };
    let health = match fields.text("Status")?.as_deref() {
        None | Some("unknown" | "maintenance") => Some(Health::Critical),
        Some(status) => Health::parse(status),
    };
    let definition = fields.object("Definition")?;
    let is_defined = |kind: &&str| definition.as_ref().is_some_and(|it| it.is_set(kind));
    let kind = ["http", "tcp", "udp", "grpc", "ttl"].into_iter().find(is_defined);
    let check = Check {
        id,
        name: name.unwrap_or_default(),
        health: health.ok_or_else(|| fields.refuse("Status", "passing, warning or critical"))?,
        notes: fields.text("Notes")?.unwrap_or_default(),
        kind: fields.text("Type")?.or(kind.map(str::to_owned)).unwrap_or_default(),
        output: fields.text("Output")?.unwrap_or_default(),
        definition: as_given(fields, "Definition", DEFINITION)?,
    };
    ignore(fields, &["ServiceName", "ServiceTags", "CreateIndex", "ModifyIndex"]);
    fields.note_unused("a check", "");
    Ok(check)
}

/// The field `Address`, or nothing.
fn address(fields: &Fields) -> Result<String, String> {
    let address = fields.text("Address")?.unwrap_or_default();
    let ip = address.trim_matches(['[', ']']).parse::<IpAddr>();
    if ip.is_ok_and(|ip| ip.to_canonical().is_unspecified()) {
        return Err(fields.refuse("Address", "an address that clients can reach"));
    }
    Ok(address)
}

/// An object as JSON, or nothing if it says nothing. In another spelling, a definition that release
/// 0.9 has stored would count as changed when it is repeated, and would lose its results.
fn as_given(fields: &Fields, name: &str, kind: Type) -> Result<String, String> {
    fields.typed_object(name, kind); // notes its flaws
    let is_set = fields.object(name)?.is_some() && fields.is_set(name);
    Ok(fields.value(name).filter(|_| is_set).map(|value| value.to_string()).unwrap_or_default())
}

/// Accepts fields that Consul ignores too, such as those of an answer that a client sends back.
fn ignore(fields: &Fields, names: &[&str]) {
    names.iter().for_each(|name| drop(fields.value(name)));
}

/// Fails if any object of the request has a field that is set and was not read.
fn refuse_unknown(fields: &Fields, what: &str) -> Result<(), ApiError> {
    fields.note_unused(what, "");
    fields.refuse_flaws().map_err(|flaw| ApiError::bad(format!("nothing was changed: {flaw}")))?;
    match fields.warnings().first() {
        Some(first) => {
            Err(ApiError::bad(format!("nothing was changed, because otherwise {first}")))
        }
        None => Ok(()),
    }
}
