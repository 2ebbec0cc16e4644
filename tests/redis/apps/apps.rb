# Programs in Ruby that use Redis. Arguments: the name of one, and three ports.

URLS = ARGV.drop(1).map { |port| "redis://127.0.0.1:#{port}/0" }

def same(seen, expected)
  raise "#{seen.inspect}, but expected #{expected.inspect}" unless seen == expected
end

def caches
  require "active_support/all"
  # The pool of Rails 7.2 cannot be built with Debian's connection_pool 3. It changes no command.
  URLS.map { |url| ActiveSupport::Cache.lookup_store(:redis_cache_store, url: url, read_timeout: 30, pool: false) }
end

def rails_cache
  a, b, c = all = caches
  writers = all.map { |cache| Thread.new { cache.write("once", 1, unless_exist: true) } }
  same writers.count(&:value), 1
  same [a.fetch("first") { "a" }, b.fetch("first") { "b" }], %w[a a]
  same all.map { |cache| cache.increment("count", 1, expires_in: 600) }, [1, 2, 3]
  a.write_multi({ "x" => 1, "y" => [2] })
  b.delete_matched("x*")
  same c.read_multi("x", "y"), { "y" => [2] }
  c.clear
  same a.read_multi("y", "once", "first"), {}
end

def rack_attack
  stores = caches
  require "rack/attack"
  # Periods count from 1970, so this one does not end during the test.
  Rack::Attack.throttle("logins", limit: 5, period: 2 * Time.now.to_i) { "ada" }
  site = Rack::MockRequest.new(Rack::Attack.new(->(_) { [200, {}, []] }))
  statuses = (stores * 10).map do |store|
    Rack::Attack.cache.store = store
    site.get("/").status
  end
  same statuses, [200] * 5 + [429] * 25
end

# Prints the error that the client raises.
def outage
  require "redis"
  Redis.new(url: URLS[0]).incr("visits")
rescue Redis::CommandError => error
  puts error.message
end

def sidekiq
  require "sidekiq/api"
  Sidekiq.configure_client { |config| config.redis = { url: URLS[0] } }
  Sidekiq::Client.push("class" => "Job", "args" => [7])
  same Sidekiq::Queue.new.map(&:args), [[7]]
end

send(ARGV[0].tr("-", "_"))
puts "passed"
