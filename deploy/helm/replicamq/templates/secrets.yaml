{{- /*
A Job creates the missing secrets, because a template would generate new ones whenever it is rendered without a cluster.
The Secrets are not part of the release, so they outlive it like the volume claims.
*/}}
{{- define "replicamq.secretRules" -}}
{{- $name := include "replicamq.fullname" . -}}
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [secrets], verbs: [get, update], resourceNames: [{{ $name }}-auth, {{ $name }}-tls, {{ $name }}-ca]}
{{- end }}

{{- /* (list $ ACCOUNT-SUFFIX RANDOM-KEYS) */}}
{{- define "replicamq.secretJob" -}}
{{- $ := first . -}}
{{- $name := include "replicamq.fullname" $ -}}
{{ include "replicamq.job" $ }}
    serviceAccountName: {{ $name }}{{ index . 1 }}
    containers:
      - name: secrets
        {{- include "replicamq.toolContainer" $ | nindent 8 }}
        command: [replicamq, kubernetes, secrets]
        args:
          # Not app.kubernetes.io/instance, with which Argo CD would prune the Secrets.
          - --label=replicamq/release={{ $.Release.Name }}
          {{- range $key, $value := omit ($.Values.commonLabels | default dict) "app.kubernetes.io/instance" }}
          - {{ printf "--label=%s=%s" $key $value | quote }}
          {{- end }}
          {{- range last . }}
          - {{ printf "--random=%s-auth/%s" $name . | quote }}
          {{- end }}
          {{- if include "replicamq.generatesCertificate" $ }}
          - --tls-secret={{ $name }}-tls
          - --ca-secret={{ $name }}-ca
          {{- range include "replicamq.certificateHosts" $ | fromJsonArray }}
          - {{ print "--host=" . | quote }}
          {{- end }}
          {{- end }}
{{- end }}

{{- $keys := list }}
{{- if not .Values.auth.existingSecret }}
{{- $keys = list (.Values.auth.tokenKey | default "token") .Values.auth.secondaryTokenKey "zk-password" "admin-password" "monitor-password" "test-password" | compact | uniq }}
{{- /* An existing cluster could not read its znodes with a new password. */}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace (include "replicamq.fullname" .) }}{{ $keys = without $keys "zk-password" }}{{ end }}
{{- range .Values.auth.users }}{{ if not .existingSecret }}{{ $keys = append $keys (print "user-" .name) }}{{ end }}{{ end }}
{{- end }}
{{- $rules := include "replicamq.secretRules" . }}

{{- if or $keys (include "replicamq.generatesCertificate" .) }}
{{- $events := "pre-install,pre-upgrade" }}
{{- $metadata := include "replicamq.metadata" (list . "-secrets" "hook" (include "replicamq.hook" (list $events -2) | fromYaml)) }}
{{ include "replicamq.account" (list . $metadata $rules) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "replicamq.metadata" (list . "-secrets" "hook" (include "replicamq.hook" (list $events -1) | fromYaml)) | nindent 2 }}
spec:
  {{- include "replicamq.secretJob" (list . "-secrets" $keys) | nindent 2 }}
{{- end }}

{{- if include "replicamq.generatesCertificate" . }}
{{- $metadata := include "replicamq.metadata" (list . "-renew" "hook") }}
---
{{ include "replicamq.account" (list . $metadata $rules) }}
---
# Renews the certificate in the last third of its lifetime. Brokers load it without a restart.
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- $metadata | nindent 2 }}
spec:
  schedule: "17 4 1 * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      {{- include "replicamq.secretJob" (list . "-renew" list) | nindent 6 }}
{{- end }}
