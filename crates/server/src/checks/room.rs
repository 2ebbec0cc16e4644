//! Calculates the memory that registrations take, and refuses those for which the node has no room.
//!
//! They share the limit of the entries of services. The figures include what a start needs to load
//! them again.

use tidings::services::PackedService;
use tidings::watch::Alarm;
use tidings::{Error, Node, Service};
use tidings_proto::io::CommandError;
use tidings_proto::state::memory::of_instance;
use tidings_proto::state::room::Occupancy;
use tokio::sync::watch;

use super::state::State;
use super::{CheckDefinition, Defined, Probe, Registrar, Saved};

/// Room for a registration whose entry the node does not count yet. Dropping it frees the room.
#[must_use]
pub struct Reservation<'a> {
    registrar: &'a Registrar,
    bytes: usize,
}

impl Registrar {
    /// Reserves room for a service and these checks. What is no larger than that which it replaces
    /// always passes.
    pub async fn reserve(
        &self,
        service: Option<&Service>,
        checks: &[CheckDefinition],
    ) -> Result<Reservation<'_>, Error> {
        let bytes = growth(&self.state(), service, checks);
        if bytes == 0 {
            return Ok(Reservation { registrar: self, bytes });
        }

        // The node learns of registrations a moment later, so the present figure replaces its own.
        let asked = self.node.query(|view, _| (view.service_memory(), view.registered_memory()));
        let (Occupancy { what, used, max }, registered) = asked.await?;
        {
            let mut state = self.state();
            if used - registered + state.memory() + state.reserved + bytes <= max {
                state.reserved += bytes;
                return Ok(Reservation { registrar: self, bytes });
            }
        }

        self.node.raise_alarm(Alarm::Full { what, max }).await;
        Err(Error::Refused(CommandError::Full { what, max }))
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.registrar.state().reserved -= self.bytes;
    }
}

/// The memory of the registrations with which an agent starts.
pub fn memory_at_start(saved: &Saved, files: &Defined) -> usize {
    let of_saved = saved.records.iter().map(|(id, record)| {
        let checks: usize = record.checks.iter().map(|check| of_check(check)).sum();
        checks + record.service.as_ref().map_or(0, |service| of_service(id, service))
    });
    let of_files = files.services.iter().map(|(id, definition)| {
        let checks: usize = definition.checks.iter().map(of_check).sum();
        checks + of_service(id, &PackedService::new(&definition.service))
    });
    of_saved.chain(of_files).chain(files.checks.iter().map(of_check)).sum()
}

/// Tells the node of each change of the memory of the registrations.
pub(super) async fn keep_reporting(node: Node, mut memory: watch::Receiver<usize>) {
    while memory.changed().await.is_ok() {
        let bytes = *memory.borrow_and_update();
        if node.set_registered_memory(bytes).await.is_err() {
            return; // the node has stopped
        }
    }
}

/// Without its checks and its entry.
pub(super) fn of_service(id: &str, service: &PackedService) -> usize {
    SERVICE_BYTES + ID_COPIES * id.len() + COPIES * service.bytes().len()
}

/// Without its output.
pub(super) fn of_check(check: &CheckDefinition) -> usize {
    let of_text = |text: &String| TEXT_BYTES + text.len();
    let probe = match &check.probe {
        Probe::Ttl(_) | Probe::Impossible { .. } => 0,
        Probe::Tcp(target, _) | Probe::Grpc(target, _) => target.len(),
        Probe::Script(words) => words.iter().map(of_text).sum(),
        Probe::Alias { node, service } => node.iter().chain(service).map(String::len).sum(),
        Probe::Http(http) => {
            let headers = http.headers.iter().flat_map(|(name, value)| [name, value]);
            headers.map(of_text).sum::<usize>()
                + http.url.len()
                + http.method.len()
                + http.body.len()
        }
    };
    let server_name = check.probe.tls().and_then(|tls| tls.server_name.as_ref());

    let texts = check.name.len() + check.notes.len() + probe + server_name.map_or(0, String::len);
    let task = if check.probe.needs_task() { TASK_BYTES } else { 0 };
    let running = match check.probe {
        _ if !check.probe.is_periodic() => 0,
        Probe::Tcp(_, None) => TCP_PROBE_BYTES,
        _ => PROBE_BYTES,
    };
    CHECK_BYTES + task + running + ID_COPIES * check.id.len() + COPIES * texts
}

/// What a registration adds, including its entry.
fn growth(state: &State, service: Option<&Service>, checks: &[CheckDefinition]) -> usize {
    let with_entry =
        |id: &str, service: &PackedService| of_service(id, service) + of_instance(service.bytes());

    let mut new: usize = checks.iter().map(of_check).sum();
    let replaced = checks.iter().filter_map(|check| state.checks().get(&check.id));
    let mut old: usize = replaced.map(|running| of_check(&running.definition)).sum();
    if let Some(service @ Service { id, .. }) = service {
        new += with_entry(id, &PackedService::new(service));
        old += state.services().get(id).map_or(0, |known| with_entry(id, &known.service));
    }
    new.saturating_sub(old)
}

/// The places of a service, or of a check, in the tables of the registrar, the saver and the
/// publisher. That of a check includes its last results, without their texts.
const SERVICE_BYTES: usize = 1024;
const CHECK_BYTES: usize = 1536;
/// The task that runs a check.
const TASK_BYTES: usize = 2048;
/// A probe while it runs. All do so at once if their targets hang, and none may wait for another.
pub(super) const PROBE_BYTES: usize = 48 * 1024;
const TCP_PROBE_BYTES: usize = 16 * 1024;
/// A short text in a list.
const TEXT_BYTES: usize = 16;
/// The registrar, the offers and the catalog have a record each, and a write or a start needs another.
const COPIES: usize = 4;
/// An id is a key in each table.
const ID_COPIES: usize = 10;
