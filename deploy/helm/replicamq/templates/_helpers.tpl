{{/* Names and shared fragments. A helper takes the root context, unless its comment shows a list. */}}

{{/* At most 40 characters, which leaves room for the suffixes of StatefulSets and CronJobs. */}}
{{- define "replicamq.fullname" -}}
{{- $name := ternary .Release.Name (printf "%s-replicamq" .Release.Name) (contains "replicamq" .Release.Name) -}}
{{- $name = .Values.fullnameOverride | default $name | replace "." "-" -}}
{{- if regexMatch "^[0-9]" $name }}{{ $name = print "mq-" $name }}{{ end -}}
{{- if gt (len $name) 40 }}{{ $name = printf "%s-%s" (trunc 33 $name | trimSuffix "-") (sha256sum $name | trunc 6) }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* (list $ COMPONENT) */}}
{{- define "replicamq.selector" -}}
app.kubernetes.io/name: replicamq
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* (list $ COMPONENT). Pods get only the selector, so that a new chart version alone restarts nothing. */}}
{{- define "replicamq.labels" -}}
{{- $ := first . -}}
{{ include "replicamq.selector" . }}
app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* (list $ NAME-SUFFIX COMPONENT [ANNOTATIONS]) */}}
{{- define "replicamq.metadata" -}}
{{- $ := first . -}}
{{- $labels := include "replicamq.labels" (list $ (index . 2)) | fromYaml -}}
name: {{ include "replicamq.fullname" $ }}{{ index . 1 }}
namespace: {{ $.Release.Namespace | quote }}
{{ include "replicamq.withCommon" (list $ $labels (slice . 3 | first)) }}
{{- end }}

{{/* (list $ LABELS ANNOTATIONS): both fields, with the common entries that they do not set themselves. */}}
{{- define "replicamq.withCommon" -}}
{{- $values := (first .).Values -}}
labels:
  {{- merge (dict) (index . 1) ($values.commonLabels | default dict) | toYaml | nindent 2 }}
{{- with merge (dict) (last . | default dict) ($values.commonAnnotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "replicamq.brokerCount" -}}
{{ .Values.replicaCount | default (get (dict "replicated" 3 "standalone" 1 "sql" 2) .Values.mode) }}
{{- end }}

{{/* These three return "true" or nothing. */}}
{{- define "replicamq.hasProxy" }}{{ if ne .Values.mode "standalone" }}true{{ end }}{{ end }}
{{- define "replicamq.hasZookeeper" }}{{ if and (eq .Values.mode "replicated") (not .Values.zookeeper.external.address) }}true{{ end }}{{ end }}
{{- define "replicamq.generatesCertificate" }}{{ if not (or .Values.tls.existingSecret .Values.tls.certManager.enabled) }}true{{ end }}{{ end }}

{{- define "replicamq.domain" }}{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end }}
{{- define "replicamq.host" }}{{ include "replicamq.fullname" . }}.{{ include "replicamq.domain" . }}{{ end }}
{{- define "replicamq.podDomain" }}{{ include "replicamq.fullname" . }}-headless.{{ include "replicamq.domain" . }}{{ end }}
{{- define "replicamq.authSecret" }}{{ .Values.auth.existingSecret | default (print (include "replicamq.fullname" .) "-auth") }}{{ end }}
{{- define "replicamq.tlsSecret" }}{{ .Values.tls.existingSecret | default (print (include "replicamq.fullname" .) "-tls") }}{{ end }}

{{/* The certificate's names and addresses, as a JSON array. They cover nine brokers, so a resize needs no new certificate. */}}
{{- define "replicamq.certificateHosts" -}}
{{- $name := include "replicamq.fullname" . -}}
{{- $hosts := list (include "replicamq.host" .) $name (print "*." (include "replicamq.podDomain" .)) -}}
{{- $hosts = concat $hosts (list (printf "%s.%s" $name .Release.Namespace) (printf "%s.%s.svc" $name .Release.Namespace)) -}}
{{- range until 9 }}{{ $hosts = append $hosts (printf "%s-%d.%s" $name . (include "replicamq.domain" $)) }}{{ end -}}
{{- concat $hosts (list "localhost" "127.0.0.1") .Values.tls.extraHosts | uniq | toJson -}}
{{- end }}

{{/*
The enabled connectors, as a YAML array. Brokers and the proxy accept clients on `port`, and the proxy dials the brokers'
`proxiedPort` (9161 for the admin port).
*/}}
{{- define "replicamq.connectors" -}}
{{- range $name, $connector := .Values.connectors }}
{{- if and $connector $connector.enabled }}
- name: {{ quote $name }}
  protocol: {{ .protocol }}
  scheme: {{ .scheme }}
  tls: {{ has .scheme (list "ssl" "wss" "https") }}
  port: {{ .port }}
  proxiedPort: {{ add 1000 .port }}
  servicePort: {{ .servicePort | default .port }}
  nodePort: {{ .nodePort | default 0 }}
  options: {{ .options | default "" | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* The names of the external Service's ports, as a JSON array. */}}
{{- define "replicamq.externalPorts" -}}
{{- $encrypted := list -}}
{{- range include "replicamq.connectors" . | fromYamlArray }}{{ if .tls }}{{ $encrypted = append $encrypted .name }}{{ end }}{{ end -}}
{{- .Values.externalService.ports | default $encrypted | toJson -}}
{{- end }}

{{/* (list $ IMAGE-VALUES): the fields that every container has. */}}
{{- define "replicamq.container" -}}
{{- $image := last . -}}
{{- $registry := (first .).Values.imageMirror | default "docker.io" | trimSuffix "/" -}}
{{- $repository := regexReplaceAllLiteral "^docker\\.io/" $image.repository (print $registry "/") -}}
image: {{ printf "%s:%v" $repository ($image.tag | default (first .).Chart.AppVersion) | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* (list $ USER-ID COMPONENT-VALUES): the fields that every pod has. */}}
{{- define "replicamq.pod" -}}
{{- $ := first . -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  fsGroupChangePolicy: OnRootMismatch
  {{- if $.Values.fixedUserIds }}
  runAsUser: {{ index . 1 }}
  runAsGroup: {{ index . 1 }}
  fsGroup: {{ index . 1 }}
  {{- end }}
{{- with $.Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $key, $value := pick (last .) "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* (list $ COMPONENT CHECKSUM COMPONENT-VALUES): the metadata of a pod, which restarts if it has a checksum that changes. */}}
{{- define "replicamq.podMetadata" -}}
{{- $labels := merge (include "replicamq.selector" (slice . 0 2) | fromYaml) ((last .).podLabels | default dict) -}}
{{- $annotations := deepCopy ((last .).podAnnotations | default dict) -}}
{{- with index . 2 }}{{ $_ := set $annotations "checksum/config" . }}{{ end -}}
{{- if has (index . 1) (list "broker" "zookeeper" "hook") -}}
{{- /* `data` is a local volume only with mode=sql, where it holds no messages. */ -}}
{{- $_ := merge $annotations (dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "tmp,data") -}}
{{- end -}}
{{- include "replicamq.withCommon" (list (first .) $labels $annotations) -}}
{{- end }}

{{/* (list $ COMPONENT COMPONENT-VALUES): spreads a component's pods over nodes and zones. */}}
{{- define "replicamq.spread" -}}
{{- $spread := (first .).Values.spread -}}
{{- $selector := dict "matchLabels" (include "replicamq.selector" (slice . 0 2) | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector -}}
{{- $apart := dict -}}
{{- if eq $spread.nodes "required" -}}
{{- $apart = dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) -}}
{{- else if eq $spread.nodes "preferred" -}}
{{- $apart = dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) -}}
{{- end -}}
affinity:
  {{- merge (deepCopy ((last .).affinity | default dict)) (dict "podAntiAffinity" $apart) | toYaml | nindent 2 }}
{{- if ne $spread.zones "none" }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq $spread.zones "required") }}
    labelSelector: {{ toJson $selector }}
{{- end }}
{{- end }}

{{/* Takes a `persistence` value. */}}
{{- define "replicamq.claim" -}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    name: data
    {{- with .labels }}
    labels: {{ toJson . }}
    {{- end }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .storageClass }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests:
        storage: {{ quote .size }}
{{- end }}

{{/* The fields of a pod, and of its container, that runs `replicamq` commands. */}}
{{- define "replicamq.toolPod" }}{{ include "replicamq.pod" (list . 10001 .Values) }}{{ end }}
{{- define "replicamq.toolContainer" -}}
{{ include "replicamq.container" (list . .Values.image) }}
resources: {{ toJson .Values.tools.resources }}
{{- end }}

{{/* With these three, admin commands reach the brokers without flags. */}}
{{- define "replicamq.adminEnv" -}}
- {name: REPLICAMQ_NODE_ADMIN, value: "https://{{ include "replicamq.host" . }}:8161"}
- {name: REPLICAMQ_ADMIN_TLS_CA, value: /run/replicamq/admin/ca.crt}
- {name: REPLICAMQ_SECURITY_TOKEN_FILE, value: /run/replicamq/admin/token}
{{- end }}
{{- define "replicamq.adminMount" -}}
- {name: admin, mountPath: /run/replicamq/admin, readOnly: true}
{{- end }}
{{- define "replicamq.adminVolume" -}}
- name: admin
  projected:
    defaultMode: 288  # 0440
    sources:
      - secret: {name: {{ include "replicamq.authSecret" . | quote }}, items: [{key: {{ .Values.auth.tokenKey | default "token" | quote }}, path: token}]}
      - secret: {name: {{ include "replicamq.tlsSecret" . | quote }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
