//! The writes that survive in one place of a value, each with its bytes.

use std::sync::Arc;

use crate::base::context::ShortDot;

/// Sorted by event. Each element of a large set has its own, and nearly all hold one write, for
/// which a tree would allocate room for eleven.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Events(Vec<(ShortDot, Arc<[u8]>)>);

impl Events {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ShortDot, &Arc<[u8]>)> {
        self.0.iter().map(|(event, bytes)| (event, bytes))
    }

    pub(super) fn last(&self) -> Option<ShortDot> {
        self.0.last().map(|(event, _)| *event)
    }

    pub(super) fn contains(&self, event: ShortDot) -> bool {
        self.place_of(event).is_ok()
    }

    pub(super) fn insert(&mut self, event: ShortDot, bytes: Arc<[u8]>) {
        match self.place_of(event) {
            Ok(place) => self.0[place].1 = bytes,
            Err(_) if self.0.capacity() == 0 => self.0 = vec![(event, bytes)],
            Err(place) => self.0.insert(place, (event, bytes)),
        }
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(ShortDot) -> bool) {
        self.0.retain(|(event, _)| keeps(*event));
    }

    fn place_of(&self, event: ShortDot) -> Result<usize, usize> {
        self.0.binary_search_by_key(&event, |(held, _)| *held)
    }
}
