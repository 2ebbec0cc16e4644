//! Feature flags: changes them, reports their values to this node's users, and stops a rollout
//! stage when too many of the members that have the staged value fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::base::context::ShortDot;
use crate::base::flag::{FlagChange, FlagRefused, Share, ValueType};
use crate::base::hash::{HashKey, domain};
use crate::base::operation::{Kind, Operation};
use crate::base::time::Time;
use crate::io::{CommandError, CommandId, Event};
use crate::limits::{
    FLAG_NAME_BYTES_MAX, FLAG_REASON_BYTES_MAX, FLAG_VALUE_BYTES_MAX, FLAGS_MAX, STAGES_WATCHED_MAX,
};
use crate::membership::facts::Facts;
use crate::membership::table::{ME, Table};
use crate::node::env::INTERNAL;
use crate::node::replica::{Replica, ReplicaCx};
use crate::state::flag::{self, Document, Flag, KEYSPACE, Stage};
use crate::state::store::{EntrySlot, Store};

/// What this node stores about flags besides their entries.
#[derive(Debug)]
pub(crate) struct Flags {
    /// Active stages that were not stopped.
    watched: BTreeMap<Arc<[u8]>, Watched>,
    /// The last value of each flag that was reported to users of this node.
    reported: BTreeMap<Arc<[u8]>, (ValueType, Arc<str>)>,
    next: Time,
}

#[derive(Debug)]
struct Watched {
    stage: ShortDot,
    /// When this node stops the stage, unless another node does so before.
    stop_at: Time,
    reason: String,
    /// Its members that have failed, by name. Those that return stay here, or a value that crashes
    /// one member after the other would never be stopped.
    failed: BTreeMap<Box<str>, Arc<Facts>>,
}

impl Watched {
    /// Counts the failure of a member of the stage. Returns why to stop, if it is one too many.
    fn count_failure(
        &mut self,
        member: &Arc<Facts>,
        share: &Share,
        table: &Table,
        is_staged: impl Fn(&Facts) -> bool,
    ) -> Option<String> {
        if share.tolerated_points == 0 {
            return Some(format!("{} failed", member.name));
        }

        self.failed.insert(member.name.clone(), Arc::clone(member));
        // The share may have changed since the earlier failures.
        self.failed.retain(|_, facts| is_staged(facts));

        let live = table.live().iter().chain([&ME]).map(|&slot| table.facts(slot));
        let sound = live.filter(|facts| is_staged(facts) && !self.failed.contains_key(&facts.name));
        let failed = self.failed.len();
        let all = failed + sound.count();

        (failed > share.tolerated(all))
            .then(|| format!("{failed} of {all} members failed, last {}", member.name))
    }
}

impl Flags {
    pub(crate) fn new() -> Flags {
        Flags { watched: BTreeMap::new(), reported: BTreeMap::new(), next: Time::NEVER }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.next
    }

    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.reported.len(), self.watched.len())
    }

    fn watch(&mut self, name: &Arc<[u8]>, flag: Option<&Flag>) {
        let stage = flag.filter(|f| f.stops.is_empty()).and_then(|f| f.document.stage.as_ref());
        let Some(stage) = stage else {
            self.watched.remove(name);
            return;
        };
        let known = self.watched.get(name).map(|watched| watched.stage);
        let room = known.is_some() || self.watched.len() < STAGES_WATCHED_MAX;
        if room && known != Some(stage.id) {
            let watched = Watched {
                stage: stage.id,
                stop_at: Time::NEVER,
                reason: String::new(),
                failed: BTreeMap::new(),
            };
            self.watched.insert(name.clone(), watched);
        }
    }
}

impl Replica {
    pub(crate) fn stage_failures(&self) -> BTreeMap<Arc<[u8]>, usize> {
        let stages = self.flags.watched.iter();
        stages.map(|(flag, stage)| (Arc::clone(flag), stage.failed.len())).collect()
    }
}

/// Translates a change into operations. `id` identifies the write.
fn operations(
    flag: Option<Flag>,
    change: FlagChange,
    id: ShortDot,
) -> Result<Vec<Operation>, FlagRefused> {
    let stopped = flag.as_ref().is_some_and(|flag| !flag.stops.is_empty());
    let keeps_stops = flag.as_ref().is_some_and(|flag| flag.keeps_stops);
    let without_stage = |document: Document| {
        let forget = keeps_stops.then(flag::remove_stops);
        [document.assign()].into_iter().chain(forget).collect()
    };
    let known = flag.map(|flag| flag.document);
    if let FlagChange::Set { kind, value } = change {
        check(kind, &value)?;
        let (revision, extra) = known.map_or((0, Vec::new()), |old| (old.revision, old.extra));
        let document =
            Document { revision: revision + 1, kind, value: value.into(), stage: None, extra };
        return Ok(without_stage(document));
    }
    let old = known.ok_or(FlagRefused::Unknown)?;
    let in_flight = old.stage.clone().ok_or(FlagRefused::NoStage);
    let revised = |value: Arc<str>, stage: Option<Stage>| Document {
        revision: old.revision + 1,
        value,
        stage,
        ..old.clone()
    };
    Ok(match change {
        FlagChange::Set { .. } => unreachable!("handled above"),
        FlagChange::Stage { value, share } => {
            check(old.kind, &value)?;
            share.check()?;
            let value: Arc<str> = value.into();
            let id = match in_flight {
                Ok(_) if stopped => return Err(FlagRefused::Stopped),
                Ok(stage) if stage.value == value => stage.id,
                _ => id,
            };
            vec![revised(old.value.clone(), Some(Stage { id, value, share })).assign()]
        }
        FlagChange::Promote if stopped => return Err(FlagRefused::Stopped),
        FlagChange::Promote => vec![revised(in_flight?.value, None).assign()],
        FlagChange::RollBack => {
            in_flight?;
            without_stage(revised(old.value.clone(), None))
        }
        FlagChange::Stop { reason } => {
            if reason.is_empty() || reason.len() > FLAG_REASON_BYTES_MAX {
                return Err(FlagRefused::Reason);
            }
            vec![flag::stop(in_flight?.id, &reason)]
        }
        FlagChange::Delete => vec![Operation::Clear],
    })
}

fn check(kind: ValueType, value: &str) -> Result<(), FlagRefused> {
    if value.len() > FLAG_VALUE_BYTES_MAX {
        return Err(FlagRefused::Value { expected: "at most 16,384 bytes" });
    }
    kind.check(value).map_err(|expected| FlagRefused::Value { expected })
}

/// All flags with a valid value.
fn stored(store: &Store) -> Vec<(Arc<[u8]>, Flag)> {
    let kept = store.with_prefix(KEYSPACE, b"").filter(|kept| kept.entry.is_live());
    let flag = |entry: &crate::state::entry::Entry| Flag::of(entry.merged.as_ref()?);
    kept.filter_map(|kept| Some((kept.entry.key.clone(), flag(&kept.entry)?)))
        .take(FLAGS_MAX)
        .collect()
}

impl Replica {
    /// A flag, and whether its current stage includes this node.
    pub(crate) fn flag(&self, name: &[u8], me: &Facts, key: &HashKey) -> Option<(Flag, bool)> {
        let entry = &self.store.find(KEYSPACE, name)?.entry;
        let flag = Flag::of(entry.merged.as_ref().filter(|_| entry.is_live())?)?;
        let staged = flag.is_staged_at(key, name, &me.name, me.zone());
        Some((flag, staged))
    }
}

impl ReplicaCx<'_> {
    pub(crate) fn change_flag(&mut self, command: CommandId, name: String, change: FlagChange) {
        match self.operations_for(&name, change) {
            Ok(operations) => {
                for (i, operation) in operations.into_iter().enumerate() {
                    let command = if i == 0 { command } else { INTERNAL };
                    let (keyspace, key) = (KEYSPACE.to_owned(), name.clone().into_bytes());
                    self.update(command, keyspace, key, Kind::Map, operation);
                }
            }
            Err(error) => {
                self.env.stats.writes_refused += 1;
                self.env.reply(command, Err(error));
            }
        }
    }

    fn operations_for(
        &self,
        name: &str,
        change: FlagChange,
    ) -> Result<Vec<Operation>, CommandError> {
        let refuse = |refused| CommandError::Flag { name: name.to_owned(), refused };
        if name.is_empty() || name.len() > FLAG_NAME_BYTES_MAX {
            return Err(refuse(FlagRefused::Name));
        }
        let flag = Flag::of(&self.value_to_update(KEYSPACE, name.as_bytes(), Kind::Map)?);
        if flag.is_none() && self.replica.flags.reported.len() >= FLAGS_MAX {
            return Err(CommandError::Full { what: "flags", max: FLAGS_MAX });
        }

        let id = ShortDot { writer: self.env.writer.short(), seq: self.replica.writes.next_seq() };
        operations(flag, change, id).map_err(refuse)
    }

    /// Handles a changed entry in the keyspace of flags.
    pub(crate) fn flag_changed(&mut self, slot: EntrySlot) {
        let entry = &self.replica.store.kept(slot).entry;
        let name = entry.key.clone();
        let flag = entry.merged.as_ref().filter(|_| entry.is_live()).and_then(|m| Flag::of(m));
        self.replica.flags.watch(&name, flag.as_ref());
        self.notify_flag(&name, flag.as_ref());
    }

    /// Handles a flag that was deleted while this node was away, so there is no tombstone.
    pub(crate) fn flag_removed(&mut self, name: &Arc<[u8]>) {
        self.replica.flags.watch(name, None);
        self.notify_flag(name, None);
    }

    /// Reports the value for this node if it has changed.
    fn notify_flag(&mut self, name: &Arc<[u8]>, flag: Option<&Flag>) {
        let me = self.swim.me();
        let value = flag.map(|flag| {
            (flag.document.kind, flag.value_at(&self.env.key, name, &me.name, me.zone()).clone())
        });
        let changed = match &value {
            Some(_)
                if self.replica.flags.reported.len() >= FLAGS_MAX
                    && !self.replica.flags.reported.contains_key(name) =>
            {
                true
            }
            Some(value) => {
                self.replica.flags.reported.insert(name.clone(), value.clone()).as_ref()
                    != Some(value)
            }
            None => self.replica.flags.reported.remove(name).is_some(),
        };
        if let (true, Ok(text)) = (changed, std::str::from_utf8(name)) {
            let (kind, value) = value.unzip();
            self.env.out.event(Event::Flag { name: text.into(), kind, value });
        }
    }

    /// Checks all flags again, because this node's zone may have changed.
    pub(crate) fn notify_all_flags(&mut self) {
        for (name, flag) in stored(&self.replica.store) {
            self.notify_flag(&name, Some(&flag));
        }
    }

    /// Loads flags from the disk. Users knew their values before the restart, so they are not
    /// reported.
    pub(crate) fn recover_flags(&mut self) {
        for (name, flag) in stored(&self.replica.store) {
            self.replica.flags.watch(&name, Some(&flag));
            let me = self.swim.me();
            let value = flag.value_at(&self.env.key, &name, &me.name, me.zone()).clone();
            self.replica.flags.reported.insert(name, (flag.document.kind, value));
        }
    }

    /// Schedules a stop of the stages that cannot tolerate this failure. The node that started a
    /// stage stops it at once. The others wait for a random time and only act if that did not
    /// happen, so that not every node writes a stop.
    pub(crate) fn on_member_failed(&mut self, facts: &Arc<Facts>) {
        let writer = self.env.writer.short();
        for (name, watched) in &mut self.replica.flags.watched {
            let entry =
                self.replica.store.find(KEYSPACE, name).and_then(|kept| kept.entry.merged.as_ref());
            let Some(flag) = entry.and_then(|merged| Flag::of(merged)) else { continue };
            let Some(Stage { share, .. }) = &flag.document.stage else { continue };
            let is_staged = |member: &Facts| {
                flag.is_staged_at(&self.env.key, name, &member.name, member.zone())
            };
            // The agents know which members run the service.
            if share.service.is_some() || !is_staged(facts) || watched.stop_at != Time::NEVER {
                continue;
            }

            let table = self.swim.table();
            if let Some(reason) = watched.count_failure(facts, share, table, is_staged) {
                let wait = if watched.stage.writer == writer {
                    Duration::ZERO
                } else {
                    let drawn = self.env.key.wide(domain::FLAG, &[name, &self.env.id.0]) as u32;
                    let part = 0.2 + 0.8 * f64::from(drawn) / f64::from(u32::MAX);
                    self.env.config.probe_period.mul_f64(part)
                };
                watched.stop_at = self.env.now.mono + wait;
                watched.reason = reason;
                self.replica.flags.next = self.replica.flags.next.min(watched.stop_at);
            }
        }
    }

    pub(crate) fn run_flags(&mut self) {
        let now = self.env.now.mono;
        if self.replica.flags.next > now {
            return;
        }
        let again = now + self.env.config.probe_period;
        let mut due = Vec::new();
        for (name, watched) in &mut self.replica.flags.watched {
            if watched.stop_at <= now {
                watched.stop_at = again; // retry if the write is refused now
                due.push((name.clone(), watched.stage, watched.reason.clone()));
            }
        }
        for (name, stage, reason) in due {
            let operation = flag::stop(stage, &reason);
            self.update(INTERNAL, KEYSPACE.to_owned(), name.to_vec(), Kind::Map, operation);
        }
        let next = self.replica.flags.watched.values().map(|w| w.stop_at).min();
        self.replica.flags.next = next.unwrap_or(Time::NEVER);
    }
}
