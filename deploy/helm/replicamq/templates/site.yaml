{{- if .Values.site.name }}
{{- with .Values.site.service }}
# Only the master accepts the link, so the other site dials again until it reaches that pod.
apiVersion: v1
kind: Service
metadata:
  {{- include "replicamq.metadata" (list $ "-site" "site" .annotations) | nindent 2 }}
spec:
  type: {{ .type }}
  {{- with .loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with .loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "replicamq.selector" (list $ "broker") | nindent 4 }}
  ports:
    - name: site
      port: 61620
      {{- with .nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
{{- end }}
