//! `cjson.encode`.
//!
//! The text grows outside the memory of Lua, and no hook runs meanwhile, so this checks both limits.

use std::io::Write;

use mlua::{Error, Lua, LuaString, Table, Value};

use tidings_server::memory;

use super::sandbox::{Fuel, MEMORY};

const DEPTH_MAX: usize = 1000;

struct Encoder<'a> {
    lua: &'a Lua,
    fuel: &'a Fuel,
    text: Vec<u8>,
    /// The tables that are begun, the innermost last. Recursion could overflow the thread's stack.
    open: Vec<OpenTable>,
}

struct OpenTable {
    items: Box<dyn Iterator<Item = mlua::Result<Item>>>,
    closer: u8,
}

/// An item of an array has no key.
type Item = (Option<Value>, Value);

enum Stop {
    /// The script can catch this.
    Unfit(&'static str),
    Failed(Error),
}

/// Returns the text, or why the value has none.
pub(super) fn encode(
    lua: &Lua,
    fuel: &Fuel,
    value: Value,
) -> mlua::Result<(Option<LuaString>, Option<&'static str>)> {
    let mut encoder = Encoder { lua, fuel, text: Vec::new(), open: Vec::new() };
    match encoder.run(value) {
        Ok(()) => Ok((Some(lua.create_string(encoder.text)?), None)),
        Err(Stop::Unfit(why)) => Ok((None, Some(why))),
        Err(Stop::Failed(error)) => Err(error),
    }
}

impl Encoder<'_> {
    fn run(&mut self, value: Value) -> Result<(), Stop> {
        self.begin(value)?;

        while let Some(table) = self.open.last_mut() {
            let Some((key, value)) = table.items.next().transpose()? else {
                self.text.push(table.closer);
                self.open.pop();
                continue;
            };

            if !matches!(self.text.last(), Some(b'[' | b'{')) {
                self.text.push(b',');
            }
            if let Some(key) = key {
                let name = self.lua.coerce_string(key)?;
                self.put_string(&name.ok_or(Stop::Unfit(BAD_KEY))?.as_bytes())?;
                self.text.push(b':');
            }
            self.begin(value)?;
        }
        Ok(())
    }

    /// Writes a plain value, or opens a table.
    fn begin(&mut self, value: Value) -> Result<(), Stop> {
        self.check_limits()?;

        match value {
            Value::Nil => self.text.extend(b"null"),
            _ if value.is_null() => self.text.extend(b"null"),
            Value::Boolean(is_true) => write!(self.text, "{is_true}")?,
            Value::Integer(number) if number.unsigned_abs() < EXPONENT_FROM => {
                write!(self.text, "{number}")?;
            }
            Value::Number(number) if !number.is_finite() => return Err(Stop::Unfit(BAD_NUMBER)),
            Value::Integer(_) | Value::Number(_) => {
                let digits = self.lua.coerce_string(value)?.expect("each number has a text");
                self.text.extend_from_slice(&digits.as_bytes());
            }
            Value::String(string) => self.put_string(&string.as_bytes())?,
            Value::Table(table) => self.open_table(table)?,
            Value::Function(_) => return Err(Stop::Unfit("Cannot serialise this function")),
            _ => return Err(Stop::Unfit("Cannot serialise this userdata")),
        }
        Ok(())
    }

    fn open_table(&mut self, table: Table) -> Result<(), Stop> {
        if self.open.len() >= DEPTH_MAX {
            return Err(Stop::Unfit("Cannot serialise, excessive nesting"));
        }

        let (opener, opened) = match self.array_length(&table)? {
            Some(length) => {
                let items = (1..=length).map(move |place| Ok((None, table.raw_get(place)?)));
                (b'[', OpenTable { items: Box::new(items), closer: b']' })
            }
            None => (b'{', OpenTable { items: Box::new(fields(self.lua, table)?), closer: b'}' }),
        };
        self.text.push(opener);
        self.open.push(opened);
        Ok(())
    }

    /// `None` for an object, which an empty table is too.
    fn array_length(&self, table: &Table) -> Result<Option<i64>, Stop> {
        let mut length = 0;
        let mut count = 0;
        for pair in table.pairs::<Value, Value>() {
            self.check_limits()?;
            let (Value::Integer(place @ 1..), _) = pair? else { return Ok(None) };
            length = length.max(place);
            count += 1;
        }

        if length > 10 && length > 2 * count {
            return Err(Stop::Unfit("Cannot serialise table: excessively sparse array"));
        }
        Ok((length > 0).then_some(length))
    }

    fn put_string(&mut self, string: &[u8]) -> Result<(), Stop> {
        self.text.push(b'"');
        for piece in string.chunks(PIECE_BYTES) {
            self.check_limits()?;
            for &byte in piece {
                match byte {
                    b'"' | b'\\' | b'/' => self.text.extend([b'\\', byte]),
                    0x08 => self.text.extend(b"\\b"),
                    0x0C => self.text.extend(b"\\f"),
                    b'\n' => self.text.extend(b"\\n"),
                    b'\r' => self.text.extend(b"\\r"),
                    b'\t' => self.text.extend(b"\\t"),
                    _ if byte.is_ascii_control() => write!(self.text, "\\u{byte:04x}")?,
                    _ => self.text.push(byte),
                }
            }
        }
        self.text.push(b'"');
        Ok(())
    }

    fn check_limits(&self) -> mlua::Result<()> {
        if self.text.len() > memory::SCRIPT.bytes() {
            return Err(self.fuel.end(MEMORY));
        }
        self.fuel.spend(1)
    }
}

/// The keys wait in the memory of Lua, because Rust can refer to only a few thousand of its values.
fn fields(
    lua: &Lua,
    table: Table,
) -> mlua::Result<impl Iterator<Item = mlua::Result<Item>> + use<>> {
    let keys = lua.create_table()?;
    table.for_each(|key: Value, _: Value| keys.raw_push(key))?;

    Ok((1..=keys.raw_len()).map(move |place| {
        let key: Value = keys.raw_get(place)?;
        let value = table.raw_get(&key)?;
        Ok((Some(key), value))
    }))
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Failed(error)
    }
}

impl From<std::io::Error> for Stop {
    fn from(error: std::io::Error) -> Stop {
        Stop::Failed(error.into())
    }
}

/// Lua prints 14 digits.
const EXPONENT_FROM: u64 = 100_000_000_000_000;
const PIECE_BYTES: usize = 4096;
const BAD_KEY: &str = "Cannot serialise table: a key must be a number or a string";
const BAD_NUMBER: &str = "Cannot serialise this number";
