{{- if not .Values.existingSecret }}
{{- $name := include "atoll.secretName" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
  annotations:
    {{- /* The volumes outlive the release, and belong to the cluster with this secret. */}}
    helm.sh/resource-policy: keep
data:
  {{- range list "cluster-secret" "admin-token" }}
  {{ . }}: {{ get $data . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
