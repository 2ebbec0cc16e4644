#!/bin/sh
set -e

# Only the first start of the cluster finds no Raft log and no ring.
until tidings consensus status > /dev/null 2>&1 || tidings consensus init a b c; do sleep 1; done
until tidings ring commit; do sleep 1; done

tidings service register web --port 8080
exec httpd -f -p 8080 -h /www
