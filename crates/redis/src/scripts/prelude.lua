-- Makes the environment of scripts. What is written in Lua counts towards their limits.

local native = ...
-- These belong to one run. A script may change no other local of this file without `is_spoilt`.
local call, last_failure, random_state, line
local is_spoilt = false

local error, next, select, tonumber, tostring, type = error, next, select, tonumber, tostring, type
local pcall, xpcall, rawget, unpack = pcall, xpcall, rawget, unpack
local concat, insert, remove, sort = table.concat, table.insert, table.remove, table.sort
local rep, sub = string.rep, string.sub
local floor, huge, find, null = math.floor, math.huge, native.find, native.null

-- These reach files, load code, or run where no limit can stop them.
dofile, loadfile, load, loadstring, print, getfenv, setfenv, newproxy, coroutine = nil
string.dump, string.gfind, table.foreach, table.foreachi = nil

-- Patterns

local function captured(text, first, last, ...)
  if not first then return nil end
  if ... then return ... end
  return sub(text, first, last)
end

local function match(text, pattern, from)
  return captured(text, find(text, pattern, from))
end

local function expanded(template, whole, captures)
  local parts, at = {}, 1
  while true do
    local mark, _, sign = find(template, "%%(.?)", at)
    if not mark then return concat(parts) .. sub(template, at) end
    local index = tonumber(sign)
    if index then sign = index == 0 and whole or captures[index] or error("invalid capture index") end
    parts[#parts + 1] = sub(template, at, mark - 1) .. (sign == "" and not index and "\0" or sign)
    at = mark + 2
  end
end

local function gsub(text, pattern, with, most)
  text, most = sub(text, 1), tonumber(most) or huge
  if sub(pattern, 1, 1) == "^" and most > 1 then most = 1 end
  local parts, count, copied, at = {}, 0, 0, 1
  while count + 1 <= most and at <= #text + 1 do
    local found = { find(text, pattern, at) }
    local first, last, new = found[1], found[2], nil
    if not first then break end
    local whole, captures = sub(text, first, last), { captured(text, unpack(found)) }
    if type(with) == "function" then
      new = with(unpack(captures))
    elseif type(with) == "table" then
      new = with[captures[1]]
    else
      new = expanded(with, whole, captures)
    end
    count = count + 1
    parts[count] = sub(text, copied + 1, first - 1) .. (new or whole)
    copied, at = last, (last < first and first or last) + 1
  end
  return concat(parts) .. sub(text, copied + 1), count
end

string.match, string.gsub = match, gsub

function string.find(text, pattern, from, is_plain)
  return find(text, pattern, from, is_plain or not find(pattern, "[%^$*+?.(%[%%-]"))
end

function string.gmatch(text, pattern)
  text = sub(text, 1)
  if sub(pattern, 1, 1) == "^" then pattern = "%" .. pattern end
  local at = 1
  local function advance(first, last, ...)
    at = first and (last < first and first or last) + 1 or huge
    return captured(text, first, last, ...)
  end
  return function()
    if at <= #text + 1 then return advance(find(text, pattern, at)) end
  end
end

-- Other functions that could loop for long in C, or overflow there

local function bounded(index)
  if index and not (index + 0 > -2 ^ 16 and index + 0 < 2 ^ 22) then error("index out of range", 3) end
  return index
end

function _G.unpack(list, first, last)
  return unpack(list, bounded(first), bounded(last or #list))
end

function table.insert(list, ...)
  if select("#", ...) > 1 then bounded(...) end
  bounded(#list)
  return insert(list, ...)
end

function table.remove(list, place)
  bounded(#list)
  return remove(list, place)
end

function table.sort(list, is_less)
  sort(list, function(a, b)
    if is_less then return is_less(a, b) end
    return a < b
  end)
end

function string.rep(text, count)
  return text == "" and "" or rep(text, count)
end

-- The generator of C is shared by all threads, and gives the same numbers at every agent.
-- This one is `lrand48`, as in Redis, so a seed gives the same numbers.
function math.randomseed(number) random_state = floor(number) % 2 ^ 32 * 2 ^ 16 + 0x330E end

function math.random(low, high)
  random_state = native.random(random_state)
  local fraction = floor(random_state / 2 ^ 17) % 2147483647 / 2147483647
  if not low then return fraction end
  if not high then low, high = 1, low end
  if high - low < 0 then error("bad argument to 'random' (interval is empty)", 2) end
  return floor(low) + floor(fraction * (floor(high) - floor(low) + 1))
end

-- The collector would show the garbage of earlier scripts, and keep its settings for later ones.
local collect = collectgarbage
for name, original in next, { collectgarbage = collect, gcinfo = gcinfo } do
  _G[name] = function(...)
    if not is_spoilt then collect() end
    is_spoilt = true
    return original(...)
  end
end

-- Errors. A script cannot catch a limit, because `check` raises it again.

local function message(caught)
  native.check(caught)
  if type(caught) == "userdata" then return (match(tostring(caught), "[^\n]*")) end
  return type(caught) == "table" and rawget(caught, "err") or caught
end

local function handled(handler, is_fine, ...)
  if is_fine then return true, ... end
  native.check((...))
  return false, (handler((...)))
end

function _G.pcall(...) return handled(message, pcall(...)) end

-- Lua would run the handler inside the hook that has raised a limit, where no hook runs.
function _G.xpcall(body, handler) return handled(handler, pcall(body)) end

-- JSON

cjson = { null = null }

function cjson.encode(value)
  local text, why = native.encode(value)
  return text or error(why, 0)
end

function cjson.decode(text) return native.decode(text) end

for _, name in next, {
  "decode_invalid_numbers", "decode_max_depth", "encode_invalid_numbers", "encode_keep_buffer",
  "encode_max_depth", "encode_number_precision", "encode_sparse_array", "new",
} do
  cjson[name] = function() error(native.lack("cjson." .. name), 2) end
end

-- The server

redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = "7.2.4", REDIS_VERSION_NUM = 0x070204,
}
server = redis

local function command(words, count, only_checks)
  local reply = call(words, count, only_checks)
  last_failure = type(reply) == "table" and reply.err or last_failure
  return reply
end

function redis.call(...)
  local reply = command({ ... }, select("#", ...), false)
  if type(reply) == "table" and reply.err then error(reply) end
  return reply
end

function redis.error_reply(text)
  text = match(text, "^%-?(.*)")
  return { err = find(text, " ") and text or "ERR " .. text }
end

function redis.pcall(...) return command({ ... }, select("#", ...), false) end
function redis.acl_check_cmd(...) return not command({ ... }, select("#", ...), true).err end
function redis.status_reply(text) return { ok = text } end
function redis.sha1hex(text) return native.sha1(text) end
function redis.log(_, text) native.log(tostring(text)) end
function redis.replicate_commands() return true end
function redis.set_repl(to) if to ~= 3 then error(native.lack("set_repl without REPL_ALL"), 2) end end
function redis.setresp(version) if version ~= 2 then error(native.lack("setresp(3)"), 2) end end

-- Redis has these, so a script that stops at one of them must leave no write.
local lacking = { bit = 1, cmsgpack = 1, coroutine = 1, load = 1, loadstring = 1, os = 1, struct = 1 }

setmetatable(_G, {
  __index = function(_, name)
    if lacking[name] then error(native.lack(name), 2) end
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
  __newindex = function() error("Attempt to modify a readonly table", 2) end,
})

-- Runs

local function located(caught)
  line = native.line() or 1
  return caught
end

-- It returns the result, or nil and a line. After the line comes a message, or nil and a whole
-- reply, or nothing if the script has passed on the last failure of a command.
local function start(script, callback)
  call, last_failure, random_state, line = callback, nil, nil, 1
  local is_fine, result = xpcall(script, located)
  if is_fine then return result end

  local why = message(result)
  if type(result) ~= "table" or type(why) ~= "string" then return nil, line, sub(tostring(why), 1, 65536) end
  if why == last_failure then return nil, line end
  return nil, line, nil, sub(why, 1, 65536)
end

-- All tables that a script can reach, and what they hold. The metatable of the globals is first,
-- because an `__eq` in it could let another table pass for them.
local globals, rawset = _G, rawset
local shared, copies, sizes = { getmetatable(_G), getmetatable(""), _G }, {}, {}
local is_listed = { [_G] = true }
for place, original in ipairs(shared) do
  copies[place], sizes[place] = {}, 0
  for key, value in next, original do
    copies[place][key], sizes[place] = value, sizes[place] + 1
    if type(value) == "table" and not is_listed[value] then shared[#shared + 1], is_listed[value] = value, true end
  end
end

local function is_unchanged()
  rawset(globals, "KEYS", nil)
  rawset(globals, "ARGV", nil)

  for place = 1, #shared do
    local copy, size = copies[place], 0
    for key, value in next, shared[place] do
      -- A negative zero equals a zero, but prints differently.
      if copy[key] ~= value or value == 0 and 1 / value < 0 then return false end
      size = size + 1
    end
    if size ~= sizes[place] then return false end
  end
  return not is_spoilt
end

return start, is_unchanged, shared
