{{- if (.Values.ingress).host }}
{{- $ingress := .Values.ingress }}
{{- $annotations := merge (dict) ($ingress.annotations | default dict) (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "replicamq.metadata" (list . "" "clients" $annotations) | nindent 2 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote $ingress.host }}]
      {{- with $ingress.tlsSecret | default .Values.tls.publicSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote $ingress.host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ include "replicamq.fullname" . }}, port: {name: admin}}
{{- end }}
