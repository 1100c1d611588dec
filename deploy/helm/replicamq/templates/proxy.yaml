{{- if include "replicamq.hasProxy" . }}
{{- $values := .Values.proxy }}
{{- $config := include "replicamq.proxyConfig" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "replicamq.metadata" (list . "-proxy" "proxy") | nindent 2 }}
data:
  haproxy.cfg: |
    {{- $config | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "replicamq.metadata" (list . "-proxy" "proxy") | nindent 2 }}
spec:
  replicas: {{ $values.replicaCount }}
  strategy:
    rollingUpdate:
      maxSurge: 1
      {{- /* With required spreading, there may be no node for an additional pod. */}}
      maxUnavailable: {{ ternary 1 0 (eq .Values.spread.nodes "required") }}
  selector:
    matchLabels:
      {{- include "replicamq.selector" (list . "proxy") | nindent 6 }}
  template:
    metadata:
      {{- include "replicamq.podMetadata" (list . "proxy" (sha256sum $config) $values) | nindent 6 }}
    spec:
      {{- include "replicamq.pod" (list . 99 $values) | nindent 6 }}
      {{- include "replicamq.spread" (list . "proxy" $values) | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: proxy
          {{- include "replicamq.container" (list . $values.image) | nindent 10 }}
          ports:
            - {name: probes, containerPort: 8404}
            - {name: admin, containerPort: 8161}
            {{- range include "replicamq.connectors" . | fromYamlArray }}
            - {name: {{ quote .name }}, containerPort: {{ .port }}}
            {{- end }}
          # A new pod gets clients once it has found a broker. It then stays in the Service during elections.
          startupProbe:
            httpGet: {path: /started, port: probes}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 86400
          readinessProbe:
            httpGet: {path: /live, port: probes}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /live, port: probes}
            timeoutSeconds: 5
            failureThreshold: 12
          # Keep accepting clients until every node has removed this pod from the Service.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: config, mountPath: /usr/local/etc/haproxy, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ include "replicamq.fullname" . }}-proxy}
{{- end }}
