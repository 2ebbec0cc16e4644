-- Makes wrk use each secret of a file in turn, and report its answers as for service discovery.
dofile(os.getenv("ANSWERS"))
local requests, sent = {}, 0

function init(arguments)
  for secret in io.lines(arguments[1]) do
    table.insert(requests, wrk.format(nil, nil, { ["X-Consul-Token"] = secret }))
  end
end

function request()
  sent = sent + 1
  return requests[sent % #requests + 1]
end
