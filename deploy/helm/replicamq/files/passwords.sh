#!/bin/bash
# Usage: passwords.sh USERS-FILE OVERLAP-SECONDS INTERVAL-SECONDS
# Applies the passwords in the mounted Secrets whenever they change. The previous password stays valid during the overlap.
set -euo pipefail
trap exit TERM

users=$1 overlap=$2 interval=$3
declare -A applied retire_at

# Arguments: the user's table without a password, the password, and the user as `replicamq user` takes it.
rotate() {
    local escaped=${2//\\/\\\\} output
    output=$(printf '%spassword = "%s"\n' "$1" "${escaped//\"/\\\"}" | replicamq definitions apply - --dry-run --json) || return
    if [[ $output == *'"password'* ]]; then
        # After a restart, an overlap may still be running.
        output=$(printf '%s\n' "$2" | replicamq user rotate "${@:3}" 2>&1)
        echo "$output"
        [[ $output == *"has two passwords"* ]]
    fi
}

# Like `rotate`, but with the password's file. What fails is repeated in the next round.
follow() {
    local password output user=${*:3}
    password=$(sed 's/\r$//' "$2") || return
    if [[ ! ${applied[$user]-} ]]; then
        rotate "$1" "$password" "${@:3}" || return
        applied[$user]=$password
        retire_at[$user]=$((SECONDS + overlap))
    elif [[ ${applied[$user]} != "$password" || (${retire_at[$user]} && $SECONDS -ge ${retire_at[$user]}) ]]; then
        if output=$(replicamq user retire "${@:3}" 2>&1); then
            echo "$output"
            applied[$user]=
        elif [[ $output == *"only one password"* ]]; then
            retire_at[$user]=
            [[ ${applied[$user]} == "$password" ]] || applied[$user]=
        fi
    fi
}

follow_all() {
    local line table name kind
    while IFS= read -r line; do
        case $line in
            "[[user]]") table='' kind=() ;;
            "[[console_user]]") table='' kind=(--console) ;;
            "name = "*) name=${line:8:-1} ;;
            "password_file = "*) follow "$table" "${line#* = }" "${kind[@]}" -- "$name" </dev/null || true ;;
        esac
        table+=$line$'\n'
    done <"$users"
}

while true; do
    # A passive site copies the users of the primary site.
    [[ $(replicamq site status --json 2>/dev/null) =~ \"role\":\ ?\"(standby|demoted|superseded)\" ]] || follow_all
    sleep "$interval" &
    wait
done
