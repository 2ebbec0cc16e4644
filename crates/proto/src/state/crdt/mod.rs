//! Mergeable values (CRDTs): registers that keep concurrent writes, counters, sets, flags, bounds,
//! and maps of these.
//!
//! Each kind is a join-semilattice. All of them share one merge function, in `survivors`.

mod codec;
mod delta;
mod events;
mod fold;
mod moving;
mod survivors;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use delta::{Delta, DeltaResult};
use events::Events;
use fold::Fold;
use survivors::Survivors;

use crate::base::context::{Context, ShortDot};
use crate::base::operation::{Kind, Operation, OperationError};
use crate::limits::VALUE_BYTES_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader};

/// A mergeable value with its causal context.
#[derive(Clone, Debug, PartialEq)]
pub struct Merged {
    kind: Kind,
    context: Context,
    survivors: Survivors,
    fold: Option<Arc<Fold>>,
}

/// Added to the code of the kind if the last fold follows the contents.
const FOLDED: u8 = 0x80;

impl Merged {
    /// The memory of the decoded value.
    pub(crate) fn memory_bytes(&self) -> usize {
        let context = self.context.writers() * size_of::<ShortDot>();
        size_of::<Merged>() + context + self.survivors.memory_bytes()
    }

    #[doc(hidden)]
    pub fn new(kind: Kind) -> Merged {
        Merged {
            kind,
            context: Context::default(),
            survivors: Survivors::nothing(kind),
            fold: None,
        }
    }

    /// The kind of the value.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The writes that the value includes. Pass it to [`Operation::Assign`] to replace only these.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Merges another value. If the kinds differ, the higher kind wins.
    #[doc(hidden)]
    pub fn join(&mut self, other: &Merged) {
        if other.kind != self.kind {
            if other.kind > self.kind {
                *self = other.clone();
            }
            return;
        }
        if self.fold != other.fold {
            return self.join_across_folds(other);
        }
        self.survivors.join(&self.context, &other.survivors, &other.context);
        self.context.join(&other.context);
    }

    /// Applies an operation as the write `event`, which has to be later than all of its writer's
    /// writes in this value. Returns the change as a delta for other nodes.
    #[doc(hidden)]
    pub fn apply(
        &mut self,
        event: ShortDot,
        operation: &Operation,
    ) -> Result<Delta, OperationError> {
        let previous = self.context.upto(event.writer);
        assert!(event.seq > previous, "a writer's sequence numbers increase");
        let place = place_of(operation);
        let before = self.survivors.part(place.as_deref());
        operate(&mut self.survivors, self.kind, event, operation, &self.context)?;
        self.context.add(event);
        let after = self.survivors.part(place.as_deref());
        Ok(Delta::of_write(self.kind, event, previous, place, &before, after))
    }

    /// Whether merging `other` would change nothing.
    pub(crate) fn includes(&self, other: &Merged) -> bool {
        if self.kind != other.kind || !other.context.dots().all(|write| self.has_seen(write)) {
            return self.kind > other.kind;
        }
        // A resync removes deleted parts without a write, so the contexts are not enough.
        self == other || {
            let mut joined = self.clone();
            joined.join(other);
            joined == *self
        }
    }

    /// Whether it is plain to see, without a copy, that merging `other` would change nothing.
    #[doc(hidden)]
    pub fn absorbs(&self, other: &Merged) -> bool {
        (self.kind, &self.fold) == (other.kind, &other.fold)
            && self.context.includes(&other.context)
            && !self.survivors.is_cut_by(Some(&other.survivors), &other.context)
    }

    /// This value without the parts that the `removed` writes added; `None` if it has none of them.
    pub(crate) fn without(&self, removed: impl Fn(ShortDot) -> bool) -> Option<Merged> {
        let mut found = false;
        self.survivors.each_event(&mut |event| found |= removed(event));
        let mut rest = found.then(|| self.clone())?;
        rest.survivors.remove_seen(&removed);
        Some(rest)
    }

    /// Forgets all other writers, and what they have written.
    #[doc(hidden)]
    pub fn retain_writers(&mut self, keeps: impl Fn(u64) -> bool) {
        self.survivors.remove_seen(&|event: ShortDot| !keeps(event.writer));
        self.context.retain(keeps);
    }

    /// Applies a delta if all earlier writes that it needs are here.
    #[doc(hidden)]
    pub fn apply_delta(&mut self, delta: &Delta) -> DeltaResult {
        if self.kind == delta.kind() && self.context.includes(delta.upto()) {
            return DeltaResult::Stale;
        }
        if self.kind != delta.kind() || !delta.builds_on(&self.context) {
            return DeltaResult::Gap;
        }
        self.survivors.join(&self.context, delta.added(), delta);
        self.context.join(delta.upto());
        DeltaResult::Applied
    }

    // Queries.

    /// Whether the value is empty, which readers see as an absent key.
    pub fn is_empty(&self) -> bool {
        self.survivors.is_empty()
    }

    /// The siblings of a register. There is one unless writes were concurrent.
    pub fn siblings(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.survivors.events().map(|(_, value)| value)
    }

    /// The sum of a counter, or the value of a bound; `None` if nothing was set.
    pub fn number(&self) -> Option<i128> {
        number(self.kind, &self.survivors)
    }

    /// Whether a flag is on.
    pub fn is_enabled(&self) -> bool {
        self.kind == Kind::Flag && !self.survivors.is_empty()
    }

    /// The elements of a set, sorted.
    pub fn elements(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.survivors.named().map(|(name, _)| name)
    }

    /// The fields of a map, each with its kind, name and value.
    pub fn fields(&self) -> impl Iterator<Item = (Kind, &[u8], Merged)> {
        self.survivors.named().filter_map(|(name, inner)| {
            let (&code, name) = name.split_first()?;
            let kind = Kind::from_code(code)?;
            let context = self.context.clone();
            Some((kind, name, Merged { kind, context, survivors: inner.clone(), fold: None }))
        })
    }

    /// How many elements or fields it has.
    #[doc(hidden)]
    pub fn parts(&self) -> usize {
        match &self.survivors {
            Survivors::Named(named) => named.len(),
            Survivors::Events(_) => 0,
        }
    }

    /// Whether a set has this element.
    #[doc(hidden)]
    pub fn has_element(&self, element: &[u8]) -> bool {
        self.survivors.get(element).is_some()
    }

    /// The last sibling of a register in a map.
    #[doc(hidden)]
    pub fn register(&self, name: &[u8]) -> Option<&Arc<[u8]>> {
        Some(self.survivors.get(&field(Kind::Register, name))?.events().last()?.1)
    }

    /// The name and the last sibling of each register in a map, sorted.
    #[doc(hidden)]
    pub fn registers(&self) -> impl Iterator<Item = (&[u8], &Arc<[u8]>)> {
        self.survivors.named().filter_map(|(name, inner)| {
            Some((name.strip_prefix(&[Kind::Register.code()])?, inner.events().last()?.1))
        })
    }

    /// The contents for people to read: a number, or the parts separated by commas.
    pub(crate) fn to_text(&self) -> Vec<u8> {
        let field =
            |(_, name, value): (Kind, &[u8], Merged)| [name, b"=", &value.to_text()].concat();
        let parts: Vec<Vec<u8>> = match (self.kind, self.number()) {
            (_, Some(number)) => return number.to_string().into(),
            (Kind::Flag, _) => return self.is_enabled().to_string().into(),
            (Kind::Map, _) => self.fields().map(field).collect(),
            _ => self.elements().chain(self.siblings()).map(|part| part.to_vec()).collect(),
        };
        parts.join(&b", "[..])
    }

    // Encoding.

    #[doc(hidden)]
    pub fn put(&self, out: &mut Vec<u8>) {
        out.push(self.kind.code() | if self.fold.is_some() { FOLDED } else { 0 });
        codec::put_context(out, &self.context);
        codec::put_survivors(out, &self.survivors, &self.context);
        self.fold.iter().for_each(|fold| fold.put(out));
    }

    /// Encoded size in bytes.
    #[doc(hidden)]
    pub fn size(&self) -> usize {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        bytes.len()
    }

    #[doc(hidden)]
    pub fn read(r: &mut Reader<'_>) -> Decoded<Merged> {
        let code = r.u8("kind")?;
        let kind = Kind::from_code(code & !FOLDED).ok_or(DecodeError::Invalid("kind"))?;
        let context = codec::read_context(r)?;
        let survivors = codec::read_survivors(r, &context, 1)?;
        if !codec::fits(kind, &survivors) {
            return Err(DecodeError::Invalid("value shape"));
        }
        let fold = (code & FOLDED != 0).then(|| Fold::read(r, &context)).transpose()?;
        Ok(Merged { kind, context, survivors, fold: fold.map(Arc::new) })
    }
}

/// The element or field that an operation changes; `None` for the whole value.
fn place_of(operation: &Operation) -> Option<Vec<u8>> {
    match operation {
        Operation::Insert(name) | Operation::Remove(name) => Some(name.clone()),
        Operation::RemoveField { name, kind } | Operation::Field { name, kind, .. } => {
            Some(field(*kind, name))
        }
        Operation::Restore(operation) => place_of(operation),
        _ => None,
    }
}

/// Applies an operation to a value of this kind. `seen` is the causal context of the writer.
fn operate(
    holds: &mut Survivors,
    kind: Kind,
    event: ShortDot,
    operation: &Operation,
    seen: &Context,
) -> Result<(), OperationError> {
    use Operation as Op;
    match (kind, operation, &mut *holds) {
        (_, Op::Restore(operation), _) => operate(holds, kind, event, operation, seen)?,
        (_, Op::Clear, _) => holds.remove_seen(seen),
        (Kind::Register, Op::Assign { value, read }, Survivors::Events(_)) => {
            check(value)?;
            holds.remove_seen(read.as_ref().unwrap_or(seen));
            holds.put_event(event, value);
        }
        (Kind::Counter, Op::Add(by), Survivors::Events(events)) => {
            let share = share_of(events, event.writer).unwrap_or(0);
            let share = share.checked_add(*by).ok_or(OperationError::Overflow)?;
            events.retain(|e| e.writer != event.writer);
            holds.put_event(event, &share.to_le_bytes());
        }
        (Kind::Max | Kind::Min, Op::Offer(offered), Survivors::Events(events)) => {
            let best = share_of(events, event.writer).map_or(*offered, |share| match kind {
                Kind::Max => share.max(*offered),
                _ => share.min(*offered),
            });
            events.retain(|e| e.writer != event.writer);
            holds.put_event(event, &best.to_le_bytes());
        }
        (Kind::Flag, Op::Enable, Survivors::Events(_)) => {
            holds.remove_seen(seen);
            holds.put_event(event, &[]);
        }
        (Kind::Flag, Op::Disable, Survivors::Events(_)) => holds.remove_seen(seen),
        (Kind::Set, Op::Insert(element), Survivors::Named(named)) => {
            check(element)?;
            let inner = named.entry(element.as_slice().into()).or_insert_with(Survivors::no_events);
            inner.remove_seen(seen);
            inner.put_event(event, &[]);
        }
        (Kind::Set, Op::Remove(element), Survivors::Named(named)) => {
            remove_seen_in(named, element, seen);
        }
        (Kind::Map, Op::RemoveField { name, kind }, Survivors::Named(named)) => {
            remove_seen_in(named, &field(*kind, name), seen);
        }
        (Kind::Map, Op::Field { name, kind, operation }, Survivors::Named(named)) => {
            let field = field(*kind, name);
            check(&field)?;
            if *kind == Kind::Map {
                return Err(OperationError::Nested);
            }
            let mut inner =
                named.get(field.as_slice()).cloned().unwrap_or_else(|| Survivors::nothing(*kind));
            operate(&mut inner, *kind, event, operation, seen)?;
            named.remove(field.as_slice());
            if !inner.is_empty() {
                named.insert(field.into(), inner);
            }
        }
        _ => return Err(OperationError::Kind { holds: kind }),
    }
    Ok(())
}

fn remove_seen_in(named: &mut BTreeMap<Arc<[u8]>, Survivors>, name: &[u8], seen: &Context) {
    if let Some(inner) = named.get_mut(name) {
        inner.remove_seen(seen);
        if inner.is_empty() {
            named.remove(name);
        }
    }
}

fn share_of(events: &Events, writer: u64) -> Option<i64> {
    events.iter().find(|(e, _)| e.writer == writer).map(|(_, share)| integer(share))
}

fn number(kind: Kind, holds: &Survivors) -> Option<i128> {
    let numbers = holds.events().map(|(_, bytes)| i128::from(integer(bytes)));
    match kind {
        Kind::Counter => Some(numbers.sum()),
        Kind::Max => numbers.max(),
        Kind::Min => numbers.min(),
        _ => None,
    }
}

fn field(kind: Kind, name: &[u8]) -> Vec<u8> {
    [&[kind.code()], name].concat()
}

fn integer(bytes: &[u8]) -> i64 {
    bytes.try_into().map_or(0, i64::from_le_bytes)
}

fn check(bytes: &[u8]) -> Result<(), OperationError> {
    if bytes.len() > VALUE_BYTES_MAX { Err(OperationError::Length) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(value: &Merged, writer: u64) -> ShortDot {
        // Sequence numbers count all writes of a node, so those to one key have gaps.
        ShortDot { writer, seq: value.context().upto(writer) + 1 + writer }
    }

    fn joined<'a>(states: impl IntoIterator<Item = &'a Merged>) -> Merged {
        let mut states = states.into_iter();
        let mut all = states.next().unwrap().clone();
        states.for_each(|state| all.join(state));
        all
    }

    #[test]
    fn concurrent_operations_merge_by_the_rules_of_their_kind() {
        let at = |writer: u64, from: &Merged, operation: Operation| {
            let mut replica = from.clone();
            replica.apply(next(from, writer), &operation).unwrap();
            replica
        };
        let set = at(1, &Merged::new(Kind::Set), Operation::Insert(b"x".to_vec()));
        let both = joined(&[
            at(1, &set, Operation::Remove(b"x".to_vec())),
            at(2, &set, Operation::Insert(b"x".to_vec())),
        ]);
        assert_eq!(both.elements().count(), 1, "the addition wins");
        let flag = at(1, &Merged::new(Kind::Flag), Operation::Enable);
        let both = joined(&[at(1, &flag, Operation::Disable), at(2, &flag, Operation::Enable)]);
        assert!(both.is_enabled());
        let counter = at(1, &Merged::new(Kind::Counter), Operation::Add(5));
        let both =
            joined(&[at(1, &counter, Operation::Add(2)), at(2, &counter, Operation::Add(-4))]);
        assert_eq!(both.number(), Some(3));
        assert_eq!([both.to_text(), set.to_text()], [b"3", b"x"]);
        let max = at(1, &Merged::new(Kind::Max), Operation::Offer(-3));
        assert_eq!(joined(&[at(2, &max, Operation::Offer(9)), max.clone()]).number(), Some(9));
    }

    #[test]
    fn an_invalid_operation_is_refused_and_changes_nothing() {
        let mut counter = Merged::new(Kind::Counter);
        counter.apply(next(&counter, 1), &Operation::Add(i64::MAX)).unwrap();
        let before = counter.clone();
        let event = next(&counter, 1);
        assert_eq!(counter.apply(event, &Operation::Add(1)), Err(OperationError::Overflow));
        assert_eq!(
            counter.apply(event, &Operation::Enable),
            Err(OperationError::Kind { holds: Kind::Counter })
        );
        assert_eq!(counter, before);
        let nested = Operation::Field {
            name: b"m".to_vec(),
            kind: Kind::Map,
            operation: Box::new(Operation::Enable),
        };
        let event = ShortDot { writer: 1, seq: 1 };
        assert_eq!(Merged::new(Kind::Map).apply(event, &nested), Err(OperationError::Nested));
    }
}
