//! Records all writes, and judges a state by the writes that disks are known to hold.

use std::collections::BTreeMap;

use serde_json::Value;

/// The keys and counters of a snapshot. The value of a key is the number of its write, and each
/// increment of a counter is another bit, so a state shows exactly which writes it contains.
#[derive(Debug, Default, PartialEq)]
pub(super) struct State {
    pub(super) keys: BTreeMap<String, usize>,
    pub(super) counters: BTreeMap<String, u64>,
}

/// What a disk is known to hold: the number of the latest put or delete of each key, and the
/// increments of each counter.
#[derive(Clone, Default)]
pub(super) struct Held {
    keys: BTreeMap<String, usize>,
    counters: BTreeMap<String, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Write {
    Put,
    Delete,
    Add,
}

/// The writes of each key in order, each with its time and agent.
#[derive(Default)]
pub(super) struct Ledger(BTreeMap<String, Vec<(Write, String)>>);

impl State {
    pub(super) fn of(snapshot: &[u8]) -> State {
        let mut state = State::default();
        for line in str::from_utf8(snapshot).unwrap().lines() {
            let line: Value = serde_json::from_str(line).unwrap();
            let text = |value: &Value| value.as_str().unwrap().to_owned();
            if let Some(it) = line.get("plain") {
                state.keys.insert(text(&it["key"]), text(&it["value"]).parse().unwrap());
            } else if let Some(it) = line.get("merging") {
                state.counters.insert(text(&it["key"]), it["value"]["counter"].as_u64().unwrap());
            }
        }
        state
    }
}

impl Held {
    pub(super) fn add(&mut self, key: &str, write: Write, number: usize) {
        if write == Write::Add {
            *self.counters.entry(key.to_owned()).or_default() |= 1 << number;
        } else {
            let latest = self.keys.entry(key.to_owned()).or_default();
            *latest = number.max(*latest);
        }
    }

    /// Learns from a snapshot of the disk. It has no tombstones, but a key that was on this disk and
    /// is gone shows that a delete has arrived.
    pub(super) fn observe(&mut self, state: &State, ledger: &Ledger) {
        for (key, latest) in self.keys.iter_mut().filter(|(key, _)| !state.keys.contains_key(*key))
        {
            *latest = ledger.delete_from(key, *latest).unwrap_or(*latest);
        }
        state.keys.iter().for_each(|(key, number)| self.add(key, Write::Put, *number));
        for (key, bits) in &state.counters {
            *self.counters.entry(key.clone()).or_default() |= bits;
        }
    }
}

impl Ledger {
    /// Returns the number of the write among those of its key.
    pub(super) fn add(&mut self, key: &str, write: Write, circumstances: String) -> usize {
        let writes = self.0.entry(key.to_owned()).or_default();
        writes.push((write, circumstances));
        writes.len() - 1
    }

    /// What a disk has held, and the state neither contains nor has replaced.
    pub(super) fn violations(&self, held: &Held, state: &State) -> Vec<String> {
        let mut found = Vec::new();
        for (key, &latest) in &held.keys {
            let (now, writes) = (state.keys.get(key).copied(), &self.0[key]);
            if now.or_else(|| self.delete_from(key, latest)).is_none_or(|now| now < latest) {
                let now = now.map(|now| &writes[now]);
                found.push(format!("{key} is {now:?} after {:?}", writes[latest]));
            }
        }
        for (key, bits) in &held.counters {
            let (sum, writes) = (state.counters.get(key).copied().unwrap_or(0), &self.0[key]);
            let lost = writes.iter().enumerate().filter(|(bit, _)| (bits & !sum) >> bit & 1 == 1);
            found.extend(lost.map(|(_, write)| format!("{key} lacks {write:?}")));
            found.extend((sum >> writes.len() != 0).then(|| format!("{key} is too high: {sum}")));
        }
        found
    }

    fn delete_from(&self, key: &str, first: usize) -> Option<usize> {
        (first..self.0[key].len()).find(|number| self.0[key][*number].0 == Write::Delete)
    }
}

#[test]
fn a_lost_put_a_lost_increment_and_a_key_that_returns_are_violations() {
    let (mut ledger, mut held) = (Ledger::default(), Held::default());
    for (key, write) in [("kept", Write::Put), ("deleted", Write::Put), ("sum", Write::Add)] {
        held.add(key, write, ledger.add(key, write, String::new()));
    }
    ledger.add("deleted", Write::Delete, String::new());
    let state = |key: &str, sum| State {
        keys: [(key.into(), 0)].into(),
        counters: [("sum".into(), sum)].into(),
    };
    held.observe(&state("kept", 1), &ledger);
    assert_eq!(ledger.violations(&held, &state("kept", 1)).len(), 0);
    assert_eq!(ledger.violations(&held, &state("deleted", 0)).len(), 3);
}
