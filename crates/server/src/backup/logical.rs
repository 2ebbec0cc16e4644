//! Values that merge, as readers see them: without the identities of the writes that made them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidings::merge::{Context, Kind, Merged, Operation};

use super::record::Blob;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Logical {
    Register(Vec<Blob>),
    Counter(i128),
    Set(BTreeSet<Blob>),
    Flag(bool),
    Max(Option<i64>),
    Min(Option<i64>),
    /// Fields of different kinds may have the same name.
    Map(Vec<(Blob, Logical)>),
}

impl Logical {
    pub fn of(merged: &Merged) -> Logical {
        let bound = || merged.number().and_then(|number| i64::try_from(number).ok());
        let field = |(_, name, value): (Kind, &[u8], Merged)| (name.into(), Logical::of(&value));
        match merged.kind() {
            Kind::Register => Logical::Register(merged.siblings().cloned().map(Blob).collect()),
            Kind::Counter => Logical::Counter(merged.number().unwrap_or(0)),
            Kind::Set => Logical::Set(merged.elements().cloned().map(Blob).collect()),
            Kind::Flag => Logical::Flag(merged.is_enabled()),
            Kind::Max => Logical::Max(bound()),
            Kind::Min => Logical::Min(bound()),
            Kind::Map => Logical::Map(merged.fields().map(field).collect()),
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Logical::Register(_) => Kind::Register,
            Logical::Counter(_) => Kind::Counter,
            Logical::Set(_) => Kind::Set,
            Logical::Flag(_) => Kind::Flag,
            Logical::Max(_) => Kind::Max,
            Logical::Min(_) => Kind::Min,
            Logical::Map(_) => Kind::Map,
        }
    }

    /// The value in readable form: a number, a list, true or false, or an object of fields.
    pub fn shown(&self) -> Value {
        let text = |blob: &Blob| String::from_utf8_lossy(blob).into_owned();
        match self {
            Logical::Register(siblings) => siblings.iter().map(text).collect(),
            // A sum of many writers can be too large for an exact JSON number.
            Logical::Counter(sum) => {
                i64::try_from(*sum).map_or(json!(sum.to_string()), Value::from)
            }
            Logical::Set(elements) => elements.iter().map(text).collect(),
            Logical::Flag(enabled) => json!(enabled),
            Logical::Max(bound) | Logical::Min(bound) => json!(bound),
            Logical::Map(fields) => fields
                .iter()
                .map(|(name, value)| {
                    (format!("{}:{}", text(name), value.kind().as_str()), value.shown())
                })
                .collect(),
        }
    }

    /// The operations that turn `current`, a value of the same kind, into this one. They change only
    /// what differs, so a restore can be repeated or resumed.
    pub(crate) fn operations(&self, current: Option<&Logical>) -> Result<Vec<Operation>, String> {
        use Logical::{Counter, Flag, Map, Max, Min, Register, Set};
        use Operation::{Add, Clear, Enable, Insert, Offer, Remove};
        Ok(match (self, current) {
            _ if current == Some(self) => Vec::new(),
            (Register(siblings), _) => {
                // The first replaces everything. The others replace nothing, and become siblings.
                let assign = |(at, value): (usize, &Blob)| Operation::Assign {
                    value: value.to_vec(),
                    read: (at > 0).then(Context::default),
                };
                siblings.iter().enumerate().map(assign).collect()
            }
            (Counter(sum), Some(Counter(now))) => vec![Add(difference(*sum, *now)?)],
            (Counter(sum), _) => vec![Add(difference(*sum, 0)?)],
            (Set(elements), Some(Set(now))) => {
                let removals = now.difference(elements).map(|element| Remove(element.to_vec()));
                removals.chain(elements.difference(now).map(|it| Insert(it.to_vec()))).collect()
            }
            (Set(elements), _) => elements.iter().map(|it| Insert(it.to_vec())).collect(),
            (Flag(true), _) => vec![Enable],
            (Flag(false) | Max(None) | Min(None), _) => vec![Clear],
            (Max(Some(bound)), Some(Max(Some(now)))) if now > bound => vec![Clear, Offer(*bound)],
            (Min(Some(bound)), Some(Min(Some(now)))) if now < bound => vec![Clear, Offer(*bound)],
            (Max(Some(bound)) | Min(Some(bound)), _) => vec![Offer(*bound)],
            (Map(fields), Some(Map(now))) => field_operations(fields, now)?,
            (Map(fields), _) => field_operations(fields, &[])?,
        })
    }
}

fn difference(sum: i128, now: i128) -> Result<i64, String> {
    let step = sum.checked_sub(now).and_then(|step| i64::try_from(step).ok());
    step.ok_or_else(|| format!("one node cannot take a counter from {now} to {sum}: expected a difference of at most 64 bits"))
}

fn field_operations(
    fields: &[(Blob, Logical)],
    now: &[(Blob, Logical)],
) -> Result<Vec<Operation>, String> {
    let mut surplus: BTreeMap<_, _> =
        now.iter().map(|(name, it)| ((name, it.kind()), it)).collect();
    let mut changes = Vec::new();
    for (name, value) in fields {
        let kind = value.kind();
        for operation in value.operations(surplus.remove(&(name, kind)))? {
            changes.push(Operation::Field {
                name: name.to_vec(),
                kind,
                operation: operation.into(),
            });
        }
    }
    // Removals come first, because a value has a limited size.
    let remove = |(name, kind): (&Blob, Kind)| Operation::RemoveField { name: name.to_vec(), kind };
    Ok(surplus.into_keys().map(remove).chain(changes).collect())
}
