{{- $fullname := include "atoll.fullname" . }}
{{- $single := eq .Values.mode "single" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $fullname }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  {{- /* Nodes must find each other before they can become ready. */}}
  publishNotReadyAddresses: true
  selector: {{- include "atoll.selector" . | nindent 4 }}
  ports:
    - {name: cluster, port: 7379, targetPort: cluster}
    {{- if or .Values.metrics.enabled .Values.metrics.serviceMonitor }}
    - {name: metrics, port: 9379, targetPort: metrics}
    {{- end }}
{{- range list
  (dict "name" $fullname "values" .Values.clients "role" "data" "port" "redis")
  (dict "name" (print $fullname "-api") "values" .Values.api "role" "meta" "port" "api") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "atoll.labels" $ | nindent 4 }}
  {{- with .values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .values.type }}
  selector:
    {{- include "atoll.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ ternary "server" .role $single }}
  ports:
    - {name: {{ .port }}, port: {{ int .values.port }}, targetPort: {{ .port }}}
{{- end }}
