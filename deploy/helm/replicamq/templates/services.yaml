{{- $name := include "replicamq.fullname" . -}}
{{- $entrance := ternary "broker" "proxy" (empty (include "replicamq.hasProxy" .)) -}}
{{- $admin := dict "name" "admin" "port" 8161 "servicePort" 8161 "proxiedPort" 9161 -}}
{{- $ports := prepend (include "replicamq.connectors" . | fromYamlArray) $admin -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "replicamq.metadata" (list . "" "clients" .Values.service.annotations) | nindent 2 }}
spec:
  selector:
    {{- include "replicamq.selector" (list . $entrance) | nindent 4 }}
  ports:
    {{- range $ports }}
    - {name: {{ quote .name }}, port: {{ .servicePort }}, targetPort: {{ quote .name }}}
    {{- end }}
{{- with .Values.externalService }}
{{- if .enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "replicamq.metadata" (list $ "-external" "clients" .annotations) | nindent 2 }}
spec:
  type: {{ .type }}
  externalTrafficPolicy: {{ .externalTrafficPolicy }}
  {{- with .loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with .loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "replicamq.selector" (list $ $entrance) | nindent 4 }}
  ports:
    {{- range $ports }}
    {{- if has .name (include "replicamq.externalPorts" $ | fromJsonArray) }}
    - name: {{ quote .name }}
      port: {{ .servicePort }}
      targetPort: {{ quote .name }}
      {{- with .nodePort }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "replicamq.metadata" (list . "-headless" "broker") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "replicamq.selector" (list . "broker") | nindent 4 }}
  ports:
    {{- range $ports }}
    - {name: {{ quote .name }}, port: {{ .port }}}
    {{- end }}
{{- if include "replicamq.hasProxy" . }}
{{- range until (include "replicamq.brokerCount" . | int) }}
---
# A constant address for clients, the proxy and the other brokers. DNS caches keep a replaced pod's own address for up to 30 s.
apiVersion: v1
kind: Service
metadata:
  {{- include "replicamq.metadata" (list $ (printf "-%d" .) "node") | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "replicamq.selector" (list $ "broker") | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ . }}
  ports:
    - {name: replication, port: 61619}
    {{- range $ports }}
    - {name: {{ quote .name }}, port: {{ .port }}}
    - {name: proxied-{{ .name }}, port: {{ .proxiedPort }}}
    {{- end }}
{{- end }}
{{- end }}
