//! Answers the reads of people who look around, in steps that keep no write waiting for long.

use super::State;
use crate::limits::{BROWSE_STEP_MAX, HEAD_BYTES_MAX};
use crate::model::{Browsed, Entry, Glimpse, Lock, LockSearch, Locks, Pick};

impl State {
    pub fn browse(&self, prefix: &[u8], pick: &Pick) -> Browsed {
        let mut browsed = Browsed { index: self.index, items: Vec::new(), next: None };
        let (from, limit, search) = match pick {
            Pick::Children { from, limit } => (from, *limit, None),
            Pick::Matches { from, limit, search } => {
                (from, *limit, Some(folded(search.as_bytes())))
            }
            Pick::Named(keys) => {
                let found = keys.iter().take(BROWSE_STEP_MAX).filter_map(|key| self.visible(key));
                browsed.items = found.map(|entry| glimpse(entry)).collect();
                return browsed;
            }
        };
        let parts = self.prefixes.open_parts(prefix);
        let seek = |from: Vec<u8>| parts.iter().flat_map(move |it| self.keys.under_from(it, &from));
        let (mut rest, mut examined) = (seek(from.to_vec()), 0);
        while let Some(entry) = rest.next() {
            if examined == BROWSE_STEP_MAX || browsed.items.len() as u64 == limit {
                browsed.next = Some(entry.key.clone());
                break;
            }
            examined += 1;
            if let Some(search) = &search {
                browsed.items.extend(folded(&entry.key).contains(search).then(|| glimpse(entry)));
            } else if let Some(slash) = entry.key[prefix.len()..].iter().position(|&b| b == b'/') {
                let slash = prefix.len() + slash;
                let key = entry.key[..=slash].into();
                browsed.items.push(Glimpse { key, bytes: None, head: Default::default() });
                rest = seek([&entry.key[..slash], &[b'/' + 1]].concat());
            } else {
                browsed.items.push(glimpse(entry));
            }
        }
        browsed
    }

    /// A step ends only between sessions. A session matches if one of its keys does, and all its
    /// keys match if the session itself does.
    pub fn locks(&self, asked: &LockSearch) -> Locks {
        let search = folded(asked.search.as_bytes());
        let matches = |text: &[u8]| folded(text).contains(&search);
        let (mut sessions, mut keys, mut examined, mut next) = (Vec::new(), Vec::new(), 0, None);
        for session in self.sessions.iter_from(asked.from) {
            if examined >= BROWSE_STEP_MAX {
                next = Some(session.id);
                break;
            }
            let is_named = search.is_empty()
                || matches(session.spec.name.as_bytes())
                || matches(session.spec.node.as_bytes())
                || session.id.to_string().contains(&search);
            let (before, mut held) = (keys.len(), 0);
            for key in self.keys.names_held_by(session.id) {
                held += 1;
                keys.extend((is_named || matches(key)).then_some((key, session)));
            }
            sessions.extend((is_named || keys.len() > before).then_some((session, held as u64)));
            examined += SESSION_COST + held;
        }
        let (sessions_total, locks_total) = (sessions.len() as u64, keys.len() as u64);
        keep_first(&mut sessions, asked.limit, |&(session, _)| (&session.spec.name, session.id));
        keep_first(&mut keys, asked.limit, |&(key, _)| key);
        let locks = keys.into_iter().filter_map(|(key, session)| {
            let (session_name, node) = (session.spec.name.clone(), session.spec.node.clone());
            Some(Lock { key: key.clone(), holder: self.keys.get(key)?.holder?, session_name, node })
        });
        let sessions = sessions.into_iter().map(|(it, held)| (it.clone(), held)).collect();
        Locks { sessions, sessions_total, locks: locks.collect(), locks_total, next }
    }
}

fn glimpse(entry: &Entry) -> Glimpse {
    let head = entry.value[..entry.value.len().min(HEAD_BYTES_MAX)].into();
    Glimpse { key: entry.key.clone(), bytes: Some(entry.value.len() as u64), head }
}

fn keep_first<T, K: Ord>(items: &mut Vec<T>, limit: u64, key: impl Fn(&T) -> K) {
    if limit < items.len() as u64 {
        items.select_nth_unstable_by_key(limit as usize, &key);
        items.truncate(limit as usize);
    }
    items.sort_unstable_by_key(key);
}

/// In lower case, with one form of sigma.
fn folded(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        text.to_lowercase().replace('ς', "σ")
    }
}

/// Examining a session takes about as long as examining this many keys.
const SESSION_COST: usize = 4;
