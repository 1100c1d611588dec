{{/* (list $ COMMAND): a pod with the backup volume. */}}
{{- define "replicamq.backupPod" -}}
{{- $ := first . -}}
metadata:
  {{- include "replicamq.podMetadata" (list $ "backup" "" $.Values.tools) | nindent 2 }}
spec:
  {{- include "replicamq.toolPod" $ | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: backup
      {{- include "replicamq.container" (list $ $.Values.image) | nindent 6 }}
      resources: {{ toJson $.Values.backup.resources }}
      command:
        {{- last . | toYaml | nindent 8 }}
      env:
        {{- include "replicamq.adminEnv" $ | nindent 8 }}
      volumeMounts:
        {{- include "replicamq.adminMount" $ | nindent 8 }}
        - {name: backups, mountPath: /backups}
  volumes:
    {{- include "replicamq.adminVolume" $ | nindent 4 }}
    - name: backups
      persistentVolumeClaim:
        claimName: {{ $.Values.backup.existingClaim | default (print (include "replicamq.fullname" $) "-backup") | quote }}
{{- end }}

{{- define "replicamq.neverDelete" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
kustomize.toolkit.fluxcd.io/prune: disabled
{{- end }}

{{- $settings := .Values.backup }}
{{- if $settings.enabled }}
{{- if eq .Values.mode "sql" }}{{ fail "backup.enabled: with mode=sql, back up the database instead" }}{{ end }}
{{- $command := list "bash" "-c" (.Files.Get "files/backup.sh") "backup.sh" "/backups" (toString (int $settings.keep)) }}
{{- with $settings.rate }}{{ $command = append $command (print "--rate=" .) }}{{ end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "replicamq.metadata" (list . "-backup" "backup") | nindent 2 }}
spec:
  schedule: {{ quote $settings.schedule }}
  timeZone: {{ quote $settings.timeZone }}
  concurrencyPolicy: Forbid
  {{- if .Values.restore.claim }}
  # A new backup could displace the one that is being restored.
  suspend: true
  {{- end }}
  jobTemplate:
    spec:
      activeDeadlineSeconds: {{ int $settings.deadlineSeconds }}
      template:
        {{- include "replicamq.backupPod" (list . $command) | nindent 8 }}
{{- if not $settings.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "replicamq.metadata" (list . "-backup" "backup" (include "replicamq.neverDelete" . | fromYaml)) | nindent 2 }}
spec:
  {{- (include "replicamq.claim" $settings | fromYamlArray | first).spec | toYaml | nindent 2 }}
{{- if ne .Values.restore.claim (print (include "replicamq.fullname" .) "-backup") }}
---
# Most storage classes bind a claim only when a pod uses it, so `helm --wait` would otherwise wait for the first backup.
# A Job's pod cannot change, so its checksum is part of the name.
{{- $pod := include "replicamq.backupPod" (list . (list "touch" "/backups/.lock")) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "replicamq.metadata" (list . (print "-backup-bind-" (sha256sum $pod | trunc 6)) "backup") | nindent 2 }}
spec:
  template:
    {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
