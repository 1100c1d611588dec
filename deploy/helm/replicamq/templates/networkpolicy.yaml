{{/* (list $ COMPONENT...): a peer that matches this release's pods of those components. */}}
{{- define "replicamq.peer" -}}
{{- $labels := omit (include "replicamq.selector" . | fromYaml) "app.kubernetes.io/component" -}}
{{- $components := dict "key" "app.kubernetes.io/component" "operator" "In" "values" (rest .) -}}
{{- dict "podSelector" (dict "matchLabels" $labels "matchExpressions" (list $components)) | toJson -}}
{{- end }}

{{/* (list $ COMPONENT): a policy up to its first rule. */}}
{{- define "replicamq.policy" -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "replicamq.metadata" (list (first .) (print "-" (last .)) (last .)) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "replicamq.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
{{- end }}

{{/* The rules for the client ports and the admin port, which brokers and the proxy share. */}}
{{- define "replicamq.publicIngress" -}}
- ports: [{port: 8161}]
  {{- with .Values.networkPolicy.adminFrom }}
  from: {{ include "replicamq.peer" (list $ "broker" "proxy" "rollout" "passwords" "hook" "backup" "test") | fromJson | append . | toJson }}
  {{- end }}
{{- /* A rule without ports would open all of them. */}}
{{- with include "replicamq.connectors" . | fromYamlArray }}
- ports:
    {{- range . }}
    - port: {{ .port }}
    {{- end }}
  {{- with $.Values.networkPolicy.clientsFrom }}
  from: {{ include "replicamq.peer" (list $ "broker" "proxy" "test") | fromJson | append . | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{- if .Values.networkPolicy.enabled }}
{{ include "replicamq.policy" (list . "broker") }}
    {{- include "replicamq.publicIngress" . | nindent 4 }}
    {{- if eq .Values.mode "replicated" }}
    - ports: [{port: 61619}]
      from: [{{ include "replicamq.peer" (list . "broker") }}]
    {{- end }}
    {{- if include "replicamq.hasProxy" . }}
    # These ports trust the client address in a PROXY header.
    - ports:
        - port: 9161
        {{- range include "replicamq.connectors" . | fromYamlArray }}
        - port: {{ .proxiedPort }}
        {{- end }}
      from: [{{ include "replicamq.peer" (list . "proxy") }}]
    {{- end }}
    {{- if .Values.site.name }}
    - ports: [{port: 61620}]
      {{- with .Values.networkPolicy.siteFrom }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
    {{- range .Values.networkPolicy.extraIngress }}
    - {{ toJson . }}
    {{- end }}
{{- if include "replicamq.hasProxy" . }}
---
{{ include "replicamq.policy" (list . "proxy") }}
    {{- include "replicamq.publicIngress" . | nindent 4 }}
{{- end }}
{{- if include "replicamq.hasZookeeper" . }}
---
{{ include "replicamq.policy" (list . "zookeeper") }}
    - ports: [{port: 2181}]
      from: [{{ include "replicamq.peer" (list . "broker" "rollout" "hook") }}]
    - ports: [{port: 2888}, {port: 3888}]
      from: [{{ include "replicamq.peer" (list . "zookeeper") }}]
{{- end }}
{{- end }}
