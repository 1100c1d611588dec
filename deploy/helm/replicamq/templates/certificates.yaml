{{- $settings := .Values.tls.certManager }}
{{- if $settings.enabled }}
{{- $name := include "replicamq.fullname" . }}
{{- if not $settings.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "replicamq.metadata" (list . "-self-signed" "broker") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "replicamq.metadata" (list . "-issuer" "broker") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }} CA
  secretName: {{ $name }}-issuer
  duration: 175200h
  # With a new key, nodes and clients that have the old ca.crt would reject renewed certificates.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "replicamq.metadata" (list . "-issuer" "broker") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-issuer}
---
{{- end }}
{{- $hosts := include "replicamq.certificateHosts" . | fromJsonArray }}
{{- $address := "^[0-9.]+$|:" }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "replicamq.metadata" (list . "" "broker") | nindent 2 }}
spec:
  secretName: {{ include "replicamq.tlsSecret" . | quote }}
  commonName: {{ quote $name }}
  dnsNames:
    {{- range $hosts }}{{ if not (regexMatch $address .) }}
    - {{ quote . }}
    {{- end }}{{ end }}
  ipAddresses:
    {{- range $hosts }}{{ if regexMatch $address . }}
    - {{ quote . }}
    {{- end }}{{ end }}
  usages: [digital signature, server auth, client auth]
  duration: {{ $settings.duration }}
  renewBefore: {{ $settings.renewBefore }}
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  issuerRef: {{ $settings.issuerRef | default (dict "name" (print $name "-issuer")) | toJson }}
{{- end }}
