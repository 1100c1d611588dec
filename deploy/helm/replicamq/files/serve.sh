#!/bin/bash
# Configures and starts the broker. Arguments go to `replicamq serve`.
set -euo pipefail

bash /run/replicamq/chart/configure.sh

if [[ -v MEMORY_LIMIT_MIB ]]; then
    export REPLICAMQ_MEMORY_BYTES_MAX=${REPLICAMQ_MEMORY_BYTES_MAX:-$((MEMORY_LIMIT_MIB / 8))MiB}
    export REPLICAMQ_CONNECTION_BYTES_MAX=${REPLICAMQ_CONNECTION_BYTES_MAX:-$((MEMORY_LIMIT_MIB / 4))MiB}
    export REPLICAMQ_MQTT_RETAINED_BYTES_MAX=${REPLICAMQ_MQTT_RETAINED_BYTES_MAX:-$((MEMORY_LIMIT_MIB / 8))MiB}
fi
exec replicamq serve --config node.toml "$@"
