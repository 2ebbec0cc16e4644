//! Compares patterns with those of Lua, and JSON with serde_json, for tests and the fuzz target.

use mlua::{Lua, LuaString, Value};
use serde_json::Value as Json;
use tidings_store::Bytes;

use super::json::take_numbers;
use super::sandbox::Sandbox;

const SCRIPT: &str = "
    local text, pattern, with = unpack(ARGV)
    local function shown(is_fine, ...) return is_fine and table.concat({...}, ',') or 'error' end
    local function each()
        local all = {}
        for a, b in text:gmatch(pattern) do all[#all + 1] = a .. (b or '') end
        return unpack(all)
    end
    -- The gsub of Lua overlooks an unclosed capture that it does not use, and ours refuses it.
    if not pcall(string.match, text, pattern) then return 'malformed' end
    return table.concat({
        shown(pcall(string.find, text, pattern, #with - 3)),
        shown(pcall(string.find, text, pattern, 2, true)),
        shown(pcall(string.match, text, pattern)),
        shown(pcall(string.gsub, text, pattern, with)),
        shown(pcall(string.gsub, text, pattern, {a = 1}, 2)),
        shown(pcall(each)),
    }, ';')";

/// The input has a text, a pattern and a replacement, with zeros between them.
pub fn check_pattern(input: &[u8]) {
    let words: Vec<Bytes> = input.split(|&byte| byte == 0).map(Bytes::from).collect();
    if words.len() != 3 || input.len() > 200 {
        return;
    }
    let sandbox = Sandbox::new().expect("Lua starts");
    let (script, _) = sandbox.compile(SCRIPT.as_bytes()).expect("it compiles");
    // Beyond the limits, Lua itself might never end.
    let Ok(ours) = sandbox.run(script, &[], &words, |_, _| Ok(Value::Nil)) else { return };
    let (ours, lua) = (ours.expect("it catches its errors"), Lua::new());
    let arguments = Vec::from_iter(words.iter().map(LuaString::wrap));
    let theirs = lua.globals().set("ARGV", arguments).and_then(|()| lua.load(SCRIPT).call(()));
    let text = |value: Value| value.as_string().map(|it| it.as_bytes().escape_ascii().to_string());
    assert_eq!(text(ours), text(theirs.expect("it runs")), "{}", input.escape_ascii());
}

/// Taking the numbers out of a text changes nothing else in it.
pub fn check_json(input: &[u8]) {
    let (outline, numbers) = take_numbers(input);
    let is_right = match (serde_json::from_slice(&outline), serde_json::from_slice(input)) {
        (Ok(ours), Ok(theirs)) => is_same(&ours, &theirs, &numbers),
        (Ok(_), Err(_)) => !numbers.is_empty(),
        (Err(_), theirs) => theirs.is_err(),
    };
    assert!(is_right, "{}", input.escape_ascii());
}

fn is_same(ours: &Json, theirs: &Json, numbers: &[f64]) -> bool {
    let agree = |(ours, theirs)| is_same(ours, theirs, numbers);
    match (ours, theirs) {
        (Json::Number(place), Json::Number(theirs)) => {
            let ours = numbers[place.as_u64().expect("it is a place") as usize];
            let theirs = theirs.as_f64().expect("it is finite");
            // serde_json does not always round to the nearest number.
            ours.to_bits().abs_diff(theirs.to_bits()) < 8
        }
        (Json::Array(ours), Json::Array(theirs)) => {
            ours.len() == theirs.len() && ours.iter().zip(theirs).all(agree)
        }
        (Json::Object(ours), Json::Object(theirs)) => {
            ours.keys().eq(theirs.keys()) && ours.values().zip(theirs.values()).all(agree)
        }
        _ => ours == theirs,
    }
}
