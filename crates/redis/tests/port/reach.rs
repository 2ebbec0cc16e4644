//! Scripts on keys that they do not declare, and on values of which they read only a part.

use crate::scripts::eval;
use crate::support::lone_store;

#[test]
fn a_script_follows_names_to_other_keys_of_its_slot() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("MSET k {k}1 {k}1 {k}2 {k}2 end", "+OK");

    eval(
        client,
        "local key = 'k' while key ~= 'end' do key = redis.call('getdel', key) end return 1 -> :1
        for n = 1, 500 do redis.call('incr', '{k}' .. n) redis.call('sadd', 'k', '{k}' .. n) end -> $-1
        local sum = 0 for n = 1, 500 do sum = sum + redis.call('get', '{k}' .. n) end return sum -> :500
        for n = 1, 2000 do redis.call('hset', '{k}h', n, 1) end -> $-1
        local n = 1 while n < 2000 do n = n + redis.call('hget', '{k}h', n) end return n -> :2000
        return redis.call('del', unpack(redis.call('smembers', 'k'))) -> :500
        return redis.call('incr', '{k}' .. math.random() .. redis.call('time')[2]) -> :1",
    );
    client.check(
        r#"EVAL "return redis.call('incr', 'a')" 0 -> :1
        EVAL "return redis.call('mget', 'a', 'b')" 0 -> -CROSSSLOT"#,
    );
}

#[test]
fn a_script_works_on_values_that_are_too_large_to_read_whole() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.wait_for("HSET k n 1", ":1");
    let long = "x".repeat(50_000);
    for number in 0..50 {
        client.check(&format!("HSET k {number} {long} -> :1\nSADD {{k}}s {number}{long} -> :1"));
    }

    eval(
        client,
        "return redis.call('hincrby', 'k', 'n', 1) -> :2
        redis.call('hdel', 'k', 'n', 'none') return redis.call('hlen', 'k') -> :50
        return {redis.call('hsetnx', 'k', 7, 1), redis.call('hsetnx', 'k', 'n', 1)} -> *[:0 :1]
        local n = 0 for f = 1, 7 do n = n + #redis.call('hget', 'k', f) end return n -> :350000
        return redis.call('hgetall', 'k') -> -ERR the results
        return redis.call('sismember', '{k}s', redis.call('spop', '{k}s')) -> :0
        return redis.call('smove', '{k}s', '{k}t', redis.call('srandmember', '{k}s')) -> :1
        return redis.call('scard', '{k}s') -> :48
        redis.call('del', 'k') redis.call('hset', 'k', 7, 1) return redis.call('hkeys', 'k') -> *[7]",
    );
    client.check("HGETALL k -> *[7 1]\nSCARD {k}s -> :48");
}

#[test]
fn of_declared_keys_in_several_slots_only_the_used_ones_count() {
    let agent = lone_store(&[]);
    let client = &mut agent.connect();
    client.check(
        r#"ZADD {app}q 5 job -> :1
        EVAL "return redis.call('zrangebyscore', KEYS[1], 0, KEYS[2])" 2 {app}q 1700 -> *[job]
        EVAL "return redis.call('zadd', KEYS[2], KEYS[1], 'job')" 2 1730 {app}q -> :0
        ZSCORE {app}q job -> 1730
        EVAL "return KEYS" 2 a b -> *[a b]
        EVAL "redis.call('incr', 'a') redis.call('incr', 'b')" 2 a b -> -CROSSSLOT
        EVAL "redis.call('incr', 'a') pcall(redis.pcall, 'incr', 'b')" 2 a b -> -CROSSSLOT
        EXISTS a b -> :0
        MULTI -> +OK
        EVAL "return 1" 2 a b -> -CROSSSLOT
        EXEC -> -EXECABORT"#,
    );
}
