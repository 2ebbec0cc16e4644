//! Policies, roles and tokens in a whole backup. Only a cluster that has none gets them back.

use std::path::Path;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde::de::IgnoredAny;
use tidings_server::backup::manifest::{ACL_FILE, Checksum, Manifest};
use tidings_server::failure::Failure;

use super::{Step, folder};
use crate::backup::{self, Extent};
use crate::client::Client;
use crate::input::read_json;
use crate::output::warn;
use crate::running::block_on;

pub(super) fn save(agent: &Client, folder: &Path) -> Result<Option<(Checksum, Extent)>, Failure> {
    let answer = block_on(agent.answer(Method::GET, "/v1/acl/roles", Bytes::new()))?;
    match answer.status {
        // The agent has no ACLs.
        StatusCode::NOT_IMPLEMENTED | StatusCode::NOT_FOUND => Ok(None),
        _ => {
            answer.into_body()?;
            let path = folder.join(ACL_FILE);
            let extent = backup::save_acl(agent, &path)?;
            Ok(Some((folder::checksum(&path)?, extent)))
        }
    }
}

/// Where ACLs exist, the old records could give back rights that were taken away since.
pub(super) fn plan<'a>(
    agent: &'a Client,
    manifest: &Manifest,
    folder: &Path,
    write: fn(&Client, &Path) -> Result<(), Failure>,
) -> Result<Vec<Step<'a>>, Failure> {
    if manifest.acl.is_none() {
        return Ok(Vec::new());
    }
    let path = folder.join(ACL_FILE);
    if !is_empty(agent)? {
        warn(&format!("the ACLs stay as they are: `tidings kv restore {path:?}` restores them"));
        return Ok(Vec::new());
    }
    Ok(vec![Step::new("write the ACLs", move || write(agent, &path))])
}

/// Whether the caller can see that the agent has only the built-in token and policy.
fn is_empty(agent: &Client) -> Result<bool, Failure> {
    for route in ["/v1/acl/policies", "/v1/acl/tokens"] {
        let answer = block_on(agent.answer(Method::GET, route, Bytes::new()))?;
        if !answer.status.is_success() || read_json::<Vec<IgnoredAny>>(&answer.body)?.len() > 1 {
            return Ok(false);
        }
    }
    Ok(true)
}
