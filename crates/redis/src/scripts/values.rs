//! Converts between values of Lua, replies and JSON, by the rules of Redis.

use mlua::{Error, IntoLua, Lua, LuaString, Result, Table, Value};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame as Frame;
use serde_json::Value as Json;
use tidings_store::Bytes;
use tidings_store::limits::{STRING_BYTES_MAX, TRANSACTION_BYTES_MAX};
use tidings_store::record::Score;

use super::sandbox::Fuel;
use crate::errors::{Outcome, over_limit};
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
            Ok(Value::Number(number)) => number.to_string().as_bytes().into(),
            _ => return Err("ERR Command arguments must be strings or integers".to_owned()),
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

/// The first of these fields that a table has decides about its kind. Without any, it is an array.
fn write_table(table: &Table, depth: usize, fuel: &Fuel, replies: &mut Replies) -> Result<()> {
    for field in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
        match (field, table.raw_get(field)?) {
            ("err", Value::String(text)) => replies.error(&text.to_string_lossy()),
            ("ok", Value::String(text)) => {
                replies.status(&text.to_string_lossy().replace(['\r', '\n'], " "));
            }
            ("double", Value::Integer(_) | Value::Number(_)) => {
                let text = Score::new(table.raw_get(field)?).map(|score| score.to_string());
                replies.number(b',', text.as_deref().unwrap_or("nan").as_bytes());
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

/// The parsed text is outside the memory of Lua, so it has a limit of its own.
pub(super) fn decode_json(lua: &Lua, text: LuaString) -> Result<Value> {
    if text.as_bytes().len() > STRING_BYTES_MAX {
        return Err(Error::runtime(over_limit("the JSON is too long: expected at most 1.5 MiB")));
    }
    of_json(lua, serde_json::from_slice(&text.as_bytes()).map_err(Error::runtime)?)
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

fn of_json(lua: &Lua, json: Json) -> Result<Value> {
    match json {
        Json::Null => Ok(Value::NULL),
        Json::Bool(is_true) => Ok(Value::Boolean(is_true)),
        Json::Number(number) => number.as_f64().into_lua(lua),
        Json::String(text) => text.into_lua(lua),
        Json::Array(all) => table(lua, (1..).zip(all.into_iter().map(|it| of_json(lua, it)))),
        Json::Object(all) => table(lua, all.into_iter().map(|(name, it)| (name, of_json(lua, it)))),
    }
}

/// It takes one value at a time, because mlua panics if Rust holds some thousands.
fn table<K: IntoLua, V: IntoLua>(
    lua: &Lua,
    pairs: impl IntoIterator<Item = (K, Result<V>)>,
) -> Result<Value> {
    let table = lua.create_table()?;
    pairs.into_iter().try_for_each(|(key, value)| table.raw_set(key, value?))?;
    Ok(Value::Table(table))
}
