//! Applies Raft's entries to the state, and builds and installs snapshots of it.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::RaftSnapshotBuilder;
use openraft::storage::{EntryResponder, RaftStateMachine};

use super::Store;
use crate::Error;
use crate::machine::Machine;
use crate::model::Outcome;
use crate::raft::Types;
use crate::raft::format::{
    Entry, EntryId, Payload, Snapshot, SnapshotData, SnapshotMeta, StoredMembership,
};
use crate::state::State;

pub(crate) struct StateMachine {
    store: Store,
    machine: Arc<Machine>,
    applied: SnapshotMeta,
}

/// The state at one moment. It shares its keys and values with the live one.
pub(crate) struct Frozen {
    store: Store,
    state: Option<State>,
    applied: SnapshotMeta,
}

impl StateMachine {
    pub(super) fn new(store: &Store, machine: Arc<Machine>, applied: SnapshotMeta) -> StateMachine {
        StateMachine { store: store.clone(), machine, applied }
    }
}

pub(super) fn apply(state: &mut State, entry: &Entry) -> Result<Outcome, Error> {
    let command = match &entry.payload {
        Payload::Normal(command) => Some(&**command),
        Payload::Blank | Payload::Membership(_) => None,
    };
    state.apply(entry.log_id.index, entry.log_id.leader_id.term, command)
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Frozen;

    async fn applied_state(&mut self) -> io::Result<(Option<EntryId>, StoredMembership)> {
        Ok((self.applied.last_log_id, self.applied.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcome = self.machine.change(|state| apply(state, &entry));
            self.applied.last_log_id = Some(entry.log_id);
            if let Payload::Membership(voters) = entry.payload {
                self.applied.last_membership = StoredMembership::new(Some(entry.log_id), voters);
            }
            if let Some(responder) = responder {
                responder.send(outcome);
            }

            // Raft reads a whole backlog first. Without a pause, it would hold up the heartbeats.
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Frozen {
        self.store.log.reset_growth();
        let state = Some(self.machine.read(State::clone));
        Frozen { store: self.store.clone(), state, applied: self.applied.clone() }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        let Store { snapshots, disk, log, .. } = &self.store;
        // Decoding comes first, so that a snapshot which cannot be read replaces nothing.
        let state = snapshots.decode(data.clone()).await.map_err(io::Error::other)?;
        let snapshot = Snapshot { meta: meta.clone(), snapshot: data };
        snapshots.save(snapshot).await.map_err(io::Error::other)?;
        let old = self.machine.replace(state);
        disk.offload(Box::new(|| drop(old)));
        self.applied = meta.clone();
        log.reset_growth();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.store.snapshots.load().await.map_err(io::Error::other)
    }
}

impl RaftSnapshotBuilder<Types> for Frozen {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let state = self.state.take().ok_or_else(|| io::Error::other("it was built already"))?;
        let data = self.store.disk.compute(move || SnapshotData::new(state.encode())).await;
        let snapshot =
            Snapshot { meta: self.applied.clone(), snapshot: data.map_err(io::Error::other)? };
        self.store.snapshots.save(snapshot.clone()).await.map_err(io::Error::other)?;
        Ok(snapshot)
    }
}
