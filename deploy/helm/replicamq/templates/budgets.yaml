{{- $counts := dict "broker" (include "replicamq.brokerCount" .) -}}
{{- if include "replicamq.hasZookeeper" . }}{{ $_ := set $counts "zookeeper" .Values.zookeeper.replicaCount }}{{ end -}}
{{- if include "replicamq.hasProxy" . }}{{ $_ := set $counts "proxy" .Values.proxy.replicaCount }}{{ end -}}
{{- range $component, $count := $counts }}
{{- if gt (int $count) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "replicamq.metadata" (list $ (print "-" $component | trimSuffix "-broker") $component) | nindent 2 }}
spec:
  # Unlike maxUnavailable, this still protects the quorum after `kubectl scale`.
  minAvailable: {{ sub $count 1 }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "replicamq.selector" (list $ $component) | nindent 6 }}
{{- end }}
{{- end }}
