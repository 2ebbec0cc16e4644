//! Lists and objects whose parts are made while they are written. Each can be written once.

use std::cell::Cell;

use serde::{Serialize, Serializer};

pub(crate) fn list(items: impl Iterator<Item: Serialize>) -> impl Serialize {
    List(Cell::new(Some(items)))
}

pub(crate) fn object(
    fields: impl Iterator<Item = (impl Serialize, impl Serialize)>,
) -> impl Serialize {
    Object(Cell::new(Some(fields)))
}

struct List<I>(Cell<Option<I>>);

struct Object<I>(Cell<Option<I>>);

impl<I: Iterator<Item: Serialize>> Serialize for List<I> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.0.take().expect("a list is written once"))
    }
}

impl<K: Serialize, V: Serialize, I: Iterator<Item = (K, V)>> Serialize for Object<I> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0.take().expect("an object is written once"))
    }
}
