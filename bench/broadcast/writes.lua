-- For wrk with one thread: each request writes a new key. The last line of the output is JSON.
local value, count = nil, 0

function init(arguments)
  value = arguments[1]
end

function request()
  count = count + 1
  return wrk.format("PUT", string.format("/v1/kv/k%07d", count), nil, value)
end

function done(summary)
  local errors = summary.errors
  local refused = errors.status + errors.connect + errors.read + errors.write + errors.timeout
  print(string.format('{"accepted": %d, "refused": %d, "seconds": %f}',
    summary.requests - errors.status, refused, summary.duration / 1e6))
end
