//! Reads the body of `/v1/session/create`.

use std::time::Duration;

use serde::de::{Error, IgnoredAny, MapAccess};
use serde_json::Value;
use tidings_consensus::limits::{TTL_MAX, TTL_MIN};
use tidings_consensus::model::{Behavior, SessionSpec};
use tidings_proto::base::searched::INVALID_TTL;
use tidings_server::text::unmarked;
use tidings_settings::duration;

use super::Refusal;
use crate::consul::json::{AnyCase, Object, only_default, or_default, short};

/// The check that fails when its node does.
pub(crate) const NODE_IS_ALIVE: &str = "serfHealth";
const LOCK_DELAY_DEFAULT: Duration = Duration::from_secs(15);
/// A lower number is a lock delay in seconds, and any other one in nanoseconds.
const NANOSECONDS_FROM: u64 = 1000;

/// A session without a `Node` belongs to `own_node`.
pub fn parse(body: &[u8], own_node: &str) -> Result<SessionSpec, Refusal> {
    let asked: Option<AnyCase<Asked>> = match unmarked(body).trim_ascii() {
        [] => None,
        body => serde_json::from_slice(body)
            .map_err(|error| Refusal::Malformed(format!("Request decode failed: {error}")))?,
    };
    let AnyCase(asked) = asked.unwrap_or_default();
    let behavior = match asked.behavior.as_str() {
        "" | "release" => Behavior::Release,
        "delete" => Behavior::Delete,
        other => {
            let text = format!("Behavior {:?}: expected release or delete", short(other));
            return Err(Refusal::Malformed(text));
        }
    };
    // As in Consul, the older field `Checks` removes the default only if it is empty.
    let mut node_checks = match (asked.node_checks, &asked.checks) {
        (Some(checks), _) => checks,
        (None, Some(checks)) if checks.is_empty() => Vec::new(),
        (None, _) => vec![NODE_IS_ALIVE.to_owned()],
    };
    node_checks.extend(asked.checks.unwrap_or_default());
    let mut service_checks: Vec<_> = asked.service_checks.into_iter().map(|it| it.0.id).collect();
    let follows_node = node_checks.iter().chain(&service_checks).any(|id| id == NODE_IS_ALIVE);
    for checks in [&mut node_checks, &mut service_checks] {
        checks.retain(|id| id != NODE_IS_ALIVE);
        checks.sort();
        checks.dedup();
    }
    Ok(SessionSpec {
        name: asked.name,
        node: if asked.node.is_empty() { own_node.to_owned() } else { asked.node },
        follows_node,
        node_checks,
        service_checks,
        ttl: ttl(&asked.ttl)?,
        ttl_text: asked.ttl,
        lock_delay: asked.lock_delay.unwrap_or(LOCK_DELAY_DEFAULT),
        behavior,
    })
}

#[derive(Default)]
struct Asked {
    name: String,
    node: String,
    behavior: String,
    ttl: String,
    lock_delay: Option<Duration>,
    checks: Option<Vec<String>>,
    node_checks: Option<Vec<String>>,
    service_checks: Vec<AnyCase<ServiceCheck>>,
}

#[derive(Default)]
struct ServiceCheck {
    id: String,
}

impl Object for Asked {
    fn read<'de, A: MapAccess<'de>>(&mut self, name: &str, from: &mut A) -> Result<(), A::Error> {
        match name {
            "name" => self.name = or_default(from)?,
            "node" => self.node = or_default(from)?,
            "behavior" => self.behavior = or_default(from)?,
            "ttl" => self.ttl = or_default(from)?,
            "checks" => self.checks = Some(or_default(from)?),
            "nodechecks" => self.node_checks = from.next_value()?,
            "servicechecks" => self.service_checks = or_default(from)?,
            "lockdelay" => {
                let expected = || A::Error::custom("expected a duration such as \"15s\"");
                let given: Option<Value> = from.next_value()?;
                self.lock_delay =
                    given.map(|it| lock_delay(&it).ok_or_else(expected)).transpose()?;
            }
            "namespace" | "partition" => only_default(from)?,
            // Clients send whole sessions, with their IDs and indexes.
            _ => _ = from.next_value::<IgnoredAny>()?,
        }
        Ok(())
    }
}

impl Object for ServiceCheck {
    fn read<'de, A: MapAccess<'de>>(&mut self, name: &str, from: &mut A) -> Result<(), A::Error> {
        match name {
            "id" => self.id = or_default(from)?,
            "namespace" => only_default(from)?,
            _ => _ = from.next_value::<IgnoredAny>()?,
        }
        Ok(())
    }
}

fn lock_delay(given: &Value) -> Option<Duration> {
    let fraction = || given.as_f64().filter(|number| *number >= 0.0).map(|number| number as u64);
    let delay = match given.as_u64().or_else(fraction) {
        Some(seconds @ ..NANOSECONDS_FROM) => Duration::from_secs(seconds),
        Some(nanoseconds) => Duration::from_nanos(nanoseconds),
        None => duration::parse(given.as_str()?)?,
    };
    // Clients read it back as a signed number of nanoseconds.
    i64::try_from(delay.as_nanos()).is_ok().then_some(delay)
}

fn ttl(text: &str) -> Result<Option<Duration>, Refusal> {
    match duration::parse(text) {
        None if text.is_empty() => Ok(None),
        Some(Duration::ZERO) => Ok(None),
        Some(ttl) if (TTL_MIN..=TTL_MAX).contains(&ttl) => Ok(Some(ttl)),
        _ => Err(Refusal::Ttl(format!(
            "{INVALID_TTL} '{}', must be between [{}={}]",
            short(text).escape_debug(),
            duration::show(TTL_MIN),
            duration::show(TTL_MAX)
        ))),
    }
}
