-- Each line is a script for the comparison with Valkey. It gets two keys, a value and a number.
return {KEYS[1], ARGV[1], #KEYS, #ARGV, 3.9, -3.9, true, false, {{}}, nil, 1}
return {{ok = 'fine'}, {err = 'MINE bad'}, redis.status_reply('A'), redis.error_reply('B c')}
return redis.error_reply('LIMIT reached')
return {redis.sha1hex(ARGV[1]), tostring(tonumber(ARGV[2])), string.format('%5.2f', 1 / 3)}
return {type(redis.pcall('GET', KEYS[1])), redis.call('TYPE', KEYS[2]).ok}
return cjson.encode({1, 2.5, ARGV[1], true, cjson.null, {a = {}}, 'a/b', 1e20})
return cjson.decode('[1, "\\u00e9\\n", [true, false], -2.5e3, null]')
return (pcall(cjson.decode, '{' .. ARGV[1]))
return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0
local n = redis.call('INCRBY', KEYS[1], ARGV[2]) redis.call('EXPIRE', KEYS[1], 5000) return n > 0
redis.call('SET', KEYS[1], ARGV[1]) return redis.call('INCR', KEYS[2]) > 0
redis.call('SET', KEYS[1], 0.5) redis.call('APPEND', KEYS[1], 1e3) return redis.call('GET', KEYS[1])
redis.call('DEL', KEYS[1]) redis.call('HSET', KEYS[1], 'a', ARGV[1]) return redis.call('HGETALL', KEYS[1])
redis.call('PEXPIRE', KEYS[1], -1) return {redis.call('SADD', KEYS[1], ARGV[1]), redis.call('TTL', KEYS[1])}
redis.call('SET', KEYS[1], ARGV[1]) error('after a write')
return redis.call('SET', KEYS[1], {})
return redis.call('NOSUCH')
return undefined
leaked = 1
return (
return {{map={left=4}}, {set={a=true}}, {double=2.5}, {double=3}, {big_number='12'}}
math.randomseed(#ARGV[1] + 40) return {math.random(100), math.random(5, 1e6)}
