//! Who may change services and checks. A change also needs the right to whatever it replaces.

use std::sync::Arc;

use tidings::Member;
use tidings::services::{Catalog, Host, PackedInstance};
use tidings_server::acl::Resource;
use tidings_server::checks::CheckDefinition;

use crate::server::{ApiError, App, Caller};

/// An external node as it is registered now.
pub(super) struct External<'a> {
    caller: &'a Caller,
    name: &'a str,
    pub(super) host: Option<Arc<Host>>,
    catalog: &'a Catalog,
}

/// Lookups ignore the case, so a new spelling would get the clients of the known ones.
pub(super) fn may_offer(app: &App, caller: &Caller, name: &str) -> Result<(), ApiError> {
    if caller.rights().may_write_tree(Resource::Service, "") {
        return Ok(());
    }
    caller.write(Resource::Service, name)?;
    let listing = app.catalog.packed(name);
    if listing.named(name).next().is_some() {
        return Ok(());
    }
    listing.instances.iter().try_for_each(|it| caller.write(Resource::Service, it.service.name()))
}

/// The service of this agent with this id, if there is one, or without an id the node.
pub(super) fn may_change(app: &App, caller: &Caller, id: Option<&str>) -> Result<(), ApiError> {
    // The registrar takes the empty id for the node.
    let Some(id) = id.filter(|id| !id.is_empty()) else {
        return caller.write(Resource::Node, app.node.name());
    };
    if caller.rights().may_write_tree(Resource::Service, "") {
        return Ok(());
    }
    app.registrar.service(id).map_or(Ok(()), |it| caller.write(Resource::Service, it.name))
}

/// An unknown check passes, because clients register again after its 404.
pub(super) fn may_change_check(app: &App, caller: &Caller, id: &str) -> Result<(), ApiError> {
    let service = app.registrar.service_of(id);
    may_change(app, caller, service.as_deref())
        .or_else(|it| if has_check(app, id) { Err(it) } else { Ok(()) })
}

pub(super) fn has_check(app: &App, id: &str) -> bool {
    app.registrar.service_of(id).is_some()
        || app.registrar.checks_of(None).iter().any(|it| it.check.id == id)
}

/// An alias check shows the health of its target.
pub(super) fn may_define(
    app: &App,
    caller: &Caller,
    check: &CheckDefinition,
) -> Result<(), ApiError> {
    may_change_check(app, caller, &check.id)?;
    let Some((node, service)) = check.alias() else { return Ok(()) };
    match service.filter(|_| node.is_none()).and_then(|id| app.registrar.service(id)) {
        Some(own) => caller.read(Resource::Service, own.name),
        None => ApiError::unless(caller.sees_catalog(), "read on all nodes and services"),
    }
}

impl<'a> External<'a> {
    pub(super) fn new(app: &'a App, caller: &'a Caller, name: &'a str) -> External<'a> {
        External { caller, name, host: app.catalog.external_host(name), catalog: &app.catalog }
    }

    /// A failed member can be cleaned up like an external node.
    pub(super) fn of_member(app: &'a App, caller: &'a Caller, member: &'a Member) -> External<'a> {
        let instances = app.catalog.packed_on_node(member.id);
        let host = instances.first().map(|instance| Arc::clone(&instance.host));
        External { caller, name: &member.name, host, catalog: &app.catalog }
    }

    /// The known node may have the name in another case.
    pub(super) fn may_change_node(&self) -> Result<(), ApiError> {
        self.caller.write(Resource::Node, self.name)?;
        self.host.iter().try_for_each(|host| self.caller.write(Resource::Node, &host.name))
    }

    /// `None` if the node has no such service.
    pub(super) fn may_change_service(&self, id: &str) -> Option<Result<(), ApiError>> {
        let instance = self.catalog.packed_instance(self.host.as_ref()?.id, id)?;
        Some(self.may_change_instance(&instance))
    }

    /// `None` if the node has no such check.
    pub(super) fn may_change_check(&self, id: &str) -> Option<Result<(), ApiError>> {
        let host = self.host.as_ref()?;
        if host.checks.iter().any(|check| check.id == id) {
            return Some(self.may_change_node());
        }

        let has_check =
            |instance: &Arc<PackedInstance>| instance.service.results().any(|(own, _)| own == id);
        let instance = match host.external {
            Some(_) => self.catalog.packed_with_check(host, id)?,
            None => self.catalog.packed_on_node(host.id).into_iter().find(has_check)?,
        };
        Some(self.may_change_instance(&instance))
    }

    fn may_change_instance(&self, instance: &PackedInstance) -> Result<(), ApiError> {
        self.caller.write(Resource::Service, instance.service.name())
    }
}
