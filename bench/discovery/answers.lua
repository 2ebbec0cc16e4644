-- Makes wrk print each distinct answer and its totals, so that rates.py can verify all answers.
local threads = {}
answers = {}

function setup(thread)
  table.insert(threads, thread)
end

function response(status, headers, body)
  answers[status == 200 and body or "status " .. status] = true
end

function done(summary, latency)
  for _, thread in ipairs(threads) do
    for body in pairs(thread:get("answers")) do
      print("answer " .. body)
    end
  end
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.timeout
  print(string.format("totals %d %d %d", summary.requests, summary.duration, failed))
end
