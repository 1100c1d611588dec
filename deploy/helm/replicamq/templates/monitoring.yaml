{{/* (list $ NAME-SUFFIX LABELS) */}}
{{- define "replicamq.monitoringMetadata" -}}
{{- $metadata := include "replicamq.metadata" (list (first .) (index . 1) "monitoring") | fromYaml -}}
{{- mergeOverwrite $metadata (dict "labels" (last . | default dict)) | toYaml -}}
{{- end }}

{{- $name := include "replicamq.fullname" . }}
{{- $job := printf "replicamq/%s/%s" .Release.Namespace $name }}
{{- $settings := .Values.monitoring }}

{{- if $settings.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "replicamq.monitoringMetadata" (list . "" $settings.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "replicamq.selector" (list . "broker") | nindent 6 }}
  endpoints:
    - port: admin
      scheme: https
      interval: {{ $settings.serviceMonitor.interval }}
      basicAuth:
        username: {name: {{ $name }}-config, key: monitor-user}
        password: {name: {{ include "replicamq.authSecret" . | quote }}, key: monitor-password}
      tlsConfig:
        serverName: {{ include "replicamq.host" . }}
        ca:
          secret: {name: {{ include "replicamq.tlsSecret" . | quote }}, key: ca.crt}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}

{{- if $settings.alerts.enabled }}
{{- $rules := list }}
{{- range (.Files.Get "files/alerts.yml" | fromYaml).groups | required "files/alerts.yml is not a rules file: check out the repository with symbolic links" }}
{{- $rules = concat $rules .rules }}
{{- end }}
{{- /* A pod that cannot be scheduled is no target, so ReplicaMQNodeDown misses it. */}}
{{- $rules = append $rules (dict
  "alert" "ReplicaMQPodsMissing"
  "expr" (printf "(count by (job) (up{job=%q}) or 0 * absent(up{job=%q})) < %s" $job $job (include "replicamq.brokerCount" .))
  "for" "5m"
  "labels" (dict "severity" "critical")
  "annotations" (dict
    "summary" "Prometheus finds too few broker pods of {{ $labels.job }}."
    "description" "Check for pending pods, and that Prometheus selects the ServiceMonitor."
    "runbook" "docs/kubernetes.md#install")) }}
{{- $unknown := $settings.alerts.disabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "replicamq.monitoringMetadata" (list . "" $settings.alerts.labels) | nindent 2 }}
spec:
  groups:
    - name: {{ $job }}
      rules:
        {{- range $rules }}
        {{- $unknown = without $unknown .alert }}
        {{- if not (has .alert $settings.alerts.disabled) }}
        {{- /* Each selector gets this release's job, or every release would alert for all of them. */}}
        {{- $expression := regexReplaceAll `\breplicamq_\w+` .expr (printf "${0}{job=%q}" $job) | replace "}{" ", " }}
        {{- $expression = replace `job=~"replicamq.*"` (printf "job=%q" $job) $expression }}
        {{- merge (dict "expr" $expression "labels" (dict "namespace" $.Release.Namespace)) . | list | toYaml | nindent 8 }}
        {{- end }}
        {{- end }}
{{- with $unknown }}{{ fail (printf "monitoring.alerts.disabled: there is no alert named %s" (first .)) }}{{ end }}
{{- end }}

{{- if $settings.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "replicamq.monitoringMetadata" (list . "-dashboard" $settings.dashboard.labels) | nindent 2 }}
data:
  replicamq.json: {{ .Files.Get "files/grafana.json" | mustFromJson | toJson | quote }}
{{- end }}
