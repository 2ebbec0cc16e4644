//! Whole clusters of stores in virtual time.

mod bundles;
mod burial;
mod busy;
mod clients;
mod clocks;
mod cold;
mod conflicts;
mod databases;
mod failures;
mod faults;
mod format;
mod hidden;
mod history;
mod hostile;
mod index;
mod linear;
mod moves;
mod ordering;
mod oversized;
mod pieces;
mod plain;
mod random;
mod repair;
mod restores;
mod rules;
mod scenario;
mod sizes;
mod slowness;
mod space;
mod waves;
mod world;

use tidings_store::Bytes;
use tidings_store::record::Value;

fn bytes(text: &str) -> Bytes {
    text.as_bytes().into()
}

fn text(text: &str) -> Option<Value> {
    Some(Value::Bytes(bytes(text)))
}
