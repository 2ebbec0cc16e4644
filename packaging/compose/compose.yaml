# Three agents with locks and a store, and a web application that counts its visits there.
# It is for development: gossip is not encrypted. See docs/start/installing.md.
name: tidings

x-agent: &agent
  image: tidings:0.10.0
  pull_policy: never
  command: >-
    agent --data-dir /data --plaintext --join a --join b --join c
    --voter --strong locks/ --strong service/ --store --redis 127.0.0.1

services:
  a:
    <<: *agent
    hostname: a
    volumes: ["data-a:/data"]
    ports: ["127.0.0.1:8080:8080"] # that of `web`
  b:
    <<: *agent
    hostname: b
    volumes: ["data-b:/data"]
  c:
    <<: *agent
    hostname: c
    volumes: ["data-c:/data"]

  # It shares the network of its agent, as on a real host, so it needs no token.
  web:
    build: web
    network_mode: service:a
    depends_on: [b, c]
    init: true
    healthcheck:
      test: [CMD, nc, 127.0.0.1, "8080", -e, "true"]
      interval: 2s
      start_period: 5m

volumes:
  data-a:
  data-b:
  data-c:
