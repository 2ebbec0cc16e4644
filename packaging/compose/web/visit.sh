#!/bin/sh
# The store speaks the protocol of Redis.
visits=$(printf 'INCR visits\r\nQUIT\r\n' | nc 127.0.0.1 6379 | head -n 1 | tr -d ':\r')
printf 'Content-Type: text/plain\r\n\r\nvisits: %s\n' "$visits"
