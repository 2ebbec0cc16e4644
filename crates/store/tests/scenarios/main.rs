//! Whole clusters of stores in virtual time.
#![allow(dead_code)]

mod clients;
mod history;
mod plain;
mod random;
mod rules;
mod scenario;
mod world;

use tidings_store::Bytes;
use tidings_store::record::Value;

fn bytes(text: &str) -> Bytes {
    text.as_bytes().into()
}

fn text(text: &str) -> Option<Value> {
    Some(Value::Bytes(bytes(text)))
}
