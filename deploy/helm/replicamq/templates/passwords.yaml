{{- if and (.Values.auth.rotation).enabled (not .Values.maintenance) }}
{{- $secrets := dict }}
{{- range $name, $secret := include "replicamq.brokerSecrets" (list . (print (include "replicamq.fullname" .) "-config")) | fromYaml }}
{{- if regexMatch "^(chart|auth|users-.*)$" $name }}{{ $_ := set $secrets $name $secret }}{{ end }}
{{- end }}
# Applies a password that was changed in its Secret without an upgrade.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "replicamq.metadata" (list . "-passwords" "passwords") | nindent 2 }}
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "replicamq.selector" (list . "passwords") | nindent 6 }}
  template:
    metadata:
      {{- include "replicamq.podMetadata" (list . "passwords" (.Files.Get "files/passwords.sh" | sha256sum) .Values.tools) | nindent 6 }}
    spec:
      {{- include "replicamq.toolPod" . | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: passwords
          {{- include "replicamq.toolContainer" . | nindent 10 }}
          command: [bash, /run/replicamq/chart/passwords.sh]
          args: [/run/replicamq/chart/users, {{ int .Values.auth.rotation.overlapSeconds | quote }}, "10"]
          env:
            {{- include "replicamq.adminEnv" . | nindent 12 }}
          volumeMounts:
            {{- include "replicamq.adminMount" . | nindent 12 }}
            {{- range $name, $_ := $secrets }}
            - {name: {{ $name }}, mountPath: /run/replicamq/{{ $name }}, readOnly: true}
            {{- end }}
      volumes:
        {{- include "replicamq.adminVolume" . | nindent 8 }}
        {{- range $name, $secret := $secrets }}
        - name: {{ $name }}
          secret: {{ set $secret "defaultMode" 0440 | toJson }}
        {{- end }}
{{- end }}
