//! The members of the cluster, in the form that Serf's clients read.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use serde::Serialize;
use tidings::{Member, Status};
use tidings_proto::membership::facts::PROTOCOL;
use tidings_server::acl::Resource;

use super::filter::{self, Element};
use super::shape::uuid;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json, releases};

/// Clients compare this with versions of Consul, so our own is only its build metadata. Nomad runs
/// jobs with services from 1.8.0 on, and takes metadata that contains "ent" for Consul Enterprise.
pub(super) const VERSION: &str = concat!("1.8.0+tidings.", env!("CARGO_PKG_VERSION"));

#[derive(Clone, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct MemberRecord {
    name: String,
    addr: IpAddr,
    port: u16,
    tags: BTreeMap<String, String>,
    status: u8,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

/// `/v1/agent/members`. With `wan` it lists the gateways, and without any, all members as such.
pub(super) async fn members(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let filtered = |records| filter::apply(&query, Element::Member, records, MemberRecord::clone);
    // Consul takes every value as true, except an empty one.
    let wan = query.bytes("wan").is_some_and(|value| !value.is_empty());
    if wan && app.node.sites().has_gateways() {
        return json(&filtered(pool(&app, &caller).await?).await?, query.pretty());
    }
    let (members, datacenter) = (app.node.members(), app.datacenter());
    let record = |(member, release): (&Member, Option<String>)| {
        let record = MemberRecord::new(member, release, datacenter);
        if wan {
            MemberRecord { name: format!("{}.{datacenter}", member.name), ..record }
        } else {
            record
        }
    };
    let visible = members.iter().filter(|it| caller.sees(Resource::Node, &it.name));
    let visible = Vec::from_iter(visible);
    let releases = releases::announced(&app.node, &visible);
    let records = Vec::from_iter(visible.into_iter().zip(releases).map(record));
    json(&filtered(records).await?, query.pretty())
}

/// The gateways of all sites whose nodes the caller sees there.
async fn pool(app: &App, caller: &Caller) -> Result<Vec<MemberRecord>, ApiError> {
    let lost = |_| ApiError::internal("No path to the gateways: `tidings sites` says why");
    let mut records = Vec::new();
    for site in app.node.sites().list().await.map_err(lost)? {
        let there = caller.in_site(app, &site.name)?;
        for gateway in site.gateways {
            let node = gateway.name.rsplit_once('.').map_or("", |(node, _)| node);
            if caller.noting(there.rights().may_read(Resource::Node, node)) {
                let tidings::sites::PoolMember { id, name, addr, status, .. } = gateway;
                // Consul's tools take the members of its pool for servers.
                let tags = [("role".to_owned(), "consul".to_owned())].into();
                let (incarnation, confirmed, suppressed, protocol) = (0, true, false, PROTOCOL);
                let member = Member {
                    id,
                    name,
                    addr,
                    tags,
                    status,
                    incarnation,
                    confirmed,
                    suppressed,
                    protocol,
                    run: 0,
                };
                records.push(MemberRecord::new(&member, None, &site.name));
            }
        }
    }
    Ok(records)
}

impl MemberRecord {
    /// Adds the tags that Consul's tools read. The member's own tags of these names stay.
    pub(super) fn new(member: &Member, release: Option<String>, datacenter: &str) -> MemberRecord {
        // Nomad expects a colon, after which Consul has its revision.
        let build = match release {
            Some(release) => format!("1.8.0+tidings.{release}:"),
            None if member.protocol == PROTOCOL => format!("{VERSION}:"),
            None => "unknown".to_owned(),
        };
        let mut tags = member.tags.clone();
        for (name, value) in [
            ("build", build.as_str()),
            ("dc", datacenter),
            ("id", &uuid(member.id.as_u128())),
            ("role", "node"),
            ("segment", ""),
            ("vsn", &member.protocol.to_string()),
        ] {
            tags.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
        MemberRecord {
            name: member.name.clone(),
            addr: member.addr.ip(),
            port: member.addr.port(),
            tags,
            status: match member.status {
                Status::Alive | Status::Suspect => 1,
                Status::Leaving => 2,
                Status::Left => 3,
                Status::Failed => 4,
            },
            protocol_min: 1,
            protocol_max: 1,
            protocol_cur: 1,
            delegate_min: 1,
            delegate_max: 1,
            delegate_cur: 1,
        }
    }
}
