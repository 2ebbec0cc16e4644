//! An interpreter for one run of one script, so that nothing passes from one client to another.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use mlua::chunk::ChunkMode;
use mlua::{
    Error, Function, HookTriggers, Lua, LuaOptions, LuaString, Result, StdLib, Table, Value,
    VmState,
};
use tidings_store::Bytes;

use super::{patterns, values};
use crate::errors::{Outcome, over_limit, shown};
use crate::texts;

/// A script that reaches one of these three ends, and has no effect.
const INSTRUCTIONS_MAX: usize = 20_000_000;
const MEMORY_BYTES_MAX: usize = 32 << 20;
/// One instruction can copy megabytes, so their number alone does not limit the time.
const TIME_MAX: Duration = Duration::from_secs(5);
const INSTRUCTIONS_PER_CHECK: u32 = 200;

/// The only bytecode that is ever loaded. To compile it would take longer than most scripts.
static PRELUDE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let lua = Lua::new();
    let prelude = lua.load(include_str!("prelude.lua")).set_name("=prelude").into_function();
    prelude.expect("the prelude compiles").dump(false)
});

pub(super) struct Sandbox {
    lua: Lua,
    pub(super) fuel: Rc<Fuel>,
}

pub(super) struct Fuel {
    spent: Cell<usize>,
    began: Instant,
    /// The limit that the script has reached.
    limit: Cell<Option<&'static str>>,
}

impl Fuel {
    /// Once it has failed, it always does.
    pub(super) fn spend(&self, instructions: usize) -> Result<()> {
        self.spent.set(self.spent.get().saturating_add(instructions));
        match self.limit.get() {
            Some(limit) => Err(self.end(limit)),
            None if self.spent.get() > INSTRUCTIONS_MAX => Err(self.end("20 million instructions")),
            None if self.began.elapsed() > TIME_MAX => Err(self.end("5 s")),
            None => Ok(()),
        }
    }

    pub(super) fn end(&self, limit: &'static str) -> Error {
        self.limit.set(self.limit.get().or(Some(limit)));
        Error::runtime(limit)
    }
}

impl Sandbox {
    pub(super) fn new() -> Outcome<Sandbox> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new());
        let lua = lua.and_then(|lua| lua.set_memory_limit(MEMORY_BYTES_MAX).map(|_| lua));
        let fuel = Fuel { spent: Cell::new(0), began: Instant::now(), limit: Cell::new(None) };
        Ok(Sandbox { lua: lua.map_err(|error| format!("ERR {error}"))?, fuel: Rc::new(fuel) })
    }

    /// Also returns whether the script has the flag `no-writes`.
    pub(super) fn compile(&self, text: &[u8]) -> Outcome<(Function, bool)> {
        let line = text.split(|&byte| byte == b'\n').next().filter(|it| it.starts_with(b"#!"));
        let (line, body) = text.split_at(line.map_or(0, <[u8]>::len));
        let line = String::from_utf8_lossy(line);
        let mut words = line.split([' ', '=', ',', '\r']);
        if !matches!(words.next(), Some("" | "#!lua")) {
            return Err(format!("ERR the first line '{}': expected #!lua", shown(line.as_bytes())));
        }
        // The parser of Lua 5.1 does not protect the name of a chunk from the collector.
        self.lua.gc_stop();
        let chunk = self.lua.load(body).set_name("@user_script").set_mode(ChunkMode::Text);
        let script = chunk.into_function().map_err(|error| match error {
            Error::SyntaxError { message, .. } => {
                format!("ERR Error compiling script (new function): {message}")
            }
            error => self.failure(&error),
        })?;
        self.lua.gc_restart();
        Ok((script, words.any(|word| word == "no-writes")))
    }

    /// The inner error is one of the script, with its line. The outer one is a limit.
    pub(super) fn run(
        &self,
        script: Function,
        keys: &[Bytes],
        arguments: &[Bytes],
        call: impl FnMut(&Lua, (Table, usize, bool)) -> Result<Value>,
    ) -> Result<std::result::Result<Value, (String, usize)>> {
        let (lua, fuel) = (&self.lua, Rc::clone(&self.fuel));
        for (name, words) in [("KEYS", keys), ("ARGV", arguments)] {
            let table = lua.create_table_with_capacity(words.len(), 0)?;
            for (word, place) in words.iter().zip(1..) {
                // Strings that were made to collide take long, and no hook runs yet.
                fuel.spend(0)?;
                table.raw_set(place, LuaString::wrap(word))?;
            }
            lua.globals().raw_set(name, table)?;
        }
        let often = HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK);
        lua.set_global_hook(often, move |_, _| {
            fuel.spend(INSTRUCTIONS_PER_CHECK as usize).map(|()| VmState::Continue)
        })?;
        let (value, why, line): (Value, Option<LuaString>, Option<usize>) = lua.scope(|scope| {
            let prelude = lua.load(&PRELUDE[..]).set_mode(ChunkMode::Binary);
            prelude.call((script, scope.create_function_mut(call)?, self.natives()?))
        })?;
        self.fuel.spend(0)?;
        Ok(why.map_or(Ok(value), |why| Err((why.to_string_lossy(), line.unwrap_or(1)))))
    }

    pub(super) fn failure(&self, error: &Error) -> String {
        match self.fuel.limit.get().or(is_memory(error).then_some(MEMORY)) {
            Some(limit) => {
                over_limit(format!("the script exceeds {limit}, and nothing was changed"))
            }
            None => format!("ERR the script has failed, and nothing was changed: {error}"),
        }
    }

    /// What the prelude needs. None of these calls back into Lua, which keeps the stack short.
    fn natives(&self) -> Result<Table> {
        let (lua, fuel) = (&self.lua, Rc::clone(&self.fuel));
        let find = lua.create_function(move |lua, given| patterns::find(lua, &fuel, given))?;
        let fuel = Rc::clone(&self.fuel);
        let check = lua.create_function(move |_, caught: Value| match caught {
            Value::String(text) if text == "not enough memory" => Err(fuel.end(MEMORY)),
            Value::Error(error) if is_memory(&error) => Err(fuel.end(MEMORY)),
            _ => fuel.spend(0),
        })?;
        let line = |lua: &Lua, ()| {
            Ok((1..16).find_map(|level| {
                lua.inspect_stack(level, |it| {
                    it.current_line()
                        .filter(|_| it.source().source.as_deref() == Some("@user_script"))
                })?
            }))
        };
        let log = |_: &Lua, text: LuaString| {
            tracing::debug!("redis: a script says {:?}", shown(&text.as_bytes()));
            Ok(())
        };
        let natives = lua.create_table_from([
            ("find", find),
            ("check", check),
            ("line", lua.create_function(line)?),
            ("log", lua.create_function(log)?),
            ("sha1", lua.create_function(|_, it: LuaString| Ok(texts::hash(&it.as_bytes())))?),
            ("decode", lua.create_function(values::decode_json)?),
            ("random", lua.create_function(|_, state| Ok(next_random(state)))?),
        ])?;
        natives.raw_set("null", Value::NULL).map(|()| natives)
    }
}

/// One step of `lrand48`, whose product does not fit into a number of Lua.
fn next_random(state: Option<u64>) -> u64 {
    state.unwrap_or_else(|| fastrand::u64(..)).wrapping_mul(0x5_DEEC_E66D).wrapping_add(11)
        % (1 << 48)
}

fn is_memory(error: &Error) -> bool {
    match error {
        Error::CallbackError { cause, .. } => is_memory(cause),
        _ => matches!(error, Error::MemoryError(_)),
    }
}

const MEMORY: &str = "32 MiB of memory";
