//! `cjson.decode`.
//!
//! Redis also reads `NaN`, `Infinity` and `1e999`, which serde_json refuses and cannot hold. So that
//! gets a text in which each number is replaced by its place in a list.

use mlua::{Error, IntoLua, Lua, LuaString, Result, Value};
use serde_json::Value as Json;
use tidings_store::limits::STRING_BYTES_MAX;

use super::sandbox::Fuel;
use super::values::table;
use crate::errors::over_limit;

/// The parsed text is outside the memory of Lua, so it has a limit of its own.
pub(super) fn decode(lua: &Lua, fuel: &Fuel, text: LuaString) -> Result<Value> {
    if text.as_bytes().len() > STRING_BYTES_MAX {
        return Err(fuel.refuse(over_limit("the JSON is too long: expected at most 1.5 MiB")));
    }

    let (outline, numbers) = take_numbers(&text.as_bytes());
    let json = serde_json::from_slice(&outline).map_err(|error| {
        // Only the original text gives the right column.
        Error::runtime(serde_json::from_slice::<Json>(&text.as_bytes()).err().unwrap_or(error))
    })?;
    of_json(lua, json, &numbers)
}

pub(super) fn take_numbers(mut text: &[u8]) -> (Vec<u8>, Vec<f64>) {
    let mut outline = Vec::with_capacity(text.len());
    let mut numbers = Vec::new();

    while let Some(token) = text.split_off(..token_length(text)) {
        match number(token) {
            Some(number) => {
                outline.extend(numbers.len().to_string().bytes());
                numbers.push(number);
            }
            None => outline.extend_from_slice(token),
        }
    }
    (outline, numbers)
}

/// A token is a string, a word or one other byte. The length is never 0.
fn token_length(text: &[u8]) -> usize {
    if text.first() != Some(&b'"') {
        let is_in_word = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        return text.iter().take_while(is_in_word).count().max(1);
    }

    let mut length = 1;
    while let Some(&byte) = text.get(length) {
        length += if byte == b'\\' { 2 } else { 1 };
        if byte == b'"' {
            break;
        }
    }
    length.min(text.len())
}

fn number(token: &[u8]) -> Option<f64> {
    match token {
        [b'"' | b'.', ..] => None,
        _ => str::from_utf8(token).ok()?.parse().ok(),
    }
}

fn of_json(lua: &Lua, json: Json, numbers: &[f64]) -> Result<Value> {
    let convert = |item| of_json(lua, item, numbers);
    match json {
        Json::Null => Ok(Value::NULL),
        Json::Bool(is_true) => Ok(Value::Boolean(is_true)),
        Json::Number(place) => {
            let number = place.as_u64().and_then(|place| numbers.get(place as usize));
            number.copied().map(Value::Number).ok_or_else(|| Error::runtime("invalid number"))
        }
        Json::String(text) => text.into_lua(lua),
        Json::Array(all) => table(lua, (1..).zip(all.into_iter().map(convert))),
        Json::Object(all) => table(lua, all.into_iter().map(|(name, item)| (name, convert(item)))),
    }
}
