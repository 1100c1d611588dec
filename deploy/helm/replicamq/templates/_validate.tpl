{{/* The checks that the schema cannot express, or cannot explain. */}}
{{- define "replicamq.validate" -}}
{{- $mode := .Values.mode -}}
{{- $count := include "replicamq.brokerCount" . | int -}}
{{- $external := .Values.zookeeper.external -}}
{{- if and (eq $mode "standalone") (ne $count 1) -}}
  {{- fail "a standalone broker needs replicaCount=1: use mode=replicated for more" -}}
{{- else if and (eq $mode "replicated") (eq (mod $count 2) 0) -}}
  {{- fail (printf "replicaCount must be odd: %d brokers tolerate no more failures than %d" $count (sub $count 1)) -}}
{{- else if eq (eq $mode "sql") (empty .Values.sql.url) -}}
  {{- fail "mode=sql and sql.url must be set together" -}}
{{- else if and $external.address (ne $mode "replicated") -}}
  {{- fail "zookeeper.external.address needs mode=replicated" -}}
{{- else if and (or $external.tlsSecret $external.saslSecret) (not $external.address) -}}
  {{- fail "zookeeper.external.tlsSecret and saslSecret need zookeeper.external.address" -}}
{{- else if and $external.clientCertificate (not $external.tlsSecret) -}}
  {{- fail "zookeeper.external.clientCertificate needs zookeeper.external.tlsSecret" -}}
{{- else if and .Values.tls.existingSecret .Values.tls.certManager.enabled -}}
  {{- fail "set only one of tls.existingSecret and tls.certManager.enabled" -}}
{{- else if gt (list .Values.definitions.toml .Values.definitions.existingSecret .Values.activemq.xml | compact | len) 1 -}}
  {{- fail "set only one of definitions.toml, definitions.existingSecret and activemq.xml" -}}
{{- else if and (or .Values.activemq.files .Values.activemq.waive) (not .Values.activemq.xml) -}}
  {{- fail "activemq.files and activemq.waive need activemq.xml" -}}
{{- else if and (contains "needClientAuth=true" (toString .Values.activemq.xml)) (not (include "replicamq.connectors" . | contains "needClientAuth=true")) -}}
  {{- fail "activemq.xml requires client certificates, but `connectors` replaces its ports: set options: needClientAuth=true there, and disable the connectors that should be closed" -}}
{{- else if not .Values.proxy.podNetworks -}}
  {{- fail "proxy.podNetworks must contain the addresses of the proxy's pods" -}}
{{- else if hasKey (.Values.config | default dict) "sql_journal" -}}
  {{- fail "config.sql_journal would lose messages, because brokers with mode=sql have no volume" -}}
{{- end -}}
{{- range concat (include "replicamq.fixedKeys" . | fromYaml | keys | sortAlpha) (list "replicas" "members" "zk_address" "site_name") -}}
  {{- if hasKey ($.Values.config | default dict) . }}{{ fail (printf "config.%s is set by the chart: see values.yaml for the value that controls it" .) }}{{ end -}}
{{- end -}}
{{- include "replicamq.validateSite" . -}}
{{- include "replicamq.validatePorts" . -}}
{{- include "replicamq.validateChange" . -}}
{{- end }}

{{- define "replicamq.validateSite" -}}
{{- $site := .Values.site -}}
{{- $isStandby := eq $site.role "standby" -}}
{{- if or $site.name $site.peerName $site.existingSecret $site.peers $site.waitForPeer $isStandby -}}
  {{- if not (and $site.name $site.peerName $site.existingSecret) -}}
    {{- fail "a second site needs site.name, site.peerName and site.existingSecret" -}}
  {{- else if eq $site.name $site.peerName -}}
    {{- fail "site.name and site.peerName must differ" -}}
  {{- else if eq .Values.mode "sql" -}}
    {{- fail "mode=sql cannot have a second site: replicate the database instead" -}}
  {{- else if and $isStandby (not .Values.auth.existingSecret) -}}
    {{- fail "a standby site copies the primary's users, so auth.existingSecret must name a copy of the primary's auth Secret" -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- define "replicamq.validatePorts" -}}
{{- $owners := dict "8161" "the admin port" "9161" "the admin port" "8404" "the proxy's probes" "61619" "replication" -}}
{{- if .Values.site.name }}{{ $_ := set $owners "61620" "the link between sites" }}{{ end -}}
{{- $names := list "admin" -}}
{{- range $connector := include "replicamq.connectors" . | fromYamlArray -}}
  {{- if has .name (list "admin" "probes" "replication") }}{{ fail (printf "connectors.%s: the name is reserved" .name) }}{{ end -}}
  {{- if or (lt (int .port) 1024) (gt (int .proxiedPort) 65535) -}}
    {{- fail (printf "connectors.%s.port must be from 1024 to 64535: use servicePort for other ports" .name) -}}
  {{- end -}}
  {{- range $port := list .port .proxiedPort | toStrings -}}
    {{- with get $owners $port -}}
      {{- fail (printf "connectors.%s and %s both need port %s (a connector also uses its port plus 1000)" $connector.name . $port) -}}
    {{- end -}}
    {{- $_ := set $owners $port (print "connectors." $connector.name) -}}
  {{- end -}}
  {{- $names = append $names .name -}}
{{- end -}}
{{- if eq (len $names) 1 }}{{ fail "enable at least one of the connectors" }}{{ end -}}
{{- if .Values.externalService.enabled -}}
  {{- range include "replicamq.externalPorts" . | fromJsonArray -}}
    {{- if not (has . $names) }}{{ fail (printf "externalService.ports: %s is not one of %s" . (join ", " $names)) }}{{ end -}}
  {{- else -}}
    {{- fail "no connector uses TLS, so externalService.ports must name the ports to publish" -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Compares the values with the running release. `lookup` finds nothing when the chart is only rendered. */}}
{{- define "replicamq.validateChange" -}}
{{- $name := include "replicamq.fullname" . -}}
{{- $brokers := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $mode := dig "metadata" "annotations" "replicamq/mode" .Values.mode $brokers -}}
{{- if and (eq $mode "standalone") (eq .Values.mode "replicated") -}}
  {{- fail "mode cannot change from standalone in an upgrade: uninstall the release and install it again, which keeps its messages and Secrets" -}}
{{- end -}}
{{- if ne $mode .Values.mode }}{{ fail (printf "mode cannot change from %s: install a new release, and move the messages" $mode) }}{{ end -}}
{{- if and .Values.maintenance (gt (dig "spec" "replicas" 0 $brokers | int) (include "replicamq.brokerCount" . | int)) -}}
  {{- fail "replicaCount cannot shrink during maintenance" -}}
{{- end -}}
{{- $next := include "replicamq.tlsSecret" . -}}
{{- range dig "spec" "template" "spec" "volumes" list $brokers -}}
  {{- if and (eq .name "tls") (ne .secret.secretName $next) (gt (int $brokers.spec.replicas) 1) (not $.Values.maintenance) -}}
    {{- $trusted := lookup "v1" "Secret" $.Release.Namespace .secret.secretName | dig "data" "ca.crt" "" | b64dec -}}
    {{- $needed := lookup "v1" "Secret" $.Release.Namespace $next | dig "data" "ca.crt" "" | b64dec | trim -}}
    {{- if not (and $needed (contains $needed $trusted)) -}}
      {{- fail (printf "the running brokers do not trust the CA of %s: upgrade with maintenance=true, delete the broker pods, and upgrade without it" $next) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $wanted := toString .Values.zookeeper.replicaCount -}}
{{- $ensemble := lookup "apps/v1" "StatefulSet" .Release.Namespace (print $name "-zookeeper") -}}
{{- $servers := dig "metadata" "annotations" "replicamq/servers" $wanted $ensemble -}}
{{- if ne $servers $wanted }}{{ fail (printf "zookeeper.replicaCount cannot change from %s" $servers) }}{{ end -}}
{{- end }}
