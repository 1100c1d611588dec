{{- include "replicamq.validate" . -}}
{{- $name := include "replicamq.fullname" . -}}
{{- $redundant := not (empty (include "replicamq.isRedundant" .)) -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "replicamq.metadata" (list . "-config" "broker") | nindent 2 }}
data:
  {{- include "replicamq.configData" . | nindent 2 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "replicamq.metadata" (list . "" "broker" (dict "replicamq/mode" .Values.mode)) | nindent 2 }}
spec:
  replicas: {{ include "replicamq.brokerCount" . }}
  serviceName: {{ $name }}-headless
  # Brokers become ready only together.
  podManagementPolicy: Parallel
  # Kubernetes' own rolling update would restart a pod while another is down.
  updateStrategy:
    {{- if $redundant }}
    type: OnDelete
    {{- else }}
    type: RollingUpdate
    {{- end }}
  selector:
    matchLabels:
      {{- include "replicamq.selector" (list . "broker") | nindent 6 }}
  template:
    metadata:
      {{- $checksum := list .Values.configTables .Values.activemq (.Files.Get "files/serve.sh") | toJson | sha256sum }}
      {{- include "replicamq.podMetadata" (list . "broker" $checksum .Values) | nindent 6 }}
    spec:
      {{- include "replicamq.toolPod" . | nindent 6 }}
      {{- include "replicamq.spread" (list . "broker" .Values) | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      # Full names resolve in one query, without the search domains.
      dnsConfig:
        options: [{name: ndots, value: "3"}]
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- if or .Values.initContainers .Values.restore.claim }}
      initContainers:
        {{- range .Values.initContainers }}
        - {{ toJson . }}
        {{- end }}
        {{- if .Values.restore.claim }}
        {{- include "replicamq.restoreContainer" . | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: broker
          {{- include "replicamq.container" (list . .Values.image) | nindent 10 }}
          workingDir: /etc/replicamq
          {{- if .Values.maintenance }}
          command: [bash, -c, "bash /run/replicamq/chart/configure.sh; trap exit TERM; sleep infinity & wait"]
          {{- else }}
          command: [bash, /run/replicamq/chart/serve.sh]
          startupProbe:
            httpGet: {path: /health/live, port: admin, scheme: HTTPS}
            {{- toYaml .Values.startupProbe | nindent 12 }}
          livenessProbe:
            httpGet: {path: /health/live, port: admin, scheme: HTTPS}
            {{- toYaml .Values.livenessProbe | nindent 12 }}
          {{- end }}
          readinessProbe:
            httpGet: {path: /health/ready, port: admin, scheme: HTTPS}
            {{- toYaml .Values.readinessProbe | nindent 12 }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: REPLICAMQ_NODE_ADMIN
              value: https://$(POD).{{ include "replicamq.podDomain" . }}:8161
            {{- if (.Values.resources.limits).memory }}
            - name: MEMORY_LIMIT_MIB
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
            {{- end }}
            {{- if eq .Values.mode "replicated" }}
            # A reference, so that a resize restarts no pod.
            - name: REPLICAMQ_MEMBERS
              valueFrom: {secretKeyRef: {name: {{ $name }}-config, key: members}}
            {{- end }}
            {{- include "replicamq.brokerEnv" . | trim | nindent 12 }}
          ports:
            - {name: admin, containerPort: 8161}
            {{- if eq .Values.mode "replicated" }}
            - {name: replication, containerPort: 61619}
            {{- end }}
            {{- range include "replicamq.connectors" . | fromYamlArray }}
            - {name: {{ quote .name }}, containerPort: {{ .port }}}
            {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/replicamq}
            {{- include "replicamq.brokerMounts" . | nindent 12 }}
      volumes:
        {{- include "replicamq.brokerVolumes" (list . (print $name "-config")) | nindent 8 }}
        {{- if .Values.restore.claim }}
        {{- include "replicamq.restoreVolume" . | nindent 8 }}
        {{- end }}
  {{- if eq .Values.mode "sql" }}
        - name: data
          emptyDir: {}
  {{- else }}
  volumeClaimTemplates:
    {{- include "replicamq.claim" .Values.persistence | nindent 4 }}
  {{- end }}
