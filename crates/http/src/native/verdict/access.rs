//! Gathers the facts about TLS, policies, enrolment and the audit log.

use std::time::Duration;

use tidings_server::acl::KEYSPACE;
use tidings_server::os;
use tidings_server::verdict::facts::Access;

use crate::server::{ApiError, App};

/// A new agent has so long to receive the policies.
const FIRST_SYNC: Duration = Duration::from_secs(5);

pub(super) async fn known(app: &App) -> Result<Access, ApiError> {
    let (tls, now_ms) = (app.tls.health(), os::unix_ms());
    let ending = tls.as_ref().filter(|it| it.expires_soon(now_ms));
    let acl = app.acl.as_ref().map(|acl| acl.health());
    let ignores_acl = acl.is_none()
        && !app.about.is_acl_chosen
        && app
            .node
            .query(|view, _| view.entries(KEYSPACE, b"").any(|it| it.value.is_some()))
            .await?;
    Ok(Access {
        is_tls_early: tls.as_ref().is_some_and(|it| it.is_early(now_ms)),
        tls_left: ending.map(|it| Duration::from_millis(it.expires_ms.saturating_sub(now_ms))),
        tls_refused: tls.and_then(|it| it.refused),
        ignores_acl,
        lacks_acl: acl.is_some_and(|it| !it.has_copy) && app.about.started.elapsed() > FIRST_SYNC,
        acl_unreadable: acl.map_or(0, |it| it.unreadable),
        acl_duplicates: acl.map_or(0, |it| it.duplicates),
        renewal_fault: app.enrolment.trouble(),
        issuer_obstacle: app.enrolment.obstacle(&app.node).await,
        audit_fault: app.audit.health().and_then(|it| it.fault),
    })
}
