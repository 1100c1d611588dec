{{/* The parts of the broker's pod that start it from a backup. */}}
{{- define "replicamq.restoreContainer" -}}
{{- if eq .Values.mode "sql" -}}
  {{- fail "restore.claim: a backup cannot be restored with mode=sql" -}}
{{- else if ne (include "replicamq.brokerCount" .) "1" -}}
  {{- fail "restore.claim needs replicaCount=1: restore one broker, then upgrade with more brokers and an empty restore.claim" -}}
{{- end -}}
- name: restore
  {{- include "replicamq.container" (list . .Values.image) | nindent 2 }}
  resources: {{ toJson .Values.resources }}
  command:
    {{- list "bash" "-c" (.Files.Get "files/restore.sh") "restore.sh" | toYaml | nindent 4 }}
  args:
    - /backups
    - {{ quote .Values.restore.backup }}
    - {{ (include "replicamq.fixedKeys" . | fromYaml).directory }}
    - {{ include "replicamq.fullname" . }}-0
    {{- if .Values.restore.serveAlone }}
    - --serve-alone
    {{- end }}
  volumeMounts:
    - {name: data, mountPath: /var/lib/replicamq}
    - {name: backups, mountPath: /backups, readOnly: true}
{{- end }}

{{- define "replicamq.restoreVolume" -}}
- name: backups
  persistentVolumeClaim: {claimName: {{ quote .Values.restore.claim }}}
{{- end }}
