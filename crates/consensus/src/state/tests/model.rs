//! The rules of the state machine once more, in the slowest and plainest way, without its limits.

use std::collections::BTreeMap;

use super::*;

#[derive(Clone, Default)]
pub(super) struct Model {
    pub(super) keys: BTreeMap<Bytes, Entry>,
    pub(super) sessions: BTreeMap<SessionId, Session>,
    /// By beginning: the length and the keys, or `None` for all.
    pub(super) delays: BTreeMap<u64, (Duration, Option<Vec<Bytes>>)>,
    pub(super) prefixes: BTreeMap<Bytes, bool>,
    index: u64,
}

/// The kind of an [`Error`].
pub(super) type Refusal = &'static str;

impl Model {
    pub(super) fn apply(&mut self, index: u64, command: &Command) -> Result<Outcome, Refusal> {
        let mut next = Model { index, ..self.clone() };
        let outcome = next.execute(command)?;
        if !matches!(outcome, Outcome::Transacted(Transacted::Failed(_))) {
            *self = next;
        }
        Ok(outcome)
    }

    pub(super) fn entries(&self, scope: &Scope) -> Vec<Arc<Entry>> {
        let is_shown = |key| scope.contains(key) && self.status(key) == Some(true);
        self.keys.values().filter(|entry| is_shown(&entry.key)).cloned().map(Arc::new).collect()
    }

    pub(super) fn bytes(&self) -> u64 {
        let keys = self.keys.values().map(|entry| 192 + entry.key.len() + entry.value.len());
        let delayed = self.delays.values().flat_map(|(_, keys)| keys.iter().flatten());
        let sessions = self.sessions.len() * (320 + "jobadiskweb15s".len());
        (keys.chain(delayed.map(|key| 64 + key.len())).sum::<usize>() + sessions) as u64
    }

    /// Whether the key is open; `None` if it is under no prefix.
    fn status(&self, key: &[u8]) -> Option<bool> {
        self.prefixes.iter().filter(|(it, _)| key.starts_with(it)).map(|(_, open)| *open).max()
    }

    fn execute(&mut self, command: &Command) -> Result<Outcome, Refusal> {
        match command.clone() {
            Command::Transact(operations) => return self.transact(&operations),
            Command::CreateSession { id, spec } => {
                let session = Session { id, spec, create_index: self.index };
                return match self.sessions.insert(id, session.clone()) {
                    Some(_) => Err("Conflict"),
                    None => Ok(Outcome::Session(Arc::new(session))),
                };
            }
            Command::DestroySession { id } | Command::ExpireSession { id, term: TERM } => {
                self.end(id);
            }
            Command::EndDelay { began, term: TERM } => drop(self.delays.remove(&began)),
            Command::ExpireSession { .. } | Command::EndDelay { .. } => {}
            Command::DecideRing { .. } => unreachable!("the model has no ring"),
            Command::ClosePrefix { prefix } if self.status(&prefix).is_some() => {}
            Command::ClosePrefix { prefix } => drop(self.prefixes.insert(prefix, false)),
            Command::CancelPrefix { prefix } => {
                if self.status(&prefix) == Some(true) {
                    return Err("Conflict");
                }
                self.prefixes.remove(&prefix);
                let old = self.clone();
                self.keys.retain(|key, _| old.status(key).is_some());
            }
            Command::Import { entries } => {
                for entry in entries {
                    if self.status(&entry.key) != Some(false) {
                        return Err("Conflict");
                    }
                    let mut entry = Entry { holder: None, ..(*entry).clone() };
                    if entry.modify_index == 0 {
                        (entry.create_index, entry.modify_index) = (self.index, self.index);
                    }
                    self.keys.insert(entry.key.clone(), entry);
                }
            }
            Command::OpenPrefix { prefix, withhold } => {
                if self.status(&prefix) != Some(true) && !self.prefixes.contains_key(&prefix) {
                    return Err("Conflict");
                }
                self.prefixes.iter_mut().for_each(|(it, open)| *open |= it.starts_with(&prefix));
                self.delays.extend(withhold.map(|length| (self.index, (length, None))));
            }
        }
        Ok(Outcome::Done)
    }

    fn end(&mut self, id: SessionId) {
        let Some(Session { spec, .. }) = self.sessions.remove(&id) else { return };
        let mut held = Vec::new();
        for entry in self.keys.values_mut().filter(|entry| holder(entry) == Some(id)) {
            (entry.holder, entry.modify_index) = (None, self.index);
            held.push(entry.key.clone());
        }
        self.keys.retain(|key, _| spec.behavior == Behavior::Release || !held.contains(key));
        if !held.is_empty() && !spec.lock_delay.is_zero() {
            self.delays.insert(self.index, (spec.lock_delay, Some(held)));
        }
    }

    fn transact(&mut self, operations: &[Operation]) -> Result<Outcome, Refusal> {
        let (mut results, mut failed) = (Vec::new(), Vec::new());
        for (operation, at) in operations.iter().zip(0..) {
            let key = operation.key();
            let within = self.prefixes.iter().filter(|(it, _)| it.starts_with(key));
            let spans = matches!(operation, Operation::DeleteTree { .. });
            match self.status(key).or(within.map(|(_, open)| *open).min().filter(|_| spans)) {
                None => return Err("NotStrong"),
                Some(false) => return Err("NotOpen"),
                Some(true) => {}
            }
            match self.failure(operation) {
                Some(why) => failed.push(Failed { operation: at, why }),
                None => results.extend(self.step(operation)),
            }
        }
        Ok(Outcome::Transacted(match failed.is_empty() {
            true => Transacted::Done { index: self.index, results },
            false => Transacted::Failed(failed),
        }))
    }

    fn failure(&self, operation: &Operation) -> Option<Failure> {
        use Operation::*;
        let old = self.keys.get(operation.key());
        let (current, held) = (old.map_or(0, |entry| entry.modify_index), old.and_then(holder));
        let mut delays = self.delays.values().map(|(_, keys)| keys.as_ref());
        let is_delayed = delays.any(|keys| keys.is_none_or(|keys| keys.contains(operation.key())));
        Some(match operation {
            Get { .. } | CheckIndex { .. } | CheckSession { .. } if old.is_none() => {
                Failure::Missing
            }
            DeleteCas { .. } if old.is_none() => return None,
            Cas { index, .. } | DeleteCas { index, .. } | CheckIndex { index, .. }
                if *index != current =>
            {
                Failure::Index { current }
            }
            Lock { .. } if is_delayed => Failure::Delayed,
            Lock { session, .. } if !self.sessions.contains_key(session) => Failure::UnknownSession,
            Lock { session, .. } if held.is_some_and(|held| held != *session) => Failure::Held,
            Unlock { session, .. } | CheckSession { session, .. } if held != Some(*session) => {
                Failure::NotHeld
            }
            CheckNotExists { .. } if old.is_some() => Failure::Exists,
            _ => return None,
        })
    }

    fn step(&mut self, operation: &Operation) -> Vec<Arc<Entry>> {
        use Operation::*;
        let key = operation.key().clone();
        let blank =
            Entry { key: key.clone(), value: bytes(""), flags: 0, ..(*imported("", 0)).clone() };
        let mut entry = self.keys.get(&key).cloned().unwrap_or(blank);
        match operation {
            Get { .. } | GetOrEmpty { .. } => return vec![Arc::new(entry)],
            GetTree { .. } => return self.entries(&Scope { key, is_prefix: true }),
            Delete { .. } | DeleteCas { .. } | CheckNotExists { .. } => {
                self.keys.remove(&key);
                return Vec::new();
            }
            DeleteTree { .. } => {
                self.keys.retain(|it, _| !it.starts_with(&key));
                return Vec::new();
            }
            CheckIndex { .. } | CheckSession { .. } => {}
            Set { value, flags, .. } | Cas { value, flags, .. } => {
                (entry.value, entry.flags) = (value.clone(), *flags);
            }
            Unlock { value, flags, .. } => {
                (entry.value, entry.flags, entry.holder) = (value.clone(), *flags, None);
            }
            Lock { value, flags, session, .. } => {
                (entry.value, entry.flags) = (value.clone(), *flags);
                entry.lock_index += u64::from(entry.holder.is_none());
                entry.holder.get_or_insert(Holder { session: *session, token: self.index });
            }
        }
        if self.keys.get(&key) != Some(&entry) {
            if entry.modify_index == 0 {
                entry.create_index = self.index;
            }
            entry.modify_index = self.index;
            self.keys.insert(key, entry.clone());
        }
        vec![Arc::new(Entry { value: bytes(""), ..entry })]
    }
}

fn holder(entry: &Entry) -> Option<SessionId> {
    entry.holder.map(|holder| holder.session)
}
