#!/usr/bin/env bash
# Usage: test.sh [STOMP-URI]...
# Sends a persistent message to each address and receives it again. Without addresses, it uses the admin port.
# A standby site serves no clients, and passes if it has caught up with the primary site.
set -euo pipefail

queue=helm-test.$SRANDOM
replicamq check ready --wait 1m
if [[ $(replicamq site status --json 2>/dev/null) =~ \"role\":\ ?\"standby\" ]]; then
    exec replicamq site status --wait 2m
fi
trap 'replicamq queue delete "$queue" >/dev/null || true' EXIT

for uri; do
    client=(--broker "$uri" --login helm-test)
    if [[ $uri == ssl:* ]]; then
        client+=(--tls-ca "$REPLICAMQ_ADMIN_TLS_CA")
    fi
    body="This message was sent and received through $uri"
    replicamq send "${client[@]}" --quiet "$queue" "$body"
    replicamq receive "${client[@]}" --count 1 --timeout 30s "$queue" | grep -Fx "$body"
done
if (($# == 0)); then
    body="This message was sent and read through the admin port"
    replicamq queue send "$queue" "$body" >/dev/null
    replicamq queue browse "$queue" --json | grep -Fo "$body"
fi
