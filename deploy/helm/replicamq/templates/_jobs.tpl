{{/* Fragments for the Jobs and the controller. */}}

{{/* (list EVENTS WEIGHT): a hook's annotations. */}}
{{- define "replicamq.hook" -}}
helm.sh/hook: {{ first . }}
helm.sh/hook-weight: {{ last . | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
helm.sh/hook-output-log-policy: hook-failed
{{- end }}

{{/* (list $ METADATA RULES): a ServiceAccount with its Role. */}}
{{- define "replicamq.account" -}}
{{- $metadata := index . 1 -}}
{{- $name := (fromYaml $metadata).name -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  {{- last . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ (first .).Release.Namespace | quote }}}
{{- end }}

{{/* The names of the release's StatefulSets, as a JSON array. */}}
{{- define "replicamq.statefulSets" -}}
{{- $name := include "replicamq.fullname" . -}}
["{{ $name }}"{{ if include "replicamq.hasZookeeper" . }}, "{{ $name }}-zookeeper"{{ end }}]
{{- end }}

{{/* A Job's spec, up to the common fields of its pod. The Job is repeated only if its pod is evicted. */}}
{{- define "replicamq.job" -}}
backoffLimit: 0
podFailurePolicy:
  rules:
    - action: Ignore
      onPodConditions: [{type: DisruptionTarget, status: "True"}]
activeDeadlineSeconds: {{ int .Values.tools.timeoutSeconds }}
ttlSecondsAfterFinished: 3600
template:
  metadata:
    {{- include "replicamq.podMetadata" (list . "hook" "" .Values.tools) | nindent 4 }}
  spec:
    {{- include "replicamq.toolPod" . | nindent 4 }}
    restartPolicy: Never
    terminationGracePeriodSeconds: 1
{{- end }}
