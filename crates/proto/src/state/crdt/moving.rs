//! Moves single writes between sets or maps, for a store that keeps a large one in several records.
//!
//! A *place* is an element of a set, or the kind and the name of a field.

use std::sync::Arc;

use super::{Merged, Survivors, codec, field};
use crate::base::context::{Context, ShortDot};
use crate::base::operation::Kind;
use crate::wire::record::{Bytes, Decoded, Reader, Wire};

#[doc(hidden)]
impl Merged {
    /// The place, the event and the bytes of each write that survives.
    pub fn writes(&self) -> impl Iterator<Item = (&Bytes, ShortDot, &Bytes)> {
        let named = self.survivors.named();
        named.flat_map(|(place, it)| it.events().map(move |(&event, bytes)| (place, event, bytes)))
    }

    /// The element or the name of the field at a place.
    pub fn name_at<'a>(&self, place: &'a [u8]) -> &'a [u8] {
        place.get(usize::from(self.kind == Kind::Map)..).unwrap_or_default()
    }

    /// All siblings of a register in a map.
    pub fn siblings_of(&self, name: &[u8]) -> impl Iterator<Item = &Bytes> {
        let register = self.survivors.get(&field(Kind::Register, name));
        register.into_iter().flat_map(Survivors::events).map(|(_, bytes)| bytes)
    }

    /// Whether it has seen this write, and no longer has it.
    pub fn has_removed(&self, place: &[u8], event: ShortDot) -> bool {
        let has = |inner: &Survivors| inner.events().any(|(&held, _)| held == event);
        self.context.covers(event) && !self.survivors.get(place).is_some_and(has)
    }

    /// Adds a write of another value of this kind, even if it has seen that write before.
    pub fn put_write(&mut self, place: &Bytes, event: ShortDot, bytes: &Bytes) {
        if let Survivors::Named(named) = &mut self.survivors
            && let Survivors::Events(events) =
                named.entry(Arc::clone(place)).or_insert_with(Survivors::no_events)
        {
            events.insert(event, Arc::clone(bytes));
            self.context.add(event);
        }
    }

    /// Removes the other elements or fields without a write.
    pub fn retain_names(&mut self, keeps: impl Fn(&[u8]) -> bool) {
        let start = usize::from(self.kind == Kind::Map);
        if let Survivors::Named(named) = &mut self.survivors {
            named.retain(|place, _| keeps(place.get(start..).unwrap_or_default()));
        }
    }

    /// What is left after all its writes were removed.
    #[must_use]
    pub fn emptied(&self) -> Merged {
        Merged { context: self.context.clone(), ..Merged::new(self.kind) }
    }
}

#[doc(hidden)]
impl Wire for Context {
    fn put(&self, out: &mut Vec<u8>) {
        codec::put_context(out, self);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Context> {
        codec::read_context(from)
    }
}
