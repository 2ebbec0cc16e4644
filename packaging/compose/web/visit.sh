#!/bin/sh
# The store speaks the protocol of Redis.
reply=$(printf 'INCR visits\r\nQUIT\r\n' | nc 127.0.0.1 6379 | head -n 1 | tr -d '\r')
case $reply in
    :*) printf 'Content-Type: text/plain\r\n\r\nvisits: %s\n' "${reply#:}" ;;
    *) printf 'Status: 503\r\nContent-Type: text/plain\r\n\r\nno count: %s\n' "$reply" ;;
esac
