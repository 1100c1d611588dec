{{- $command := list "bash" "-c" (.Files.Get "files/test.sh") "test.sh" }}
{{- /* The test has no client certificate. */}}
{{- $mutual := or (.Values.config).tls_client_ca (.Values.config).tls_truststore }}
{{- range include "replicamq.connectors" . | fromYamlArray }}
{{- if and (eq .protocol "stomp") (or (eq .scheme "tcp") (and (eq .scheme "ssl") (not $mutual))) }}
{{- $command = append $command (printf "%s://%s:%v" .scheme (include "replicamq.host" $) .servicePort) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Pod
metadata:
  {{- /* The pod stays until the next test, because `helm test --logs` reads it after it has ended. */}}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- $pod := include "replicamq.podMetadata" (list . "test" "" .Values.tools) | fromYaml }}
  {{- merge $pod (include "replicamq.metadata" (list . "-test" "test" $hook) | fromYaml) | toYaml | nindent 2 }}
spec:
  {{- include "replicamq.toolPod" . | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  activeDeadlineSeconds: 240
  containers:
    - name: test
      {{- include "replicamq.toolContainer" . | nindent 6 }}
      command:
        {{- toYaml $command | nindent 8 }}
      env:
        {{- include "replicamq.adminEnv" . | nindent 8 }}
        - name: REPLICAMQ_PASSCODE
          valueFrom: {secretKeyRef: {name: {{ include "replicamq.authSecret" . | quote }}, key: test-password}}
      volumeMounts:
        {{- include "replicamq.adminMount" . | nindent 8 }}
  volumes:
    {{- include "replicamq.adminVolume" . | nindent 4 }}
