//! Changes of this agent's services from before it knows the policy of its cluster. They are held
//! back, and their callers are checked at the join.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::StatusCode;
use parking_lot::MutexGuard;
use tidings_server::acl::Resource;
use tidings_server::checks::{CheckDefinition, Definition, Right, TooManyCallers, Unchecked};

use super::registering::{has_check, may_offer};
use crate::server::{ApiError, App, Caller};

/// What a request changes. `None` stands for the node.
#[derive(Clone, Copy)]
pub(super) enum Changed<'a> {
    Owner(Option<&'a str>),
    Service(&'a Definition),
    NewCheck(Option<&'a str>, &'a CheckDefinition),
    Check(&'a str),
}

/// The change has to be made while this exists.
pub(super) struct Turn<'a> {
    app: &'a App,
    service: Option<String>,
    _lock: MutexGuard<'a, ()>,
}

/// Precedes every change of a registration.
pub(super) fn begin<'a>(
    app: &'a App,
    caller: &Caller,
    changed: Changed<'_>,
) -> Result<Option<Turn<'a>>, ApiError> {
    if !caller.is_unchecked() {
        return Ok(None);
    }
    let lock = app.early_change.lock();
    let service = match changed {
        // The request will fail, and clients register again after its 404.
        Changed::Check(id) if !has_check(app, id) => {
            return Ok(Some(Turn { app, service: None, _lock: lock }));
        }
        Changed::Check(id) => app.registrar.service_of(id),
        Changed::Service(definition) => Some(definition.service.id.clone()),
        Changed::Owner(id) | Changed::NewCheck(id, _) => {
            id.filter(|id| !id.is_empty()).map(str::to_owned)
        }
    };
    let by = Unchecked { token: caller.token(), rights: needed(app, service.as_deref(), changed) };

    // The body of a request can arrive after the join.
    if *app.knows_policy.borrow() {
        check(app, &by)?;
    } else {
        app.registrar.hold(service.as_deref(), by).map_err(|TooManyCallers| {
            let text = "too many clients have changed this before the agent has joined its cluster";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
        })?;
    }
    Ok(Some(Turn { app, service, _lock: lock }))
}

/// Checks the changes that are held back, also those from before a restart.
pub(crate) async fn release_at_join(app: Arc<App>) {
    // The query returns after the step of the node that ends the join, and so after the policy.
    if app.node.joined().await.is_err() || app.node.query(|_, _| ()).await.is_err() {
        return;
    }
    app.acl.iter().for_each(|acl| acl.refresh());

    let _lock = app.early_change.lock();
    app.registrar.release(|by| check(&app, by).is_ok());
    app.knows_policy.send_replace(true);
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if let Some(service) = &self.service {
            self.app.registrar.forget_if_absent(service);
        }
    }
}

/// The rights for which `registering` asks.
fn needed(app: &App, service: Option<&str>, changed: Changed<'_>) -> BTreeSet<Right> {
    let name_of = |id: &str| app.registrar.service(id).map(|known| known.name);
    let mut rights = BTreeSet::from_iter(match service {
        Some(id) => name_of(id).map(Right::WriteService),
        None => Some(Right::WriteNode),
    });
    let checks = match changed {
        Changed::Service(Definition { service, checks }) => {
            rights.insert(Right::WriteService(service.name.clone()));
            &checks[..]
        }
        Changed::NewCheck(_, check) => std::slice::from_ref(check),
        Changed::Owner(_) | Changed::Check(_) => &[],
    };
    for (node, target) in checks.iter().filter_map(CheckDefinition::alias) {
        let own = target.filter(|_| node.is_none()).and_then(name_of);
        rights.insert(own.map_or(Right::ReadCatalog, Right::ReadService));
    }
    rights
}

fn check(app: &App, by: &Unchecked) -> Result<(), ApiError> {
    let Some(acl) = app.acl() else { return Ok(()) };
    let caller = Caller::passed_on(acl.resolve(by.token).ok_or_else(ApiError::unknown_token)?);
    by.rights.iter().try_for_each(|right| match right {
        Right::WriteNode => caller.write(Resource::Node, app.node.name()),
        Right::WriteService(name) => may_offer(app, &caller, name),
        Right::ReadService(name) => caller.read(Resource::Service, name),
        Right::ReadCatalog => {
            ApiError::unless(caller.sees_catalog(), "read on all nodes and services")
        }
    })
}
