//! An interpreter that runs one script after another, each within its own limits.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use mlua::chunk::ChunkMode;
use mlua::{
    Error, Function, HookTriggers, Lua, LuaOptions, LuaString, Result, StdLib, Table, Value,
    VmState,
};
use tidings_server::memory;
use tidings_store::Bytes;
use tidings_store::io::UNCHANGED;

use super::{encoding, json, patterns};
use crate::errors::{Cause, Code, Failure, Outcome, over_limit, shown};
use crate::texts;

/// What may follow `#!lua`.
const SHEBANG_WORDS: [&str; 6] =
    ["flags", "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];
/// A script that reaches one of these three ends, and has no effect.
const INSTRUCTIONS_MAX: usize = 20_000_000;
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
    /// These two are functions of the prelude.
    start: Function,
    is_unchanged: Function,
    /// The tables that outlast a script, each with its metatable.
    shared: Vec<(Table, Option<Table>)>,
    lua: Lua,
    pub(super) fuel: Rc<Fuel>,
}

pub(super) struct Fuel {
    spent: Cell<usize>,
    began: Cell<Instant>,
    /// Why the script has to end without any effect.
    failure: OnceCell<Failure>,
    /// The last call that a library has refused. It is cleared when it is counted.
    pub(super) refusal: Cell<Option<Failure>>,
}

/// An error that a script has not caught.
#[derive(Debug)]
pub(super) struct Raised {
    /// `None` if it has passed on the last failure of a command.
    pub(super) own: Option<Failure>,
    pub(super) line: usize,
}

impl Fuel {
    /// Once it has failed, it always does.
    pub(super) fn spend(&self, instructions: usize) -> Result<()> {
        self.spent.set(self.spent.get().saturating_add(instructions));
        match self.failure.get() {
            Some(failure) => Err(Error::runtime(failure)),
            None if self.spent.get() > INSTRUCTIONS_MAX => Err(self.end("20 million instructions")),
            None if self.began.get().elapsed() > TIME_MAX => Err(self.end("5 s")),
            None => Ok(()),
        }
    }

    pub(super) fn end(&self, limit: &str) -> Error {
        self.abort(exceeded(limit))
    }

    /// The script can catch this error, and go on.
    pub(super) fn refuse(&self, failure: Failure) -> Error {
        let error = Error::runtime(&failure);
        self.refusal.set(Some(failure));
        error
    }

    /// The script cannot catch this error.
    pub(super) fn abort(&self, failure: Failure) -> Error {
        Error::runtime(self.failure.get_or_init(|| failure))
    }
}

impl Sandbox {
    pub(super) fn new() -> Outcome<Sandbox> {
        Sandbox::with_prelude().map_err(|error| Code::Err.because(error))
    }

    fn with_prelude() -> Result<Sandbox> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        lua.set_memory_limit(memory::SCRIPT.bytes())?;
        let began = Cell::new(Instant::now());
        let fuel = Rc::new(Fuel {
            spent: Cell::new(0),
            began,
            failure: OnceCell::new(),
            refusal: Cell::new(None),
        });

        let prelude = lua.load(&PRELUDE[..]).set_mode(ChunkMode::Binary);
        let (start, is_unchanged, tables): (_, _, Vec<Table>) =
            prelude.call(Sandbox::natives(&lua, &fuel)?)?;
        let shared = tables.iter().map(|table| (table.clone(), table.metatable())).collect();
        Ok(Sandbox { start, is_unchanged, shared, lua, fuel })
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.lua.used_memory()
    }

    /// Whether the scripts so far have left nothing that the next one could notice.
    pub(super) fn is_as_new(&self) -> bool {
        // Within Lua, the field `__metatable` could hide another metatable.
        self.shared.iter().all(|(table, metatable)| table.metatable() == *metatable)
            && matches!(self.is_unchanged.call(()), Ok(true))
    }

    /// Also returns whether the script has the flag `no-writes`.
    pub(super) fn compile(&self, text: &[u8]) -> Outcome<(Function, bool)> {
        let line = text.split(|&byte| byte == b'\n').next().filter(|it| it.starts_with(b"#!"));
        let (line, body) = text.split_at(line.map_or(0, <[u8]>::len));
        let line = String::from_utf8_lossy(line);
        let mut words = line.split([' ', '=', ',', '\r']);
        if !matches!(words.next(), Some("" | "#!lua")) {
            return Err(Code::Err
                .because(format!("the first line '{}': expected #!lua", shown(line.as_bytes()))));
        }
        let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
        // A misspelt `no-writes` would let the script write.
        if let Some(word) = words.iter().find(|word| !SHEBANG_WORDS.contains(word)) {
            let word = shown(word.as_bytes());
            return Err(Code::Err.because(format!("Unexpected flag in script shebang: {word}")));
        }

        // The parser of Lua 5.1 does not protect the name of a chunk from the collector.
        self.lua.gc_stop();
        let chunk = self.lua.load(body).set_name("@user_script").set_mode(ChunkMode::Text);
        let script = chunk.into_function().map_err(|error| match error {
            Error::SyntaxError { message, .. } => {
                Code::Err.because(format!("Error compiling script (new function): {message}"))
            }
            error => self.failure(&error),
        })?;
        self.lua.gc_restart();
        Ok((script, words.contains(&"no-writes")))
    }

    /// The inner error is one of the script. The outer one is a limit.
    pub(super) fn run(
        &self,
        script: Function,
        keys: &[Bytes],
        arguments: &[Bytes],
        call: impl FnMut(&Lua, (Table, usize, bool)) -> Result<Value>,
    ) -> Result<std::result::Result<Value, Raised>> {
        let lua = &self.lua;
        let fuel = Rc::clone(&self.fuel);
        fuel.spent.set(0);
        fuel.began.set(Instant::now());
        // Lua 5.1 does not collect when it lacks memory, so earlier garbage would count otherwise.
        lua.set_memory_limit(lua.used_memory() + memory::SCRIPT.bytes())?;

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

        let (value, line, message, reply): (Value, Option<usize>, _, _) =
            lua.scope(|scope| self.start.call((script, scope.create_function_mut(call)?)))?;
        self.fuel.spend(0)?;

        let worded =
            |code: Code, text: Option<LuaString>| Some(code.because(text?.to_string_lossy()));
        let own = worded(Code::Err, message).or_else(|| worded(Code::Custom, reply));
        Ok(line.map_or(Ok(value), |line| Err(Raised { own, line })))
    }

    pub(super) fn failure(&self, error: &Error) -> Failure {
        match self.fuel.failure.get() {
            Some(failure) => failure.clone(),
            None if is_memory(error) => exceeded(MEMORY),
            None => Code::Err.because(format!("the script has failed{UNCHANGED}: {error}")),
        }
    }

    /// What the prelude needs. None of these calls back into Lua, which keeps the stack short.
    fn natives(lua: &Lua, shared_fuel: &Rc<Fuel>) -> Result<Table> {
        let fuel = Rc::clone(shared_fuel);
        let find = lua.create_function(move |lua, given| patterns::find(lua, &fuel, given))?;
        let fuel = Rc::clone(shared_fuel);
        let check = lua.create_function(move |_, caught: Value| match caught {
            Value::String(text) if text == "not enough memory" => Err(fuel.end(MEMORY)),
            Value::Error(error) if is_memory(&error) => Err(fuel.end(MEMORY)),
            _ => fuel.spend(0),
        })?;
        let fuel = Rc::clone(shared_fuel);
        let decode = lua.create_function(move |lua, text| json::decode(lua, &fuel, text))?;
        let fuel = Rc::clone(shared_fuel);
        let encode = lua.create_function(move |lua, value| encoding::encode(lua, &fuel, value))?;
        let fuel = Rc::clone(shared_fuel);
        let lack = lua.create_function(move |_, what: String| {
            let text = format!("'{what}' is not supported in scripts");
            fuel.refusal.set(Some(Code::Err.because(&text).caused_by(Cause::Unsupported)));
            Ok(text)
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
            ("lack", lack),
            ("line", lua.create_function(line)?),
            ("log", lua.create_function(log)?),
            ("sha1", lua.create_function(|_, it: LuaString| Ok(texts::hash(&it.as_bytes())))?),
            ("decode", decode),
            ("encode", encode),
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

fn exceeded(limit: &str) -> Failure {
    over_limit(format!("the script exceeds {limit}{UNCHANGED}"))
}

fn is_memory(error: &Error) -> bool {
    match error {
        Error::CallbackError { cause, .. } => is_memory(cause),
        _ => matches!(error, Error::MemoryError(_)),
    }
}

pub(super) const MEMORY: &str = "32 MiB of memory";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_script_has_all_its_instructions_and_time() {
        let sandbox = Sandbox::new().unwrap();
        let (script, _) = sandbox.compile(b"for i = 1, 1100 do end").unwrap();

        let spent = [(); 3].map(|()| {
            sandbox.fuel.spent.set(INSTRUCTIONS_MAX);
            sandbox.fuel.began.set(Instant::now() - TIME_MAX);
            sandbox.run(script.clone(), &[], &[], |_, _| Ok(Value::Nil)).unwrap().unwrap();
            sandbox.fuel.spent.get()
        });
        assert_eq!(spent, [1000; 3]);
    }
}
