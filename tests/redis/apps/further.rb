# Libraries in Ruby. Arguments: the name of one, a key prefix, and two ports.

require "redis"

URLS = ARGV.drop(2).map { |port| "redis://127.0.0.1:#{port}/0" }

def same(seen, expected)
  raise "#{seen.inspect}, but expected #{expected.inspect}" unless seen == expected
end

def rollout
  require "rollout"
  a, b = URLS.map { |url| Rollout.new(Redis.new(url: url)) }
  a.activate_user(:chat, "ada")
  same %w[ada bob].map { |user| b.active?(:chat, user) }, [true, false]
end

def redis_rack
  require "rack"
  require "rack/session/redis"
  app = ->(env) { [200, {}, [env["rack.session"]["visits"] = "#{env["rack.session"]["visits"]}x"]] }
  a, b = URLS.map { |url| Rack::MockRequest.new(Rack::Session::Redis.new(app, redis_server: url)) }
  same b.get("/", "HTTP_COOKIE" => a.get("/")["Set-Cookie"]).body, "xx"
end

def action_cable
  require "active_support/all"
  require "action_cable"
  a, b = URLS.map do |url|
    config = ActionCable::Server::Configuration.new
    config.cable = { adapter: "redis", url: url }.with_indifferent_access
    ActionCable::Server::Base.new(config: config).pubsub
  end
  received = Queue.new
  a.subscribe("news", ->(message) { received << message }, -> { b.broadcast("news", "hello") })
  same received.pop, "hello"
end

def moneta
  require "moneta"
  a, b = URLS.map { |url| Moneta.new(:Redis, url: url) }
  same [a.create("x", 1, expires: 600), b.create("x", 2), b["x"], a.increment("n"), b.increment("n")], [true, false, 1, 1, 2]
  b.clear
  same a.key?("x"), false
end

send(ARGV[0].tr("-", "_"))
puts "passed"
