//! Turns the result of an operation into the reply of its command.

use tidings_store::Bytes;
use tidings_store::limits::VALUE_BYTES_MAX;
use tidings_store::record::{EditError, PIECES, Selection, Value};
use tidings_store::transaction::Yield;

use super::budget::{Budget, FREE_BYTES};
use super::errors::{Cause, Code, Failure, Outcome, WRONG_TYPE, over_limit, plain};
use super::ranking::Ranking;
use super::reading::{self, Collection, Part, Sample};
use super::replies::Replies;

/// A command fails if the values of its reply are longer together.
const VALUES_BYTES_MAX: usize = 16 << 20;

/// The command may have written, as `GETDEL` does, so its code must not promise otherwise.
const CROWDED_OUT: Failure =
    Code::Uncertain.says("no reply, because other clients hold all memory for replies");

pub(super) enum Shape {
    Ok,
    /// What the operation yields.
    Number,
    /// `OK` if the condition was met.
    Met,
    Item,
    Items,
    FieldSum,
    FieldFloat,
    String,
    Exists,
    Type,
    Lifetime {
        unit_ms: u64,
    },
    Members,
    IsMember(Bytes),
    Cardinality,
    Field(Bytes),
    Fields(Vec<Bytes>),
    AllFields,
    HasField(Bytes),
    FieldCount,
    Length,
    Range(i64, i64),
    AreMembers(Vec<Bytes>),
    FieldNames,
    FieldValues,
    FieldLength(Bytes),
    /// With the cursor and the options, which are checked only if the key exists.
    Scan(Collection, usize, Vec<Bytes>),
    Sample(Collection, Sample),
    Sorted(Ranking),
}

impl Shape {
    /// What it needs of a set or a hash.
    pub(super) fn selection(&self) -> Option<Selection> {
        Some(match self {
            Shape::IsMember(name)
            | Shape::Field(name)
            | Shape::HasField(name)
            | Shape::FieldLength(name) => Selection::Names(vec![name.clone()]),
            Shape::AreMembers(names) | Shape::Fields(names) => Selection::Names(names.clone()),
            Shape::Cardinality | Shape::FieldCount => Selection::Count,
            Shape::Members | Shape::AllFields | Shape::FieldNames | Shape::FieldValues => {
                Selection::Whole
            }
            Shape::Scan(of, from, options) => {
                Selection::Page { from: *from, count: of.options(options).map_or(1, |it| it.count) }
            }
            Shape::Sample(_, sample) => sample.selection(),
            _ => return None,
        })
    }

    pub(super) fn error(&self, failure: Failure) -> Failure {
        match (self, failure.cause) {
            (Shape::FieldSum, Cause::Value(EditError::NotInteger)) => {
                plain("hash value is not an integer")
            }
            (Shape::FieldFloat, Cause::Value(EditError::NotFloat)) => {
                plain("hash value is not a float")
            }
            (Shape::Sorted(_), Cause::Value(EditError::NotFinite)) => {
                plain("resulting score is not a number (NaN)")
            }
            _ => failure,
        }
    }

    /// After an error, it has written nothing.
    pub(super) fn write(&self, done: &Yield, budget: &Budget, replies: &mut Replies) -> Outcome {
        let is_large = || done.entry.as_ref().is_some_and(|it| it.value.bytes() > FREE_BYTES);
        if budget.is_overdrawn() && is_large() {
            return Err(CROWDED_OUT);
        }
        self.render(done, budget, replies)
    }

    fn render(&self, done: &Yield, budget: &Budget, replies: &mut Replies) -> Outcome {
        let value = done.entry.as_ref().map(|entry| &entry.value);
        let excerpt = done.entry.as_ref().and_then(|entry| entry.excerpt.as_deref());
        let count = |shown: usize| excerpt.map_or(shown, |it| it.count) as i64;
        match self {
            Shape::Ok => replies.ok(),
            Shape::Met if done.number > 0 => replies.ok(),
            Shape::Met | Shape::Item | Shape::FieldFloat => replies.optional(done.items.first()),
            Shape::Items => replies.members(done.items.iter()),
            Shape::Number | Shape::FieldSum => replies.integer(done.number),
            Shape::String => replies.optional(string(value)?),
            Shape::Exists => replies.integer(value.is_some().into()),
            Shape::Type => replies.status(value.map_or("none", type_of)),
            Shape::Lifetime { unit_ms } => {
                let rounded = |ms: u64| (ms.saturating_add(unit_ms / 2) / unit_ms) as i64;
                replies
                    .integer(done.entry.as_ref().map_or(-2, |it| it.left_ms.map_or(-1, rounded)));
            }
            Shape::Members => replies.members(members(value)?.iter()),
            Shape::IsMember(member) => {
                replies.integer(members(value)?.binary_search(member).is_ok().into());
            }
            Shape::Cardinality => replies.integer(count(members(value)?.len())),
            Shape::Field(name) => replies.optional(field(fields(value)?, name)),
            Shape::Fields(names) => {
                let fields = fields(value)?;
                let values: Vec<_> = names.iter().map(|name| field(fields, name)).collect();
                check_values(values.iter().flatten().map(|value| value.len()).sum(), budget)?;
                replies.array(values.len());
                values.into_iter().for_each(|value| replies.optional(value));
            }
            Shape::HasField(name) => replies.integer(field(fields(value)?, name).is_some().into()),
            Shape::FieldCount => replies.integer(count(fields(value)?.len())),
            Shape::Length => replies.integer(length(string(value)?)),
            Shape::Range(first, last) => {
                replies.bulk(reading::range(string(value)?.map_or(&[], |it| it), *first, *last));
            }
            Shape::AreMembers(asked) => {
                let members = members(value)?;
                replies.array(asked.len());
                asked
                    .iter()
                    .for_each(|it| replies.integer(members.binary_search(it).is_ok().into()));
            }
            Shape::FieldNames => replies.list(fields(value)?.iter().map(|(name, _)| name)),
            Shape::FieldValues => replies.list(fields(value)?.iter().map(|(_, value)| value)),
            Shape::FieldLength(name) => replies.integer(length(field(fields(value)?, name))),
            Shape::Scan(of, _, options) => {
                let (parts, next) = (parts(*of, value)?, excerpt.map_or(0, |it| it.next % PIECES));
                // Valkey does not look at the options for a missing key.
                reading::scan(parts, &of.options(value.map_or(&[], |_| options))?, next, replies);
            }
            Shape::Sample(of, sample) => {
                sample.write(&checked(sample.draw(parts(*of, value)?), budget)?, replies);
            }
            Shape::Sorted(ranking) => {
                ranking.write(checked(ranking.parts(done), budget)?, done.number, replies)?;
            }
            Shape::AllFields => {
                let fields = fields(value)?;
                replies.map(fields.len());
                for (name, value) in fields {
                    replies.bulk(name);
                    replies.bulk(value);
                }
            }
        }
        Ok(())
    }
}

pub(super) fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Bytes(_) => "string",
        Value::Set(_) => "set",
        Value::Hash(_) => "hash",
        Value::Sorted(_) => "zset",
    }
}

pub(super) fn check_values(bytes: usize, budget: &Budget) -> Outcome {
    let most = budget.cap(VALUES_BYTES_MAX);
    if bytes > most {
        return Err(over_limit(format!(
            "the values have more than {most} bytes: ask for fewer at once"
        )));
    }
    if bytes > VALUE_BYTES_MAX && budget.is_spent() {
        return Err(Code::Oom.because(format!(
            "the values have more than {VALUE_BYTES_MAX} bytes, while other clients hold much \
             memory: ask for fewer at once"
        )));
    }
    Ok(())
}

pub(super) fn string(value: Option<&Value>) -> Outcome<Option<&Bytes>> {
    match value {
        None => Ok(None),
        Some(Value::Bytes(bytes)) => Ok(Some(bytes)),
        Some(_) => Err(WRONG_TYPE),
    }
}

pub(super) fn members(value: Option<&Value>) -> Outcome<&[Bytes]> {
    match value {
        None => Ok(&[]),
        Some(Value::Set(members)) => Ok(members),
        Some(_) => Err(WRONG_TYPE),
    }
}

fn fields(value: Option<&Value>) -> Outcome<&[(Bytes, Bytes)]> {
    match value {
        None => Ok(&[]),
        Some(Value::Hash(fields)) => Ok(fields),
        Some(_) => Err(WRONG_TYPE),
    }
}

fn field<'a>(fields: &'a [(Bytes, Bytes)], name: &Bytes) -> Option<&'a Bytes> {
    fields.binary_search_by(|(other, _)| other.cmp(name)).ok().map(|at| &fields[at].1)
}

fn parts(of: Collection, value: Option<&Value>) -> Outcome<Vec<Part<'_>>> {
    Ok(match of {
        Collection::Set => members(value)?.iter().map(|member| (member, None)).collect(),
        Collection::Hash => fields(value)?.iter().map(|(name, it)| (name, Some(it))).collect(),
    })
}

fn checked<'a>(parts: Vec<Part<'a>>, budget: &Budget) -> Outcome<Vec<Part<'a>>> {
    let bytes = parts.iter().map(|(name, value)| name.len() + length(*value) as usize);
    check_values(bytes.sum(), budget).map(|()| parts)
}

fn length(bytes: Option<&Bytes>) -> i64 {
    bytes.map_or(0, |bytes| bytes.len() as i64)
}
