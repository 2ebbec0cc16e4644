//! Turns an element into JSON with only the fields that a filter names.

use std::collections::BTreeMap;

use serde::ser::{SerializeSeq, SerializeStruct};
use serde::{Serialize, Serializer};
use serde_json::value::Serializer as Whole;
use serde_json::{Error, Map, Value};

/// A tree of names. Like a path, it passes through lists. It keeps maps whole.
#[derive(Debug, Default)]
pub(super) struct Named {
    /// A path ends here.
    is_whole: bool,
    fields: BTreeMap<String, Named>,
}

/// A struct or a list under construction.
pub(super) struct Part<'a, T>(&'a Named, T);

impl Named {
    pub(super) fn add(&mut self, path: &[String]) {
        match path {
            [] => self.is_whole = true,
            [name, rest @ ..] => self.fields.entry(name.clone()).or_default().add(rest),
        }
    }

    /// Whether each path begins with one of these, whose names are joined by dots.
    pub(super) fn is_within(&self, paths: &[&str]) -> bool {
        let is_covered = |(name, inner): (&String, &Named)| {
            let rests = paths.iter().filter_map(|path| path.strip_prefix(name)?.strip_prefix('.'));
            paths.contains(&&**name) || inner.is_within(&Vec::from_iter(rests))
        };
        !self.is_whole && !paths.is_empty() && self.fields.iter().all(is_covered)
    }

    pub(super) fn of<T: Serialize + ?Sized>(&self, value: &T) -> Result<Value, Error> {
        if self.is_whole { value.serialize(Whole) } else { value.serialize(self) }
    }
}

/// Leaves these methods to the serializer of serde_json.
macro_rules! whole {
    ($($method:ident $(<$value:ident>)? ($($name:ident: $kind:ty),*) -> $result:ident;)*) => {$(
        fn $method $(<$value: Serialize + ?Sized>)? (
            self, $($name: $kind),*
        ) -> Result<Self::$result, Error> {
            Whole.$method($($name),*)
        }
    )*};
}

type Name = &'static str;

impl<'a> Serializer for &'a Named {
    type Ok = Value;
    type Error = Error;
    type SerializeStruct = Part<'a, Map<String, Value>>;
    type SerializeSeq = Part<'a, Vec<Value>>;
    type SerializeMap = <Whole as Serializer>::SerializeMap;
    type SerializeTuple = <Whole as Serializer>::SerializeTuple;
    type SerializeTupleStruct = <Whole as Serializer>::SerializeTupleStruct;
    type SerializeTupleVariant = <Whole as Serializer>::SerializeTupleVariant;
    type SerializeStructVariant = <Whole as Serializer>::SerializeStructVariant;

    fn serialize_struct(self, _: Name, _: usize) -> Result<Self::SerializeStruct, Error> {
        Ok(Part(self, Map::new()))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self::SerializeSeq, Error> {
        Ok(Part(self, Vec::new()))
    }

    whole! {
        serialize_bool(value: bool) -> Ok;
        serialize_i8(value: i8) -> Ok;
        serialize_i16(value: i16) -> Ok;
        serialize_i32(value: i32) -> Ok;
        serialize_i64(value: i64) -> Ok;
        serialize_u8(value: u8) -> Ok;
        serialize_u16(value: u16) -> Ok;
        serialize_u32(value: u32) -> Ok;
        serialize_u64(value: u64) -> Ok;
        serialize_f32(value: f32) -> Ok;
        serialize_f64(value: f64) -> Ok;
        serialize_char(value: char) -> Ok;
        serialize_str(value: &str) -> Ok;
        serialize_bytes(value: &[u8]) -> Ok;
        serialize_none() -> Ok;
        serialize_some<T>(value: &T) -> Ok;
        serialize_unit() -> Ok;
        serialize_unit_struct(name: Name) -> Ok;
        serialize_unit_variant(name: Name, at: u32, variant: Name) -> Ok;
        serialize_newtype_struct<T>(name: Name, value: &T) -> Ok;
        serialize_newtype_variant<T>(name: Name, at: u32, variant: Name, value: &T) -> Ok;
        serialize_map(len: Option<usize>) -> SerializeMap;
        serialize_tuple(len: usize) -> SerializeTuple;
        serialize_tuple_struct(name: Name, len: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(name: Name, at: u32, variant: Name, len: usize)
            -> SerializeTupleVariant;
        serialize_struct_variant(name: Name, at: u32, variant: Name, len: usize)
            -> SerializeStructVariant;
    }
}

impl SerializeStruct for Part<'_, Map<String, Value>> {
    type Ok = Value;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        name: Name,
        value: &T,
    ) -> Result<(), Error> {
        if let Some(named) = self.0.fields.get(name) {
            self.1.insert(name.to_owned(), named.of(value)?);
        }
        Ok(())
    }

    fn end(self) -> Result<Value, Error> {
        Ok(Value::Object(self.1))
    }
}

impl SerializeSeq for Part<'_, Vec<Value>> {
    type Ok = Value;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.1.push(self.0.of(value)?);
        Ok(())
    }

    fn end(self) -> Result<Value, Error> {
        Ok(Value::Array(self.1))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[derive(Clone, Serialize)]
    struct Inner {
        id: u8,
        meta: BTreeMap<Name, u8>,
    }

    #[derive(Serialize)]
    struct Outer {
        name: Name,
        one: Inner,
        many: Vec<Inner>,
    }

    #[test]
    fn only_named_fields_are_produced_and_each_of_them_whole() {
        let inner = Inner { id: 1, meta: [("a", 2), ("b", 3)].into() };
        let outer = Outer { name: "n", one: inner.clone(), many: vec![inner.clone(), inner] };
        let meta = json!({ "a": 2, "b": 3 });
        for (paths, expected) in [
            ("name", json!({ "name": "n" })),
            ("many.id", json!({ "many": [{ "id": 1 }, { "id": 1 }] })),
            ("one.meta.a name", json!({ "name": "n", "one": { "meta": meta } })),
            ("one.id one", json!({ "one": { "id": 1, "meta": meta } })),
        ] {
            let mut named = Named::default();
            for path in paths.split(' ') {
                named.add(&Vec::from_iter(path.split('.').map(str::to_owned)));
            }
            assert_eq!(named.of(&outer).unwrap(), expected, "{paths}");
        }
    }
}
