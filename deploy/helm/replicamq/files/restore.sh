#!/usr/bin/env bash
# Usage: restore.sh BACKUPS NAME|latest DATA NODE [OPTION...]
# Restores a backup unless DATA has a store. It runs at every start of the pod.
set -euo pipefail
shopt -s nullglob
name=$2 data=$3 node=$4

if [[ -e $data/IDENTITY && ! -e $data/RESTORING ]]; then
    echo "Nothing was restored, because $data already has a store."
    exit
fi
cd "$1"
backups=(????-??-??T??????Z)
if [[ $name == latest ]] && ((${#backups[@]})); then
    name=${backups[-1]}
fi
if [[ ! -d $name ]]; then
    echo "restore.backup: the claim has no backup \"$name\". Available: ${backups[*]:-none}" >&2
    exit 1
fi
exec replicamq restore "./$name" --directory "$data" --node "$node" "${@:5}"
