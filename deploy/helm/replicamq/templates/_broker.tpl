{{/* The broker's configuration, which its pods share with the Jobs that check and apply it. */}}

{{- define "replicamq.members" -}}
{{- range until (include "replicamq.brokerCount" . | int) }}{{ if . }},{{ end }}{{ include "replicamq.fullname" $ }}-{{ . }}{{ end -}}
{{- end }}

{{/* "true" if restarts can keep the service up, and are therefore left to the rollout controller. */}}
{{- define "replicamq.isRedundant" }}{{ if gt (include "replicamq.brokerCount" . | int) 1 }}true{{ end }}{{ end }}

{{- define "replicamq.zookeeperHosts" -}}
{{- $name := print (include "replicamq.fullname" .) "-zookeeper" -}}
{{- range until (int .Values.zookeeper.replicaCount) }}
- {{ $name }}-{{ . }}.{{ $name }}.{{ include "replicamq.domain" $ }}
{{- end }}
{{- end }}

{{/* The configuration keys that `config` cannot override. Kubernetes expands $(POD). */}}
{{- define "replicamq.fixedKeys" -}}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 -}}
node: $(POD)
hostname: $(POD).{{ include (ternary "replicamq.podDomain" "replicamq.domain" (empty (include "replicamq.hasProxy" .))) . }}
store: {{ ternary "sql" "replicated" (eq .Values.mode "sql") }}
directory: /var/lib/replicamq/data
admin: https://{{ $any }}:8161
admin_tls_ca: /run/replicamq/tls/ca.crt
tls_certificate: /run/replicamq/tls/tls.crt
tls_key: /run/replicamq/tls/tls.key
{{- if .Values.tls.publicSecret }}
tls_sni_certificate: /run/replicamq/public-tls/tls.crt
tls_sni_key: /run/replicamq/public-tls/tls.key
{{- end }}
security_token_file: /run/replicamq/auth/{{ .Values.auth.tokenKey | default "token" }}
{{- with .Values.auth.secondaryTokenKey }}
secondary_token_file: /run/replicamq/auth/{{ . }}
{{- end }}
definitions_file: /etc/replicamq/definitions.toml
{{- range $protocol := list "openwire" "stomp" "amqp" "mqtt" "xmpp" "ws_notification" }}
{{- $uris := list }}
{{- range include "replicamq.connectors" $ | fromYamlArray }}
{{- if eq .protocol $protocol }}{{ $uris = append $uris (printf "%s://%s:%v?%s" .scheme $any .port .options | trimSuffix "?") }}{{ end }}
{{- end }}
{{ $protocol }}: {{ join "," $uris | default "none" | quote }}
{{- end }}
{{- if include "replicamq.hasProxy" . }}
advertise_admin: tcp://$(POD).{{ include "replicamq.domain" . }}:8161
proxy_protocol: {{ join "," .Values.proxy.podNetworks | quote }}
proxy_port_offset: 1000
{{- end }}
{{- if .Values.site.name }}
site_name: {{ quote .Values.site.name }}
site_role: {{ .Values.site.role }}
site_bind: tcp://{{ $any }}:61620
site_peers: {{ join "," .Values.site.peers | default "none" | quote }}
site_token_file: /run/replicamq/site/site-token
site_tls_ca: /run/replicamq/site/site-ca.pem
site_tls_certificate: /run/replicamq/site/site.pem
site_tls_key: /run/replicamq/site/site.key
site_tls_server_name: {{ quote .Values.site.peerName }}
{{- if kindIs "bool" .Values.site.waitForPeer }}
site_wait_for_peer: {{ .Values.site.waitForPeer }}
{{- end }}
{{- end }}
{{- if eq .Values.mode "replicated" }}
bind: tcp://{{ $any }}:61619
advertise_replication: tcp://$(POD).{{ include "replicamq.domain" . }}:61619
replication_tls_ca: /run/replicamq/tls/ca.crt
zk_path: {{ .Values.zookeeper.path | default (printf "/replicamq/%s/%s" .Release.Namespace (include "replicamq.fullname" .)) | quote }}
zk_password_file: /run/replicamq/auth/zk-password
{{- with .Values.zookeeper.external }}
zk_address: {{ .address | default (print (include "replicamq.zookeeperHosts" $ | fromYamlArray | join ":2181,") ":2181") | quote }}
{{- if .tlsSecret }}
zk_tls_ca: /run/replicamq/zookeeper-tls/ca.crt
{{- end }}
{{- if .clientCertificate }}
zk_tls_certificate: /run/replicamq/zookeeper-tls/tls.crt
zk_tls_key: /run/replicamq/zookeeper-tls/tls.key
{{- end }}
{{- if .saslSecret }}
zk_sasl_password_file: /run/replicamq/zookeeper-sasl/password
{{- end }}
{{- end }}
{{- else if eq .Values.mode "sql" }}
sql_url: {{ .Values.sql.url | replace "$" "$$" | quote }}
{{- with .Values.sql.user }}
sql_user: {{ replace "$" "$$" . | quote }}
{{- end }}
{{- if .Values.sql.existingSecret }}
sql_password_file: /run/replicamq/sql/{{ .Values.sql.passwordKey }}
{{- end }}
{{- if .Values.sql.caSecret }}
sql_tls_ca: /run/replicamq/sql-tls/ca.crt
{{- end }}
{{- end }}
{{- end }}

{{- define "replicamq.brokerEnv" -}}
{{- $keys := dict "admin_token_login" false "broker_name" (printf "%s.%s" (include "replicamq.fullname" .) .Release.Namespace) -}}
{{- range $key, $value := .Values.config }}
{{- if kindIs "slice" $value }}{{ $value = join "," $value }}{{ end }}
{{- if kindIs "string" $value }}{{ $value = replace "$" "$$" $value }}{{ end }}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $keys $key $value }}{{ end }}
{{- end }}
{{- range $key, $value := mergeOverwrite $keys (include "replicamq.fixedKeys" . | fromYaml) }}
- name: REPLICAMQ_{{ upper $key }}
  {{- /* Helm would print a large number with an exponent. */}}
  value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
{{- end }}
{{- with .Values.activemq.waive }}
- name: WAIVE
  value: {{ join "," . | quote }}
{{- end }}
{{- with .Values.zookeeper.external.saslSecret }}
- name: REPLICAMQ_ZK_SASL_USER
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: username}}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* (list $ CONFIG-SECRET): the Secret behind each directory in /run/replicamq. */}}
{{- define "replicamq.brokerSecrets" -}}
{{- $ := first . -}}
{{- $config := last . -}}
{{- $zookeeper := $.Values.zookeeper.external -}}
chart: {secretName: {{ quote $config }}}
auth: {secretName: {{ include "replicamq.authSecret" $ | quote }}}
tls: {secretName: {{ include "replicamq.tlsSecret" $ | quote }}, optional: {{ hasSuffix "-next" $config }}}
{{- if $.Values.activemq.xml }}
activemq:
  secretName: {{ quote $config }}
  items:
    - {key: activemq.xml, path: activemq.xml}
    {{- range $name, $_ := $.Values.activemq.files }}
    - {key: {{ print "activemq-" $name | quote }}, path: {{ quote $name }}}
    {{- end }}
{{- else }}
definitions:
  secretName: {{ $.Values.definitions.existingSecret | default $config | quote }}
  items: [{key: definitions.toml, path: definitions.toml}]
{{- end }}
{{- $others := dict "zookeeper-tls" $zookeeper.tlsSecret "zookeeper-sasl" $zookeeper.saslSecret "sql" $.Values.sql.existingSecret "sql-tls" $.Values.sql.caSecret }}
{{- $_ := set $others "site" $.Values.site.existingSecret }}
{{- $_ = set $others "public-tls" $.Values.tls.publicSecret }}
{{- range $.Values.auth.users }}
{{- with .existingSecret }}{{ $_ := set $others (print "users-" (sha256sum . | trunc 8)) . }}{{ end }}
{{- end }}
{{- range $directory, $secret := $others }}
{{- if $secret }}
{{ $directory }}: {secretName: {{ quote $secret }}}
{{- end }}
{{- end }}
{{- end }}

{{/* (list $ CONFIG-SECRET) */}}
{{- define "replicamq.brokerVolumes" -}}
{{- $ := first . -}}
- name: configuration
  emptyDir: {medium: Memory, sizeLimit: 32Mi}
- name: tmp
  emptyDir: {}
{{- range $name, $secret := include "replicamq.brokerSecrets" . | fromYaml }}
- name: {{ $name }}
  secret: {{ set $secret "defaultMode" 0440 | toJson }}
{{- end }}
{{- with $.Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "replicamq.brokerMounts" -}}
- {name: configuration, mountPath: /etc/replicamq}
- {name: tmp, mountPath: /tmp}
{{- range $name, $_ := include "replicamq.brokerSecrets" (list . "") | fromYaml }}
- {name: {{ $name }}, mountPath: /run/replicamq/{{ $name }}, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The input of configure.sh. */}}
{{- define "replicamq.users" -}}
{{- range list "admin" "monitor" }}
[[console_user]]
name = "{{ . }}"
groups = ["replicamq-{{ . }}s"]
password_file = /run/replicamq/auth/{{ . }}-password
{{- end }}
[[user]]
name = "helm-test"
groups = ["helm-test"]
password_file = /run/replicamq/auth/test-password
{{- range .Values.auth.users }}
[[user]]
name = {{ toJson .name }}
groups = {{ .groups | default list | toJson }}
{{- if .existingSecret }}
password_file = /run/replicamq/users-{{ sha256sum .existingSecret | trunc 8 }}/{{ .key | default "password" }}
{{- else }}
password_file = /run/replicamq/auth/user-{{ .name }}
{{- end }}
{{- end }}
{{ end }}

{{/* The data of the configuration Secret. Definitions and activemq.xml may contain passwords. */}}
{{- define "replicamq.configData" -}}
{{ (.Files.Glob "files/{configure,passwords,serve,upgrade}.sh").AsSecrets }}
members: {{ include "replicamq.members" . | b64enc }}
monitor-user: {{ b64enc "monitor" }}
users: {{ include "replicamq.users" . | b64enc }}
tables.toml: {{ print "\n" .Values.configTables | b64enc }}
definitions.toml: {{ print .Values.definitions.toml "\n" | b64enc }}
{{- with .Values.activemq.xml }}
activemq.xml: {{ b64enc . }}
{{- end }}
{{- range $name, $text := .Values.activemq.files }}
{{ print "activemq-" $name | quote }}: {{ b64enc $text | quote }}
{{- end }}
{{- end }}
