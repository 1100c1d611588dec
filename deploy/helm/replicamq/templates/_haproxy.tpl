{{/* HAProxy's configuration. It lists nine brokers, so that a resize does not restart the proxy and disconnect its clients. */}}
{{- define "replicamq.proxyConfig" -}}
{{- $values := .Values.proxy -}}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 -}}
{{- $hosts := list -}}
{{- range until 9 }}{{ $hosts = append $hosts (printf "%s-%d.%s" (include "replicamq.fullname" $) . (include "replicamq.domain" $)) }}{{ end -}}
global
    maxconn {{ add $values.maxConnections 100 }}
    # The default is one thread for each core of the machine, whatever the container may use.
    nbthread 2
    # Messaging connections do not end by themselves.
    hard-stop-after 1s

resolvers cluster
    parse-resolv-conf
    timeout resolve 2s
    # A Service's address is constant, so keep it while DNS fails.
    hold nx 1d
    hold other 1d
    hold refused 1d
    hold timeout 1d

defaults
    mode tcp
    maxconn {{ int $values.maxConnections }}
    timeout connect {{ $values.checkInterval }}
    timeout check {{ $values.checkTimeout }}
    # The brokers disconnect silent clients.
    timeout client 24d
    timeout server 24d
    timeout client-fin 30s
    timeout server-fin 30s
    option tcpka
    retries 20
    option redispatch 1
    balance roundrobin
    default-server resolvers cluster init-addr none resolve-opts allow-dup-ip resolve-prefer {{ ternary "ipv6" "ipv4" .Values.ipv6 }}

frontend probes
    bind {{ $any }}:8404
    mode http
    timeout client 5s
    http-request return status 503 if { path /started } { nbsrv(ready) eq 0 }
    http-request return status 200

# The checks carry no secret, and verifying them would need a restart for each new CA. Clients' TLS passes through to the broker.
backend ready
    option httpchk GET /health/ready
    default-server check check-ssl verify none inter {{ $values.checkInterval }} downinter 250ms fall 3 rise 1
    {{- range $ordinal, $host := $hosts }}
    server broker-{{ $ordinal }} {{ $host }}:8161
    {{- end }}

# REST messaging needs the master. Without one, a ready broker serves the console, or else any broker.
listen admin
    bind {{ $any }}:8161
    {{- include "replicamq.acceptProxy" . }}
    option httpchk GET /health/master
    default-server send-proxy-v2
    {{- range $ordinal, $host := $hosts }}
    server master-{{ $ordinal }} {{ $host }}:9161 check port 8161 check-ssl verify none inter 1s fall 1 rise 1
    server ready-{{ $ordinal }} {{ $host }}:9161 backup track ready/broker-{{ $ordinal }}
    {{- end }}
    use_backend any_admin if { nbsrv(admin) eq 0 }

backend any_admin
    {{- range $ordinal, $host := $hosts }}
    server broker-{{ $ordinal }} {{ $host }}:9161 send-proxy-v2
    {{- end }}

# Only the master accepts connections. A client goes to the broker that accepted the previous one, and then to the other ready
# brokers in turn, so a failover waits for no check. The checks free the clients of a frozen master.
{{- range $connector := include "replicamq.connectors" . | fromYamlArray }}

listen clients_{{ .name }}
    bind {{ $any }}:{{ .port }}
    {{- include "replicamq.acceptProxy" $ }}
    stick-table type integer size 1
    stick on int(1)
    default-server send-proxy-v2 on-marked-down shutdown-sessions
    {{- range $ordinal, $host := $hosts }}
    server broker-{{ $ordinal }} {{ $host }}:{{ $connector.proxiedPort }} track ready/broker-{{ $ordinal }}
    {{- end }}
{{- end }}
{{- end }}

{{- define "replicamq.acceptProxy" }}
    {{- with .Values.proxy.acceptProxyFrom }}
    tcp-request connection expect-proxy layer4 if { src {{ join " " . }} }
    {{- end }}
{{- end }}
