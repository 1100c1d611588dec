{{- define "replicamq.rolloutRules" -}}
{{- $sets := include "replicamq.statefulSets" . -}}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: {{ $sets }}}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [""], resources: [events], verbs: [create]}
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
  resourceNames:
    {{- range $set := fromJsonArray $sets }}
    {{- range until 9 }}
    - {{ $set }}-{{ . }}
    {{- end }}
    {{- end }}
{{- end }}

{{- $name := include "replicamq.fullname" . }}
{{- $metadata := include "replicamq.metadata" (list . "-rollout" "rollout") }}
{{ include "replicamq.account" (list . $metadata (include "replicamq.rolloutRules" .)) }}
{{- if and (include "replicamq.isRedundant" .) (not .Values.maintenance) }}
---
# Replaces outdated pods one at a time, and only when the others can keep serving.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "replicamq.selector" (list . "rollout") | nindent 6 }}
  template:
    metadata:
      {{- include "replicamq.podMetadata" (list . "rollout" "" .Values.tools) | nindent 6 }}
    spec:
      {{- include "replicamq.toolPod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-rollout
      containers:
        - name: rollout
          {{- include "replicamq.toolContainer" . | nindent 10 }}
          command: [replicamq, kubernetes, rollout]
          args:
            - --brokers={{ $name }}
            {{- if include "replicamq.hasZookeeper" . }}
            - --zookeeper={{ $name }}-zookeeper
            {{- end }}
            - --admin=https://{pod}.{{ include "replicamq.domain" . }}:8161
            - --dns-cache={{ .Values.rollout.dnsCache }}
          env:
            {{- include "replicamq.adminEnv" . | nindent 12 }}
          volumeMounts:
            {{- include "replicamq.adminMount" . | nindent 12 }}
      volumes:
        {{- include "replicamq.adminVolume" . | nindent 8 }}
{{- end }}
