//! Converts between values of Lua and replies, by the rules of Redis.

use mlua::{IntoLua, Lua, Result, Table, Value};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame as Frame;
use tidings_store::Bytes;
use tidings_store::limits::{STRING_BYTES_MAX, TRANSACTION_BYTES_MAX};
use tidings_store::record::Score;

use super::sandbox::Fuel;
use crate::errors::{Outcome, over_limit, plain};
use crate::replies::Replies;

/// A script with a deeper or longer reply has no effect.
const DEPTH_MAX: usize = 100;
const REPLY_BYTES_MAX: usize = 8 << 20;

/// The arguments of `redis.call`.
pub(super) fn words(given: &Table, count: usize) -> Outcome<Vec<Bytes>> {
    let mut bytes = 0;
    let word = |place| {
        let word: Bytes = match given.raw_get(place) {
            Ok(Value::String(text)) => text.as_bytes()[..].into(),
            Ok(Value::Integer(number)) => number.to_string().as_bytes().into(),
            Ok(Value::Number(number)) => text_of(number).as_bytes().into(),
            _ => return Err(plain("Command arguments must be strings or integers")),
        };
        bytes += word.len();
        if word.len() > STRING_BYTES_MAX || bytes > TRANSACTION_BYTES_MAX {
            return Err(over_limit("too long arguments: expected 1.5 MiB each and 2 MiB in all"));
        }
        Ok(word)
    };
    (1..=count).map(word).collect()
}

pub(super) fn of_reply(lua: &Lua, reply: &Replies) -> Result<Value> {
    let (frame, _) = decode(reply.unsent()).ok().flatten().expect("a command writes one reply");
    of_frame(lua, frame)
}

/// Writes what a script has returned.
pub(super) fn write(value: &Value, depth: usize, fuel: &Fuel, replies: &mut Replies) -> Result<()> {
    match value {
        Value::String(text) => replies.bulk(text.as_bytes()),
        Value::Integer(number) => replies.integer(*number),
        Value::Number(number) => replies.integer(*number as i64),
        Value::Boolean(true) => replies.integer(1),
        Value::Table(_) if depth == DEPTH_MAX => return Err(fuel.end("100 levels in its reply")),
        Value::Table(table) => write_table(table, depth + 1, fuel, replies)?,
        _ => replies.optional(None::<Bytes>),
    }
    match replies.unsent().len() {
        ..=REPLY_BYTES_MAX => fuel.spend(1),
        _ => Err(fuel.end("8 MiB in its reply")),
    }
}

/// The text of the error that this result becomes.
pub(super) fn error_in(result: &Value) -> Option<String> {
    let Ok(Value::String(text)) = result.as_table()?.raw_get("err") else { return None };
    Some(text.to_string_lossy())
}

/// The first of these fields that a table has decides about its kind. Without any, it is an array.
fn write_table(table: &Table, depth: usize, fuel: &Fuel, replies: &mut Replies) -> Result<()> {
    for field in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
        match (field, table.raw_get(field)?) {
            ("err", Value::String(text)) => replies.error(&text.to_string_lossy()),
            ("ok", Value::String(text)) => {
                replies.status(&text.to_string_lossy().replace(['\r', '\n'], " "));
            }
            ("double", Value::Integer(_) | Value::Number(_)) => {
                replies.number(b',', text_of(table.raw_get(field)?).as_bytes());
            }
            ("big_number", Value::String(text)) => replies.number(b'(', &text.as_bytes()),
            ("verbatim_string", Value::Table(text)) => {
                replies.text(&text.raw_get::<String>("string")?);
            }
            ("map", Value::Table(map)) => {
                replies.map(map.pairs::<Value, Value>().count());
                map.for_each(|key, value| {
                    [key, value].iter().try_for_each(|item| write(item, depth, fuel, replies))
                })?;
            }
            ("set", Value::Table(set)) => {
                replies.set(set.pairs::<Value, Value>().count());
                set.for_each(|key, _: Value| write(&key, depth, fuel, replies))?;
            }
            _ => continue,
        }
        return Ok(());
    }

    replies.array(table.sequence_values::<Value>().count());
    table.sequence_values().try_for_each(|item| write(&item?, depth, fuel, replies))
}

/// As in Redis, a negative zero is `0`, so commands take it for an integer.
fn text_of(number: f64) -> String {
    Score::new(number).map_or_else(|| "nan".to_owned(), |score| score.to_string())
}

fn of_frame(lua: &Lua, frame: Frame) -> Result<Value> {
    match frame {
        Frame::Null => Ok(Value::Boolean(false)),
        Frame::Integer(number) => Ok(Value::Number(number as f64)),
        Frame::BulkString(bytes) => lua.create_string(bytes).map(Value::String),
        Frame::SimpleString(text) => table(lua, [("ok", lua.create_string(text))]),
        Frame::Error(text) => table(lua, [("err", Ok(text))]),
        Frame::Array(all) => table(lua, (1..).zip(all.into_iter().map(|it| of_frame(lua, it)))),
    }
}

/// It takes one value at a time, because mlua panics if Rust holds some thousands.
pub(super) fn table<K: IntoLua, V: IntoLua>(
    lua: &Lua,
    pairs: impl IntoIterator<Item = (K, Result<V>)>,
) -> Result<Value> {
    let table = lua.create_table()?;
    pairs.into_iter().try_for_each(|(key, value)| table.raw_set(key, value?))?;
    Ok(Value::Table(table))
}
