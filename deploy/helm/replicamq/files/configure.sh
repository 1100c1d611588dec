#!/bin/bash
# Writes node.toml and definitions.toml into the working directory, from the chart's values and the passwords in Secrets.
set -euo pipefail
shopt -s inherit_errexit

chart=/run/replicamq/chart

# Takes the settings and definitions from activemq.xml, without its console user `admin` and its choice to admit everyone.
convert_activemq() {
    # These variables would conflict with the XML's store.
    unset "${!REPLICAMQ_@}"
    replicamq cluster init localhost --zk-address unused --output converted \
        --from /run/replicamq/activemq/activemq.xml ${WAIVE:+--waive "$WAIVE"} >/dev/null
    cp converted/all-nodes/* .
    rm -r converted
    awk -v RS= -v ORS='\n\n' '!/^\[\[console_user\]\]\nname = "admin"\n/' definitions.toml | sed '/^require_login = /d' >given.toml
}

# Adds the group $2 to the setting $1, or prints that setting if the given definitions lack it. Its value is an array or
# a comma-separated string in any of TOML's four kinds of quotes. A repeated group does no harm.
grant_role() {
    local key="^\s*[\"']?$1[\"']?\s*=\s*"
    if grep -Eq "$key" given.toml; then
        sed -Ei -e "s/$key\[/&\"$2\", /" -e "s/$key(\"\"\"|'''|\"|')/&$2,/" given.toml
    else
        echo "$1 = [\"$2\"]"
    fi
}

# Prints the chart's users, replacing each `password_file` with the password in that file.
chart_users() {
    local line password
    while IFS= read -r line; do
        if [[ $line == "password_file = "* ]]; then
            password=$(sed -e 's/\r$//' -e 's/[\\"]/\\&/g' "${line#* = }")
            line="password = \"$password\""
        fi
        printf '%s\n' "$line"
    done <"$chart/users"
}

rm -rf converted
if [[ -e /run/replicamq/activemq ]]; then
    convert_activemq
else
    : >settings.toml
    sed '1s/^\xef\xbb\xbf//' /run/replicamq/definitions/definitions.toml >given.toml
fi
cat settings.toml "$chart/tables.toml" >node.toml

{
    grant_role admin_groups replicamq-admins
    grant_role monitor_groups replicamq-monitors
    cat given.toml
    echo
    chart_users
    # Without rules everything is allowed, and a first rule would deny the rest.
    if grep -Eq "^\s*\[\[\s*[\"']?permission[\"']?\s*\]\]" given.toml; then
        printf '[[permission]]\nqueue = "helm-test.>"\n'
        printf '%s = ["helm-test"]\n' read write admin
    fi
} >definitions.toml
rm given.toml settings.toml
