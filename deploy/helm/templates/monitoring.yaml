{{- $labels := merge (include "atoll.labels" . | fromYaml) .Values.metrics.labels }}
{{- if .Values.metrics.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "atoll.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "atoll.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  {{- /* The alerts and the dashboard expect the job atoll. */}}
  jobLabel: app.kubernetes.io/name
  endpoints:
    - port: metrics
      {{- /* Atoll's label `namespace` names a tenant, and must not be replaced by the pod's namespace. */}}
      honorLabels: true
      relabelings:
        {{- /* The default instance is the IP address, which changes when a pod is replaced. */}}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if .Values.metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "atoll.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yml" | required "files/alerts.yml is missing" | nindent 2 }}
{{- end }}
