//! Keeps an interpreter, with its compiled scripts, for the next script of the same user.
//!
//! Lua cannot change threads, so each thread keeps its own, and frees those that are idle.

use std::collections::BTreeMap;

use mlua::Function;
use tidings::threads;
use tidings_store::Bytes;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::sandbox::Sandbox;
use crate::errors::Outcome;

/// A process keeps no more interpreters. Further scripts each get a new one.
static PLACES: Semaphore = Semaphore::const_new(16);
/// An interpreter is discarded once it has more scripts, or more bytes with their texts.
const SCRIPTS_MAX: usize = 256;
const BYTES_MAX: usize = 2 << 20;

/// The interpreter is discarded unless it is given back.
pub(super) struct Lease {
    user: String,
    /// What [`Sandbox::compile`] has returned for each text.
    compiled: BTreeMap<Bytes, (Function, bool)>,
    text_bytes: usize,
    pub(super) sandbox: Sandbox,
    place: Option<SemaphorePermit<'static>>,
}

impl Lease {
    pub(super) fn take(user: &str) -> Outcome<Lease> {
        if let Some(kept) = threads::take_kept(|kept: &Lease| kept.user == user) {
            return Ok(*kept);
        }

        Ok(Lease {
            user: user.to_owned(),
            compiled: BTreeMap::new(),
            text_bytes: 0,
            sandbox: Sandbox::new()?,
            place: PLACES.try_acquire().ok(),
        })
    }

    pub(super) fn compile(&mut self, text: &Bytes) -> Outcome<(Function, bool)> {
        if let Some(known) = self.compiled.get(text) {
            return Ok(known.clone());
        }

        let script = self.sandbox.compile(text)?;
        self.compiled.insert(text.clone(), script.clone());
        self.text_bytes += text.len();
        Ok(script)
    }

    /// Call it only after a script has succeeded.
    pub(super) fn give_back(self) {
        let is_small = self.compiled.len() <= SCRIPTS_MAX
            && self.text_bytes + self.sandbox.used_bytes() <= BYTES_MAX;
        if self.place.is_some() && is_small && self.sandbox.is_as_new() {
            threads::keep(self);
        }
    }
}

#[cfg(test)]
mod tests {
    use mlua::Value;

    use super::*;

    fn run(user: &str, text: &str) -> String {
        let mut lease = Lease::take(user).unwrap();
        let (script, _) = lease.compile(&text.as_bytes().into()).unwrap();
        let ended = lease.sandbox.run(script, &[], &[], |_, _| Ok(Value::Nil));
        let shown = ended.expect(text).expect(text).to_string().unwrap();
        lease.give_back();
        shown
    }

    /// It also discards the interpreter.
    fn kept_scripts(user: &str) -> usize {
        Lease::take(user).unwrap().compiled.len()
    }

    #[test]
    fn only_the_same_user_gets_an_interpreter_again() {
        for text in ["return 1", "return ('a'):gsub('a', cjson.encode)", "return 1"] {
            run("ada", text);
        }
        assert_eq!(["bob", "ada", "ada"].map(kept_scripts), [0, 2, 0]);
    }

    #[test]
    fn a_change_of_anything_shared_discards_the_interpreter() {
        let tables = "_G string table math redis cjson getmetatable('') getmetatable(_G)";
        let changes = [
            "rawset(t, 'left', false)",
            "t[next(t)] = nil",
            "t[next(t)] = {}",
            "setmetatable(t, {__metatable = getmetatable(t)})",
        ];
        let of_table = |table| changes.map(|change| format!("local t = {table} {change}"));
        let others = [
            "setmetatable(_G, nil)",
            "cjson.null = 1",
            "redis.LOG_DEBUG = tonumber('-0')",
            "local m = getmetatable(_G) m.__eq = function() m.__eq = nil return true end
            _G = setmetatable({}, m)",
            "collectgarbage('stop')",
            "collectgarbage('setpause', 1000)",
            "collectgarbage('setstepmul', 1)",
        ];

        for text in tables.split(' ').flat_map(of_table).chain(others.map(str::to_owned)) {
            run("ada", &text);
            assert_eq!(kept_scripts("ada"), 0, "{text}");
        }
    }

    #[test]
    fn a_kept_interpreter_shows_nothing_of_the_last_script() {
        for (first, second) in [
            ("KEYS[1] = 1 ARGV = {2}", "return #KEYS + #ARGV == 0"),
            ("setmetatable(KEYS, {})", "return not getmetatable(KEYS)"),
            ("pcall(function() left = 1 end)", "return not rawget(_G, 'left')"),
            ("assert(not pcall(function() setfenv(1, {}) end))", "return _G.type == type"),
            ("pcall(cjson.encode_max_depth, 1)", "return cjson.encode({{1}}) == '[[1]]'"),
            (
                "math.randomseed(1)",
                "local drawn = math.random() math.randomseed(1) return drawn ~= math.random()",
            ),
        ] {
            run("ada", first);
            assert_eq!(run("ada", second), "true", "{first}");
            assert_eq!(kept_scripts("ada"), 2, "{first}");
        }
    }

    #[test]
    fn the_garbage_of_the_last_script_neither_shows_nor_counts() {
        let litter = "local t = {} for i = 1, 2^16 do t[i] = i end";
        let fill = "local a, b, c, d, e = {}, {}, {}, {}, {}
            for n, t in ipairs({a, b, c, d, e}) do for i = 1, 2^(15 + n) do t[i] = i end end
            return true";
        for text in ["return collectgarbage('count') < 200", "return gcinfo() < 200", fill] {
            run("ada", litter);
            assert_eq!(run("ada", text), "true");
        }
    }

    #[test]
    fn an_interpreter_that_has_grown_is_discarded() {
        run("ada", "return ('x'):rep(3e6)");
        assert_eq!(kept_scripts("ada"), 0);

        run("ada", &" ".repeat(BYTES_MAX));
        assert_eq!(kept_scripts("ada"), 0);

        for number in 0..SCRIPTS_MAX + 3 {
            run("ada", &format!("return {number}"));
        }
        assert_eq!(kept_scripts("ada"), 2);
    }
}
