//! The table of sessions.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::{Session, SessionId, SessionSpec};

#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    by_id: BTreeMap<SessionId, Arc<Session>>,
    bytes: u64,
}

impl Sessions {
    pub(super) fn get(&self, id: SessionId) -> Option<&Arc<Session>> {
        self.by_id.get(&id)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Session>> {
        self.by_id.values()
    }

    pub(super) fn iter_from(&self, id: SessionId) -> impl Iterator<Item = &Arc<Session>> {
        self.by_id.range(id..).map(|(_, session)| session)
    }

    /// The id is new.
    pub(super) fn insert(&mut self, session: Arc<Session>) {
        self.bytes += weight(&session.spec);
        self.by_id.insert(session.id, session);
    }

    pub(super) fn remove(&mut self, id: SessionId) -> Option<Arc<Session>> {
        self.by_id.remove(&id).inspect(|session| self.bytes -= weight(&session.spec))
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

pub(super) fn weight(spec: &SessionSpec) -> u64 {
    text_bytes(spec) as u64 + BOOKKEEPING_BYTES
}

/// An empty check counts as one byte, so that their number has a limit too.
pub(super) fn text_bytes(spec: &SessionSpec) -> usize {
    let checks = spec.node_checks.iter().chain(&spec.service_checks);
    let check_bytes: usize = checks.map(|check| check.len().max(1)).sum();
    spec.name.len() + spec.node.len() + spec.ttl_text.len() + check_bytes
}

const BOOKKEEPING_BYTES: u64 = 320;
