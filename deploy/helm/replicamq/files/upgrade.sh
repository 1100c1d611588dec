#!/bin/bash
# The steps before and after Helm changes the release's objects. Each is safe to repeat.
#   upgrade.sh prepare                 checks the configuration, and removes the members whose pods will be deleted
#   upgrade.sh finish STATEFULSET...   applies the definitions, adds the new members, and waits for all restarts
set -euo pipefail

# Repeats a command until it succeeds, for at most $1 seconds.
retry() {
    local deadline=$((SECONDS + $1))
    until "${@:2}"; do
        ((SECONDS < deadline)) || return 1
        sleep 2
    done
}

check_configuration() {
    bash /run/replicamq/chart/serve.sh --check-config >/dev/null
}

is_replicated() {
    [[ -v REPLICAMQ_ZK_ADDRESS ]]
}

# Whether the output of `cluster nodes --json` in $1 has the node $2, with the field $3 if that is given.
has_node() {
    sed -e 's/"held":{[^}]*}//g' -e 's/{/\n/g' <<<"$1" | grep -F "\"node\":\"$2\"" | grep -qF "${3:-}"
}

remove_members() {
    local nodes ordinal
    nodes=$(replicamq cluster nodes --json) || return
    # An unfinished addition blocks other changes, and has the highest ordinal.
    for ((ordinal = 8; ordinal >= BROKER_COUNT; ordinal--)); do
        if has_node "$nodes" "$BROKERS-$ordinal"; then
            replicamq cluster remove "$BROKERS-$ordinal" --timeout 1m || return
        fi
    done
}

add_members() {
    local nodes ordinal
    nodes=$(replicamq cluster nodes --json) || return
    for ((ordinal = 0; ordinal < BROKER_COUNT; ordinal++)); do
        if ! has_node "$nodes" "$BROKERS-$ordinal" '"change":null'; then
            replicamq cluster add "$BROKERS-$ordinal" || return
        fi
    done
}

# Each broker has a Service, so this needs no ZooKeeper. An upgrade that repairs ZooKeeper must not wait for it.
has_surplus_pods() {
    getent hosts "$BROKERS-$BROKER_COUNT.$DOMAIN." >/dev/null
}

is_passive_site() {
    [[ -v REPLICAMQ_SITE_NAME && $(replicamq site status --json) =~ \"role\":\ ?\"(standby|demoted|superseded)\" ]]
}

apply_definitions() {
    if is_passive_site; then
        echo "The definitions were not applied, because this site copies them from the primary site."
    else
        replicamq definitions apply definitions.toml ${PRUNE:+--prune}
    fi
}

refuse() {
    echo "$1 No pod was changed. See \"Passwords and certificates\" in kubernetes-operations.md." >&2
    exit 1
}

# Only a definite rejection counts, so that an upgrade can repair a cluster that does not answer.
check_credentials() {
    if is_replicated && [[ ! -s $REPLICAMQ_ZK_PASSWORD_FILE || $(replicamq cluster nodes 2>&1) == *"denies access"* ]]; then
        refuse "The key zk-password is missing, or is not the password of the running cluster."
    elif ((BROKER_COUNT > 1)) && [[ $(replicamq check live 2>&1) =~ UnknownIssuer|BadSignature ]]; then
        refuse "The new ca.crt does not verify the running brokers."
    elif ((BROKER_COUNT > 1)) && [[ $(replicamq user list 2>&1 >/dev/null) == *"not accept this security token"* ]]; then
        refuse "The running brokers do not accept the new token."
    fi
}

prepare() {
    check_credentials
    # cert-manager may not have issued the first certificate yet.
    if [[ -e $REPLICAMQ_TLS_CERTIFICATE ]]; then
        check_configuration
    fi
    if is_replicated && ! remove_members && has_surplus_pods && ! retry 20 remove_members; then
        echo "Cannot shrink the cluster to $BROKER_COUNT, so no pod was deleted. Repeat the upgrade when all brokers are ready." >&2
        exit 1
    fi
}

finish() {
    local applied=true
    check_configuration
    replicamq check ready --wait "${TIMEOUT_SECONDS}s"
    # Apply them early, so that a removed user does not wait for the restarts. An older broker may refuse a new setting, though.
    retry 10 apply_definitions || applied=false
    if is_replicated; then
        retry "$TIMEOUT_SECONDS" remove_members
        retry "$TIMEOUT_SECONDS" add_members
    fi
    replicamq kubernetes wait "$@" --timeout "${TIMEOUT_SECONDS}s"
    "$applied" || retry 20 apply_definitions
}

"$@"
