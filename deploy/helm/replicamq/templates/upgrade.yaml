{{- /* The Jobs that run files/upgrade.sh. */}}
{{- if not .Values.maintenance }}
{{- $name := include "replicamq.fullname" . }}
{{- $steps := dict "prepare" "pre-upgrade,pre-rollback" "finish" "post-install,post-upgrade,post-rollback" }}
# The new configuration, which is checked before it replaces the brokers' own.
apiVersion: v1
kind: Secret
metadata:
  {{- include "replicamq.metadata" (list . "-config-next" "hook" (include "replicamq.hook" (list $steps.prepare -2) | fromYaml)) | nindent 2 }}
data:
  {{- include "replicamq.configData" . | nindent 2 }}
{{- range $step, $events := $steps }}
{{- $isLast := eq $step "finish" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "replicamq.metadata" (list $ (print "-" $step) "hook" (include "replicamq.hook" (list $events 0) | fromYaml)) | nindent 2 }}
spec:
  {{- include "replicamq.job" $ | nindent 2 }}
      {{- if $isLast }}
      serviceAccountName: {{ $name }}-rollout
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      containers:
        - name: {{ $step }}
          {{- include "replicamq.toolContainer" $ | nindent 10 }}
          workingDir: /etc/replicamq
          command: [bash, /run/replicamq/chart/upgrade.sh, {{ $step }}]
          {{- if $isLast }}
          args: {{ include "replicamq.statefulSets" $ }}
          {{- end }}
          env:
            - {name: BROKERS, value: {{ $name }}}
            - {name: BROKER_COUNT, value: {{ include "replicamq.brokerCount" $ | quote }}}
            - {name: DOMAIN, value: {{ include "replicamq.domain" $ }}}
            - {name: PRUNE, value: {{ ternary "true" "" $.Values.definitions.prune | quote }}}
            - {name: TIMEOUT_SECONDS, value: {{ int $.Values.tools.timeoutSeconds | quote }}}
            - {name: REPLICAMQ_NODE_ADMIN, value: "https://{{ include "replicamq.host" $ }}:8161"}
            # The configuration is checked as that of the first broker.
            - {name: POD, value: {{ $name }}-0}
            {{- include "replicamq.brokerEnv" $ | trim | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /var/lib/replicamq}
            {{- include "replicamq.brokerMounts" $ | nindent 12 }}
      volumes:
        {{- include "replicamq.brokerVolumes" (list $ (print $name (ternary "-config" "-config-next" $isLast))) | nindent 8 }}
{{- end }}
{{- end }}
