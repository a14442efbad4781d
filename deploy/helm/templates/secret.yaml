{{- $name := include "atoll.secretName" . }}
{{- if not .Values.existingSecret }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $data := $installed.data | default dict }}
{{- /*
A hook creates the Secret once. It is then in no revision's manifest, so a rollback can't bring back a replaced admin token.
A Secret that an earlier chart has made part of the release stays part of it: Helm 3 refuses to roll back to a revision with
an object that exists, but that the current revision lacks.
*/}}
{{- $inRelease := and $installed (not (hasKey ($installed.metadata.annotations | default dict) "helm.sh/hook")) }}
{{- if or $inRelease (not (get $data "cluster-secret")) (not (get $data "admin-token")) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
  annotations:
    {{- /* The volumes outlive the release, and belong to the cluster with this secret. */}}
    helm.sh/resource-policy: keep
    {{- if not $inRelease }}
    helm.sh/hook: pre-install,pre-upgrade
    {{- end }}
data:
  {{- range list "cluster-secret" "admin-token" }}
  {{ . }}: {{ get $data . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
{{- end }}
