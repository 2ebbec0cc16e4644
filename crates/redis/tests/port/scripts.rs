//! Scripts: their environment, their limits, their user's rights, and many of them on one key.

use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_sweep::soak;

use crate::support::{Agent, Client, cluster, lone_store, path, private_file, sleep};

/// Each line has a script on the key `k`, ` -> ` and its reply.
#[track_caller]
pub(crate) fn eval(client: &mut Client, lines: &str) {
    for (script, reply) in lines.lines().map(|line| line.trim().split_once(" -> ").unwrap()) {
        client.expect(&[(&format!("EVAL \"{script}\" 1 k"), reply)]);
    }
}

#[test]
fn a_script_reaches_only_its_keys_with_the_rights_of_its_user() {
    let users = private_file("user default on nopass ~k* &c +@all -del");
    let agent = lone_store(&["--redis-users", path(&users)]);
    let (client, listener) = (&mut agent.connect(), &mut agent.connect());
    client.wait_for("UNLINK k", ":0");
    listener.check("SUBSCRIBE c -> *[subscribe c :1]");
    eval(
        client,
        r#"return {1.9, 'a', true, false, {ok='b'}, nil, 2} -> *[:1 a :1 $-1 +b]
        return cjson.encode(cjson.decode('[1.5,null,{\"a\":\"/\"}]')) -> [1.5,null,{"a":"\/"}]
        return #cjson.decode('[' .. ('{},'):rep(9000) .. '1]') -> :9001
        return select('#', pcall(unpack, {}, 1, 500)) -> :501
        return redis.sha1hex('') -> da39a3ee5e6b4b0d3255bfef95601890afd80709
        return redis.status_reply('a\\r\\n+b') -> +a  +b
        redis.call('set', 'k', 7) redis.call('sadd', 'k', 1) -> -WRONGTYPE
        return redis.call('get', 'k2') -> -CROSSSLOT
        return redis.call('get', 'k{k}') -> $-1
        return redis.call('get', '{k}') -> -ERR ACL failure
        return {map = {left = 4}} -> *[left :4]
        math.randomseed(1) return math.random(100) -> :5
        return redis.call('del', 'k') -> -ERR ACL failure
        return redis.call('publish', 'd', 'm') -> -ERR ACL failure
        return redis.call('publish', 'c', 'm') -> :1
        return redis.pcall('flushall') -> -ERR FLUSHALL IN SCRIPTS
        #!lua flags=no-writes\nredis.call('incr', 'k') -> -ERR Write commands
        redis.call = nil -> $-1
        return redis.call('get', 'k') -> 7
        local t = {} for i = 1, 7990 do t[i] = 'k' end return #redis.call('mget', unpack(t)) -> :7990
        return unpack({}, -2^31, 2^31 - 1) -> -ERR
        return ('a'):rep(1e5):find(('a?'):rep(1e5)) -> -ERR runtime error: pattern too complex
        local function f() table.sort({1, 2}, f) end f() -> -ERR
        \x1bLuaQ -> -ERR Error compiling"#,
    );
    assert_eq!(listener.reply(), "*[message c m]");
    client.check("EVAL_RO \"redis.call('incr', 'k')\" 1 k -> -ERR Write");
    client.check("EVAL \"redis.call('mget', unpack(KEYS))\" 2 k k2 -> -CROSSSLOT");
    for name in "io debug require dofile loadfile newproxy".split(' ') {
        eval(client, &format!("return {name} -> -ERR user_script:1: Script attempted to access"));
    }
    for name in ["os", "load", "loadstring", "coroutine"] {
        eval(client, &format!("return {name} -> -ERR user_script:1: '{name}' is not supported"));
    }
}

#[test]
fn a_script_that_reaches_a_limit_has_no_effect() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("DEL k", ":0");
    for script in [
        "local function f() while true do end end while true do pcall(xpcall, f, f) end",
        "pcall(string.find, ('a'):rep(1e5), '[' .. ('a'):rep(1e3) .. ']*b')",
        "local s = 'a' pcall(function() while true do s = s .. s end end)",
        "local s = ('a'):rep(1e5) while true do redis.pcall('set', 'k', s) end",
        "local t = {} t[1] = t return t",
        "local t = ('a'):rep(1e5) for i = 1, 60 do t = {t, t} end return t",
    ] {
        eval(client, &format!("redis.call('incr', 'k') {script} -> -ERR the script exceeds"));
    }
    client.check("EXISTS k -> :0");
}

#[test]
fn a_script_that_ends_with_an_error_that_redis_lacks_has_no_effect() {
    let agent = lone_store(&[]);
    let (client, listener) = (&mut agent.connect(), &mut agent.connect());
    client.wait_for("DEL k", ":0");
    listener.check("SUBSCRIBE c -> *[subscribe c :1]");

    for ending in [
        "redis.call('sadd', 'orders', 'tea') -> -CROSSSLOT",
        "return redis.pcall('sadd', 'orders', 'tea') -> -CROSSSLOT",
        "local e = redis.pcall('get', 'orders') redis.pcall('lpush', 'l', 1) return e -> -CROSSSLOT",
        "return bit.band(1, 1) -> -ERR",
        "redis.setresp(3) -> -ERR",
        "cjson.encode_sparse_array(true) -> -ERR",
        "local _, why = pcall(redis.call, 'get', 'x') error('no order: ' .. why) -> -ERR",
        "redis.call('lpush', 'k', 'tea') -> -ERR LPUSH is not supported",
        "redis.call('touch', 'k') -> -ERR unknown command",
        "redis.call('setrange', '{k}long', 9000000, 'x') -> -ERR",
        "cjson.decode(('1'):rep(2e6)) -> -ERR",
    ] {
        eval(client, &format!("redis.call('incr', 'k') redis.call('publish', 'c', 1) {ending}"));
        assert_eq!(client.ask("EXISTS k"), ":0", "{ending}");
    }
    client.check("PUBLISH c first -> :1");
    assert_eq!(listener.reply(), "*[message c first]");

    // As in Redis, the writes stay after its own errors, and after one that the script has handled.
    for (count, ending) in (1..).zip([
        "redis.call('sadd', 'k', 'tea') -> -WRONGTYPE",
        "redis.call('nonsense') -> -ERR unknown command",
        "redis.pcall('get', 'x') return 7 -> :7",
        "redis.pcall('get', 'x') redis.call('sadd', 'k', 'tea') -> -WRONGTYPE",
    ]) {
        eval(client, &format!("redis.call('incr', 'k') {ending}"));
        client.check(&format!("GET k -> {count}"));
    }
}

#[test]
fn clients_at_all_agents_get_distinct_numbers_from_a_script_that_one_has_loaded() {
    let agents = cluster();
    let mut first = agents[0].connect();
    first.wait_for("DEL k", ":0");
    let script = "local n = (redis.call('get', 'k') or 0) + 1 redis.call('set', 'k', n) return n";
    first.send(format!("SCRIPT LOAD \"{script}\"\r\n"));
    let hash = first.reply();
    let mut clients = Vec::from_iter(agents.iter().cycle().take(16).map(Agent::connect));
    for client in &mut clients {
        client.wait_for(&format!("SCRIPT EXISTS {hash}"), "*[:1]");
    }

    let mut numbers = Vec::new();
    for _ in 0..5 {
        // No time passes before the first reply is read, so all sixteen compete.
        clients.iter_mut().for_each(|client| client.send(format!("EVALSHA {hash} 1 k\r\n")));
        numbers.extend(clients.iter_mut().map(Client::reply));
    }
    numbers.sort_by_key(|it| it[1..].parse::<u32>().ok());
    assert_eq!(numbers, Vec::from_iter((1..=80).map(|n| format!(":{n}"))));
    first.check("SCRIPT FLUSH -> +OK");
    agents[3].connect().wait_for(&format!("SCRIPT EXISTS {hash}"), "*[:0]");
}

#[test]
fn patterns_match_as_in_lua() {
    let mut rng = Rng::from_u64(1);
    let mut draw = |parts: &str, count: usize| {
        let mut parts = Vec::from_iter(parts.split(' '));
        rng.shuffle(&mut parts);
        parts[..count].concat()
    };
    let items = "a b . .- .* %a+ %D? (.) (a*) () ( ) [^a] [a-c]* []] [ ] %b() %f[%w] %1 ^ $ % - *";
    for round in 0..if soak() { 10_000 } else { 300 } {
        let text = draw("a a a b b 1 ( ) ] ^ - %", round % 11);
        let (pattern, with) = (draw(items, round % 5), draw("x %0 %1 %2 %% %", round % 3));
        tidings_redis::script_trials::check_pattern([text, pattern, with].join("\0").as_bytes());
    }
}

/// If Lua sampled their bytes, these records would collide, and so come out of a table in the
/// same order whatever their numbers are.
#[test]
fn every_byte_of_a_long_string_counts_for_its_hash() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("UNLINK k", ":0");

    let mut order_from = |first: u32| {
        let fill = format!("for i = 1, 30 do t[({first} + i) .. ('x'):rep(997)] = i end");
        let list = "for _, i in pairs(t) do order[#order + 1] = i end";
        client
            .send(format!("EVAL \"local t, order = {{}}, {{}} {fill} {list} return order\" 0\r\n"));
        client.reply()
    };
    let orders = [order_from(100), order_from(567)];
    assert!(orders[0].starts_with("*[:") && orders[0] != orders[1], "{orders:?}");
}

#[test]
fn the_longest_pattern_works_on_long_elements() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("UNLINK k", ":0");

    let element = "a".repeat(4000);
    for number in 0..20 {
        client.check(&format!("SADD k {element}{number} -> :1"));
    }
    let pattern = format!("*{}7", &element[..1022]);
    eval(client, &format!("return #redis.call('sscan', 'k', 0, 'match', '{pattern}')[2] -> :1"));
}

#[test]
fn numbers_pass_to_commands_and_from_json_as_in_redis() {
    let agent = lone_store(&[]);
    eval(
        &mut agent.connect(),
        r#"return redis.call('incrby', 'k', -tonumber('0')) -> :0
        return redis.call('echo', 1e30) -> 1e+30
        return redis.call('echo', 2^53) -> 9007199254740992
        local t = cjson.decode('{\"id\":4,\"mean\":NaN}') return {t.id, t.mean ~= t.mean} -> *[:4 :1]
        return table.concat(cjson.decode('[Infinity,-Infinity,1e999]'), ' ') -> inf -inf inf
        return cjson.decode('[\"NaN 7\",7]') -> *[NaN 7 :7]
        return cjson.decode('[NaNa]') -> -ERR
        return cjson.encode(1/0) -> -ERR Cannot serialise"#,
    );
}

#[test]
fn ordinary_json_keeps_its_meaning() {
    let mut rng = Rng::from_u64(1);
    let parts = Vec::from_iter(r#"" " , , \ \" \\ 7 -0 .5 e3 NaN null [] {"1":2} é"#.split(' '));
    for round in 0..20_000 {
        let text = String::from_iter((0..round % 8).map(|_| parts[rng.index(parts.len())]));
        for json in [format!("[{text}]"), format!(r#"["{text}",9]"#), text] {
            tidings_redis::script_trials::check_json(json.as_bytes());
        }
    }
}

#[test]
fn a_script_at_an_owner_needs_no_read_before_its_commit() {
    let [a, b, _c, outsider] = cluster();
    for (agent, requests) in [(&a, 1), (&b, 1), (&outsider, 2)] {
        let client = &mut agent.connect();
        let ordered = || {
            sleep(Duration::from_secs(2));
            agent.node.store().stats().unwrap().ordered
        };

        for script in [
            "return redis.call('set', 'k', 1, 'ex', 1000) -> +OK",
            "return redis.call('del', 'k') -> :1",
        ] {
            let before = ordered();
            eval(client, script);
            assert_eq!(ordered() - before, requests, "{script}");
        }
    }
}

#[test]
fn no_client_learns_what_a_script_has_made_of_a_stale_copy() {
    let [a, _b, c, _outsider] = cluster();
    for (script, reply) in [
        ("return value", "new"),
        ("assert(value == 'new')", "$-1"),
        ("local t = {} t[1] = value == 'new' or t return t", "*[:1]"),
        ("return redis.call('set', 'k', value .. 'er', 'get')", "new"),
    ] {
        let script = format!("local value = redis.call('get', 'k') {script}");
        let mut everywhere = c.connect();
        everywhere.check("QUORUM W 3 -> +OK");
        everywhere.wait_for("SET k old", "+OK");
        sleep(Duration::from_secs(2));

        a.network().partition(["c"]);
        a.connect().wait_for("SET k new", "+OK");
        let mut client = c.connect();
        client.send(format!("EVAL \"{script}\" 1 k\r\n"));
        sleep(Duration::from_millis(20));

        a.network().heal();
        assert_eq!(client.reply(), reply, "{script}");
    }
}

#[test]
fn json_is_encoded_as_in_redis_and_within_the_limits() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("UNLINK k", ":0");
    eval(
        client,
        r#"return cjson.encode({1, nil, {}, {{}}, '[', {a={b='{'}}, false}) -> [1,null,{},[{}],"[",{"a":{"b":"{"}},false]
        return cjson.encode({0.1, -7, 1e14 - 1, 1e14, 2^63, 1/3}) -> [0.1,-7,99999999999999,1e+14,9.2233720368548e+18,0.33333333333333]
        return cjson.encode({[1.5]=string.char(1, 8, 9, 10, 12, 13, 34, 92, 127)}) -> {"1.5":"\u0001\b\t\n\f\r\"\\\u007f"}
        local t = {} for i = 1, 9000 do t['k' .. i] = {} end return #cjson.encode(t) -> :97894
        local t = {} for i = 1, 999 do t = {a=t} end return #cjson.encode(t) -> :5996
        local t = {} t.a = t return cjson.encode(t) -> -ERR Cannot serialise, excessive nesting
        return cjson.encode({[11]=1}) -> -ERR Cannot serialise table: excessively sparse array
        return select(2, pcall(cjson.encode, {[true]=1})) -> Cannot serialise table: a key must be a number or a string
        local t = ('a'):rep(2^20) for i = 1, 40 do t = {t, t} end return pcall(cjson.encode, t) -> -ERR the script exceeds"#,
    );
}

#[test]
fn a_script_with_an_unknown_flag_does_not_run() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    let call = |flags| format!("EVAL \"#!lua flags={flags}\\nreturn redis.call('incr', 'n')\" 0");
    client.expect(&[
        (&call("no-write"), "-ERR Unexpected flag in script shebang: no-write"),
        (&call("allow-oom,allow-stale"), ":1"),
    ]);
}
