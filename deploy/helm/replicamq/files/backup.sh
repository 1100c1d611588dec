#!/usr/bin/env bash
# Usage: backup.sh DIRECTORY KEEP [OPTION]...
# Takes a backup into a subdirectory named after the time, then deletes all but the newest KEEP.
# Only verified backups have such a name, so a failure never displaces a good one.
set -euo pipefail
shopt -s nullglob
cd "$1"
keep=$2
shift 2

# A Job that was created by hand can run beside a scheduled one.
exec 9>.lock
flock 9
rm -rf .partial
replicamq backup .partial "$@"
while name=$(date -u +%Y-%m-%dT%H%M%SZ) && [[ -e $name ]]; do sleep 1; done
mv .partial "$name"
sync .
echo "Saved as $name"

backups=(????-??-??T??????Z)
excess=$((${#backups[@]} - keep))
for backup in "${backups[@]}"; do
    if [[ $backup != "$name" ]] && ((excess-- > 0)); then
        mv "$backup" .partial
        rm -rf .partial
        echo "Deleted $backup"
    else
        echo "Kept $backup"
    fi
done
